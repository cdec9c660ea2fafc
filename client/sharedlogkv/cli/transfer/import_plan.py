"""Compares a source with the keys of a store, and plans the writes of an import.

A source knows no leases, and a key with a lease belongs to a running client. So such a key keeps its lease if it has
the source's value, and is otherwise left out unless the user passes `--with-leases`. No option includes a lock.
"""

from collections.abc import AsyncIterator, Callable
from typing import Final

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.past.differences import Difference
from sharedlogkv.cli.plans.plan import Plan, Reason, is_in_lock_queue
from sharedlogkv.cli.transfer.collector import quote
from sharedlogkv.cli.transfer.source import Source
from sharedlogkv.client import NO_VERSION, Item
from sharedlogkv.client.deletion import PART_KEYS
from sharedlogkv.client.model import Json, parse_item, parse_member, to_key
from sharedlogkv.client.past.states import State

_UNCHANGED_BYTES: Final = 8 << 20


class ImportPlanner:
    """Fills the plan of one import.

    Args:
        plan: gets the writes.
        source: the wanted keys.
        prunes: the option `--prune`.
        with_leases: the option `--with-leases`.
        value_limit_bytes: the store's limit; None if it is unknown.

    Attributes:
        unchanged: the first keys that have the source's value, as far as one transaction could check them.
        surplus: the number of keys that `--prune` would consider, if it is not given.
        withheld: the number of the source's keys that are left out.
    """

    def __init__(
        self, plan: Plan, source: Source, *, prunes: bool, with_leases: bool, value_limit_bytes: int | None
    ) -> None:
        self.unchanged: list[Difference] = []
        self.surplus = self.withheld = 0
        self._unchanged_bytes = 0
        self._plan = plan
        self._source = source
        self._prunes = prunes
        self._with_leases = with_leases
        self._limit_bytes = value_limit_bytes
        if value_limit_bytes is not None and source.format == "backup":  # it may have the larger values of etcd's API
            self._limit_bytes = value_limit_bytes * 3 // 2

    async def compare(self, present: State, advance: Callable[[], None]) -> None:
        """Fill the plan, and tell `advance` of each key of the source.

        Raises:
            CommandFailed: the store would refuse a value.
        """
        async for key, document, value in _pair(present, self._source):
            if value is None:
                assert document is not None
                self._add_surplus(key, document)
                continue
            advance()
            if document is not None and parse_member(document, "value") == value:
                self._add_unchanged(key, document, len(value))
            else:
                self._check_size(key, value)
                before = None if document is None else parse_item(document)
                self.withheld += not self._add(Difference(key, before, Item(to_key(key), value, NO_VERSION)))

    def _add_surplus(self, key: bytes, document: Json) -> None:
        if self._source.is_left_out(key):
            return
        if self._prunes:
            self._add(Difference(key, parse_item(document), None))
        elif "lease" not in document:
            self.surplus += 1

    def _add_unchanged(self, key: bytes, document: Json, size_bytes: int) -> None:
        if len(self.unchanged) < PART_KEYS and self._unchanged_bytes < _UNCHANGED_BYTES and "lease" not in document:
            item = parse_item(document)
            self.unchanged.append(Difference(key, item, item))
            self._unchanged_bytes += size_bytes

    def _add(self, write: Difference) -> bool:
        """Add a write, or leave it out and return False."""
        lease = write.before and write.before.lease
        if lease and is_in_lock_queue(write.key, lease):
            self._plan.leave_out(write.key, Reason.LOCK)
        elif lease and not self._with_leases:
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


async def _pair(present: State, source: Source) -> AsyncIterator[tuple[bytes, Json | None, bytes | None]]:
    """Yield each key of either side in order, with its present item and its wanted value."""
    wanted = source.read_items()
    entry = next(wanted, None)
    async for key, document in present:
        while entry is not None and entry[0] < key:
            yield entry[0], None, entry[1]
            entry = next(wanted, None)
        if entry is not None and entry[0] == key:
            yield key, document, entry[1]
            entry = next(wanted, None)
        else:
            yield key, document, None
    while entry is not None:
        yield entry[0], None, entry[1]
        entry = next(wanted, None)
