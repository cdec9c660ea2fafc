"""Sends the writes of a plan. Each has the condition that its key is still as the plan has seen it.

It is no conflict if another client has already written the planned value. So two equal plans both succeed.
"""

import asyncio
import itertools
import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.past.differences import Difference
from sharedlogkv.cli.plans.plan import Plan, Reason
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import show_phase
from sharedlogkv.cli.terminal.text import format_names
from sharedlogkv.client import (
    Compare,
    ConditionFailed,
    Delete,
    Item,
    LeaseNotFound,
    NotDone,
    Operation,
    Put,
    Refused,
    Store,
)
from sharedlogkv.client.deletion import PART_KEYS
from sharedlogkv.client.plans import replace_item
from sharedlogkv.client.transactions import build_transaction

DEFAULT_LIMIT_BYTES: Final = 1 << 20
"""The limit of a replica that does not tell its own."""

PARALLEL_PARTS: Final = 4
"""So many transactions share the time of a commit. More would delay the writes of other clients."""

_RECORD_OVERHEAD_BYTES: Final = 512
"""More than the headers of a record in the log, which must fit one batch as the JSON must fit one body."""
_TOO_LARGE: Final = ("transaction-too-large", "value-too-large")


class Writer:
    """Writes one plan.

    Args:
        store: the store.
        plan: the plan. Keys that the store refuses for their own sake join its left-out keys.
        limit_bytes: the size limit of a transaction.

    Attributes:
        written: the number of keys that the store has confirmed.
        last_revision: the revision of the last write; None before the first.
    """

    def __init__(self, store: Store, plan: Plan, *, limit_bytes: int | None) -> None:
        self.written = 0
        self.last_revision: int | None = None
        self._store = store
        self._plan = plan
        self._limit_bytes = limit_bytes or DEFAULT_LIMIT_BYTES

    def fits_one_transaction(self) -> bool:
        """Return whether the whole plan can be written at one revision."""
        return len(self._plan) == 1 or self._count_fitting(self._plan) == len(self._plan)

    async def write_all_or_nothing(self, unchanged: Sequence[Difference]) -> None:
        """Write a plan that fits one transaction.

        Args:
            unchanged: keys that have their wanted value, and must keep it. As many as fit become conditions. Otherwise
                two plans that write different keys could both succeed, and leave a state that neither has shown.

        Raises:
            CommandFailed: a key has changed since the plan, and nothing was written.
        """
        rows = [*self._plan, *unchanged]
        rows = rows[: max(len(self._plan), self._count_fitting(rows))]
        while not all(map(_is_done, rows)):
            try:
                await self._send(rows)
            except ConditionFailed:
                rows, changed = await self._read_again(rows)
                if changed:
                    keys = format_names("key", [format_visibly(key) for key in changed])
                    message = f"nothing was written, because somebody has changed {keys} since the plan"
                    raise CommandFailed(f"{message}; repeat the command", ExitStatus.CONDITION_FAILED) from None
            else:
                return

    async def write_in_parts(self) -> None:
        """Write a plan of any size, and leave out the keys that have changed since.

        Writes that free bytes go first. So a plan needs no more room in a store or a quota than its result does.
        """
        with show_phase("writing", len(self._plan)) as advance:
            for parts in [[list(self._plan)]] if self.fits_one_transaction() else self._plan_rounds():
                outcomes = await asyncio.gather(*map(self._write_part, parts), return_exceptions=True)
                if errors := [outcome for outcome in outcomes if outcome is not None]:
                    raise min(errors, key=lambda error: isinstance(error, NotDone))  # an unknown outcome matters more
                advance(sum(map(len, parts)))

    def _plan_rounds(self) -> Iterator[list[list[Difference]]]:
        """Yield the transactions that are sent at the same time."""
        for grows in (False, True):
            parts = self._split(self._plan.select(grows=grows))
            while some := list(itertools.islice(parts, PARALLEL_PARTS)):
                yield some

    def _count_fitting(self, rows: Iterable[Difference]) -> int:
        """Return how many of the first rows fit one transaction."""
        count = size_bytes = 0
        for row in rows:
            document = build_transaction(
                [_build_condition(row)], [] if _is_done(row) else [_build_operation(row)], None
            )
            size_bytes += len(json.dumps(document, ensure_ascii=False).encode()) + _RECORD_OVERHEAD_BYTES
            if count == PART_KEYS or size_bytes > self._limit_bytes:
                break
            count += 1
        return count

    def _split(self, writes: Iterable[Difference]) -> Iterator[list[Difference]]:
        """Yield the writes of each transaction. Half of the limit is left for the escapes of JSON."""
        part, part_bytes = list[Difference](), 0
        for write in writes:
            size_bytes = 2 * len(write.key) + len(write.after.value if write.after else b"") + _RECORD_OVERHEAD_BYTES
            if len(part) == PART_KEYS or (part and part_bytes + size_bytes > self._limit_bytes // 2):
                yield part
                part, part_bytes = [], 0
            part.append(write)
            part_bytes += size_bytes
        if part:
            yield part

    async def _write_part(self, writes: Sequence[Difference]) -> None:
        """Send writes as one transaction. If the store refuses it, send those that it accepts."""
        while writes:
            try:
                await self._send(writes)
            except ConditionFailed:
                rows, changed = await self._read_again(writes)
                for key in changed:
                    self._leave_out(key, Reason.CHANGED_SINCE_PLAN)
                writes = [row for row in rows if not _is_done(row)]
                continue
            except Refused as error:
                if not isinstance(error, LeaseNotFound) and error.code not in _TOO_LARGE:
                    raise
                if len(writes) > 1:
                    await self._write_part(writes[: len(writes) // 2])
                    await self._write_part(writes[len(writes) // 2 :])
                elif isinstance(error, LeaseNotFound):
                    self._leave_out(writes[0].key, Reason.CHANGED_SINCE_PLAN)
                else:
                    self._leave_out(writes[0].key, Reason.TOO_LARGE, f": {error}")
            return

    async def _read_again(self, rows: Sequence[Difference]) -> tuple[list[Difference], list[bytes]]:
        """Return the rows that can still be sent after a failed condition, and the keys of the other ones.

        A row whose key has got its wanted value is done, and expects the new version.
        """
        items = await asyncio.gather(*(self._store.get(row.key, consistency="linearizable") for row in rows))
        valid, changed = list[Difference](), list[bytes]()
        for row, item in zip(rows, items, strict=True):
            if _holds(_build_condition(row), item):
                valid.append(row)
            elif _is_done(renewed := replace(row, before=item)):
                valid.append(renewed)
            else:
                changed.append(row.key)
        return valid, changed

    async def _send(self, rows: Sequence[Difference]) -> None:
        writes = [row for row in rows if not _is_done(row)]
        if len(rows) == 1 and rows[0].after is not None and not _has_no_version(rows[0]):
            revision = await replace_item(self._store, rows[0].before, rows[0].after, rows[0].ttl_seconds)
        else:
            conditions, operations = [*map(_build_condition, rows)], [*map(_build_operation, writes)]
            revision = (await self._store.transaction(if_=conditions, then=operations)).revision
        self.written += len(writes)
        self.last_revision = max(revision, self.last_revision or 0)

    def _leave_out(self, key: bytes, reason: Reason, detail: str = "") -> None:
        self._plan.leave_out(key, reason)
        streams.note(f"left out '{format_visibly(key)}': {reason.value}{detail}")


def _is_done(row: Difference) -> bool:
    """Return whether the key is as it is wanted."""
    before, after = (item and (item.value, item.lease) for item in (row.before, row.after))
    return before == after and row.ttl_seconds is None


def _has_no_version(write: Difference) -> bool:
    """Return whether the present value is a foreign record. The leader may give it a version at any moment."""
    return write.before is not None and not write.before.version


def _build_condition(write: Difference) -> Compare:
    if write.before is None:
        return Compare(write.key, exists=False)
    if _has_no_version(write):
        return Compare(write.key, value=write.before.value)
    return Compare(write.key, version=write.before.version)


def _holds(condition: Compare, item: Item | None) -> bool:
    """Return whether an item fulfils a condition of `_build_condition`."""
    if item is None:
        return condition.exists is False
    return item.value == condition.value or item.version == condition.version


def _build_operation(write: Difference) -> Operation:
    if write.after is None:
        return Delete(write.key)
    return Put(write.key, write.after.value, lease=write.after.lease, ttl_seconds=write.ttl_seconds)
