"""Compares a source with the keys of a store, and plans the writes of an import.

A source knows no leases, and a key with a lease belongs to a running client. So such a key keeps its lease if it has
the source's value, and is otherwise left out unless the user passes `--with-leases`. No option includes a lock.
"""

from collections.abc import Callable

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.plans import ImportArguments
from sharedlogkv.cli.past.differences import Difference, as_stream, pair
from sharedlogkv.cli.plans.plan import Plan, Reason, is_in_lock_queue
from sharedlogkv.cli.transfer.collector import quote
from sharedlogkv.cli.transfer.source import Source
from sharedlogkv.client import NO_VERSION, Item
from sharedlogkv.client.model import Json, parse_item, parse_member, to_key
from sharedlogkv.client.past.states import State


class ImportPlanner:
    """Fills the plan of one import.

    Args:
        plan: gets the writes.
        source: the wanted keys.
        arguments: the command's arguments.
        value_limit_bytes: the store's limit; None if it is unknown.

    Attributes:
        surplus: the number of keys that `--prune` would consider, if it is not given.
        withheld: the number of the source's keys that are left out.
    """

    def __init__(self, plan: Plan, source: Source, arguments: ImportArguments, value_limit_bytes: int | None) -> None:
        self.surplus = self.withheld = 0
        self._plan = plan
        self._source = source
        self._arguments = arguments
        self._limit_bytes = value_limit_bytes
        if value_limit_bytes is not None and source.format == "backup":  # it may have the larger values of etcd's API
            self._limit_bytes = value_limit_bytes * 3 // 2

    async def compare(self, present: State, advance: Callable[[], None]) -> None:
        """Fill the plan, and tell `advance` of each key of the source.

        Raises:
            CommandFailed: the store would refuse a value.
        """
        self._plan.forbids = lambda key: self._arguments.prune and not self._source.is_left_out(key)
        async for key, document, value in pair(present, as_stream(self._source.read_items())):
            if value is None:
                assert document is not None
                self._add_surplus(key, document)
                continue
            advance()
            if document is not None and parse_member(document, "value") == value:
                self._plan.keep(key, document)
            else:
                self._check_size(key, value)
                before = None if document is None else parse_item(document)
                self.withheld += not self._add(Difference(key, before, Item(to_key(key), value, NO_VERSION)))

    def _add_surplus(self, key: bytes, document: Json) -> None:
        if self._source.is_left_out(key):
            return
        if self._arguments.prune:
            self._add(Difference(key, parse_item(document), None))
        elif "lease" not in document:
            self.surplus += 1

    def _add(self, write: Difference) -> bool:
        """Add a write, or leave it out and return False."""
        lease = write.before and write.before.lease
        if lease and is_in_lock_queue(write.key, lease):
            self._plan.leave_out(write.key, Reason.LOCK)
        elif lease and not self._arguments.with_leases:
            self._plan.leave_out(write.key, Reason.LEASED)
        else:
            self._plan.add(write)
            return True
        return False

    def _check_size(self, key: bytes, value: bytes) -> None:
        if self._limit_bytes is not None and len(value) > self._limit_bytes:
            raise CommandFailed(
                f"{self._source.describe_origin(key)}: the value of {quote(key)} has {len(value):,} bytes, and the "
                f"store accepts {self._limit_bytes:,}; nothing was written; remove it from the source, or raise the "
                "store's limit of values",
                ExitStatus.USAGE,
            )
