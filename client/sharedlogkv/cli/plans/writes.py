"""Sends the writes of a plan (ADR 55). Each has the condition that its key is still as the plan has seen it.

It is no conflict if another client has already written the planned value. So two equal plans both succeed.
"""

import asyncio
import contextlib
import itertools
import json
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.past.differences import Difference, Kind
from sharedlogkv.cli.past.reading import open_past
from sharedlogkv.cli.plans.conflicts import Conflict, find_changed
from sharedlogkv.cli.plans.lock import PlanLock
from sharedlogkv.cli.plans.plan import Plan, Reason
from sharedlogkv.cli.plans.receipt import Receipt
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import show_phase
from sharedlogkv.cli.terminal.text import format_count
from sharedlogkv.client import Compare, ConditionFailed, Delete, Item, LeaseNotFound, NotDone, Put, Refused, Store
from sharedlogkv.client.deletion import PART_KEYS
from sharedlogkv.client.plans import PreparedWrite
from sharedlogkv.client.transactions import Operation, build_transaction

DEFAULT_LIMIT_BYTES: Final = 1 << 20
"""The limit of a replica that does not tell its own."""

PARALLEL_PARTS: Final = 4
"""So many transactions share the time of a commit. More would delay the writes of other clients."""

_RECORD_OVERHEAD_BYTES: Final = 512
"""More than the headers of a record in the log, which must fit one batch as the JSON must fit one body."""
KEY_OVERHEAD_BYTES: Final = 300
"""A store and a quota count this for each key."""
_TOO_LARGE: Final = ("transaction-too-large", "value-too-large")
_FULL: Final = "store-full"


class Writer:
    """Writes one plan.

    Args:
        store: the store.
        plan: the plan. Keys that the store refuses for their own sake join its left-out keys.
        receipt: gets the outcome of each write.
        lock: is taken before the first write, unless the plan was made under it.
        limit_bytes: the size limit of a transaction.

    Attributes:
        is_atomic: True if the whole plan fits one transaction.
    """

    def __init__(self, store: Store, plan: Plan, receipt: Receipt, lock: PlanLock, *, limit_bytes: int | None) -> None:
        self._store = store
        self._plan = plan
        self._receipt = receipt
        self._put_count = 0
        self._lock = lock
        self._checked_lock_id: str | None = None  # the lock under which the plan was checked
        self._relocking = asyncio.Lock()
        self._limit_bytes = limit_bytes or DEFAULT_LIMIT_BYTES
        self._advance: Callable[[int], None] = lambda _: None
        self.is_atomic = len(plan) == 1 or len(self._take_fitting(plan)) == len(plan)

    async def write(self, *, stops_early: bool, has_waited: bool) -> None:
        """Write the plan under its lock. Warn if the store had another state than the wanted one after the last write.

        Args:
            stops_early: a conflict prevents the first write, and a failed put the deletions. Otherwise all keys that
                have not changed are written.
            has_waited: the user has been asked since the plan was made.

        Raises:
            Conflict: the plan has stopped, because the store is no longer as it has seen it.
        """
        receipt = self._receipt
        if self._lock.id is None:
            await self._lock.take(self._plan.scope)
        await self._check_under_lock(always=stops_early and has_waited)
        if stops_early and self.is_atomic:
            await self._write_all_or_nothing()
        else:
            with show_phase("writing", len(self._plan)) as self._advance:
                await self._write_in_parts(stops_early=stops_early)
        completed_at = None if receipt.done_by_others else max(receipt.revisions, default=None)
        if stops_early and not (self._checked_lock_id or receipt.skipped):  # another plan may have run meanwhile
            await self._check((), with_new_keys=False, at=completed_at)
        if not receipt.skipped and (keys := await self._find_changed(at=completed_at)):
            kept = f"{format_count(len(keys), 'key')} since the plan, such as '{format_visibly(keys[0])}'"
            streams.note(f"warning: another client has changed {kept}; its changes stay")

    async def _check_under_lock(self, *, always: bool = False) -> None:
        """Check the plan again if another plan may have written since, or if `always`.

        A new key is no conflict if it is known to come from an application. It counts as later than the plan.
        """
        last_revision = self._lock.last_plan_revision
        has_rival = last_revision is not None and last_revision > max([self._plan.revision, *self._receipt.revisions])
        if has_rival or always:
            await self._check(self._plan.counts, with_new_keys=has_rival or last_revision is None)
            await self._check_own_puts()
        self._checked_lock_id = self._lock.granted_id

    async def _check_own_puts(self) -> None:
        """Raise `Conflict` if a confirmed put is gone. To `_check`, a creation that was deleted looks pending."""
        revisions, put_count = set(self._receipt.revisions), self._put_count
        if put_count:
            with open_past(self._store, self._plan.scope) as past:
                async for _, item in await past.read_state():
                    put_count -= item.get("version") in revisions
        if put_count > 0:
            raise Conflict(None)

    async def _check(self, pending: Collection[Kind], *, with_new_keys: bool, at: int | None = None) -> None:
        if keys := await self._find_changed(pending, with_new_keys=with_new_keys, at=at):
            raise Conflict(keys[0])

    async def _find_changed(
        self, pending: Collection[Kind] = (), *, with_new_keys: bool = True, at: int | None = None
    ) -> list[bytes]:
        """Apply `find_changed` to the present or a revision, if another client has written since the plan."""
        revision_if_alone = self._plan.revision + sum(each > self._plan.revision for each in self._receipt.revisions)
        with open_past(self._store, self._plan.scope) as past:
            if at == revision_if_alone or (state := await past.read_state(at)).revision == revision_if_alone:
                return []
            return await find_changed(state, self._plan, pending, with_new_keys=with_new_keys)

    async def _write_all_or_nothing(self) -> None:
        """Send one transaction. Without a lock, as many kept keys as fit become conditions."""
        kept = () if self._checked_lock_id else self._plan.read_kept()
        rows = self._take_fitting(itertools.chain(self._plan, kept)) or list(self._plan)
        while not all(map(_is_done, rows)):
            with contextlib.suppress(ConditionFailed):
                await self._send(rows)
                return
            rows, changed = await self._read_again(rows)
            if changed:
                raise Conflict(changed[0])
            if not self._checked_lock_id:
                await self._check(self._plan.counts, with_new_keys=True)

    async def _write_in_parts(self, *, stops_early: bool) -> None:
        """Write first and delete last, so that a reader always finds all old keys or all new keys."""
        plan = self._plan
        puts, deletions = plan.select(deletions=False), plan.select(deletions=True)
        if self.is_atomic:
            await self._write_part([*puts, *deletions])
            return
        with Plan() as postponed:
            may_free_room = plan.counts["created"] < len(plan)
            await self._write_in_rounds(puts, postponed if may_free_room else None)
            if stops_early and plan.counts["deleted"]:
                if self._receipt.skipped:
                    streams.note("no key is deleted, because not all new values were written")
                    return
                if not self._checked_lock_id:
                    await self._check({"deleted", *postponed.counts}, with_new_keys=False)
            if postponed:
                await self._exchange(postponed, deletions)
        await self._write_in_rounds(deletions)

    async def _exchange(self, puts: Plan, deletions: Iterator[Difference]) -> None:
        """Send the puts that lacked room, each part together with the deletions that make its room.

        The room that the result needs anyway is taken first. So if the result does not fit, the old keys stay.
        """
        await self._write_in_rounds(put for put in puts if _measure_growth([put]) <= 0)
        growth_bytes = sum(max(0, _measure_growth([put])) for put in puts)
        growth_bytes += _measure_growth(self._plan.select(deletions=True))
        spare_bytes = max(0, growth_bytes)
        for part in self._split((put for put in puts if _measure_growth([put]) > 0), PART_KEYS // 2):
            spare_bytes -= _measure_growth(part)
            while spare_bytes < 0 and (deletion := next(deletions, None)):
                part.append(deletion)
                spare_bytes = min(0, spare_bytes - _measure_growth([deletion]))
            fitting = self._take_fitting(part) or part[:1]
            await self._write_in_rounds(write for write in part[len(fitting) :] if write.after is None)
            with Plan() as refused:
                rest = [write for write in part[len(fitting) :] if write.after is not None]
                await self._write_part(fitting + rest, None if growth_bytes > 0 else refused)
                if refused:  # the deletions have made room in another quota
                    await self._write_in_rounds(itertools.chain(refused.select(deletions=True), deletions))
                    await self._write_in_rounds(refused.select(deletions=False))

    async def _write_in_rounds(self, writes: Iterable[Difference], postponed: Plan | None = None) -> None:
        parts = self._split(writes, PART_KEYS)
        while sendings := [self._write_part(part, postponed) for part in list(itertools.islice(parts, PARALLEL_PARTS))]:
            if errors := [error for error in await asyncio.gather(*sendings, return_exceptions=True) if error]:
                raise min(errors, key=lambda error: isinstance(error, NotDone))  # an unknown outcome matters more

    def _take_fitting(self, rows: Iterable[Difference]) -> list[Difference]:
        """Return the first rows, as far as they fit one transaction."""
        fitting, size_bytes = [], 0
        for row in itertools.islice(rows, PART_KEYS):
            document = build_transaction([_build_condition(row)], _build_operations([row]), None)
            size_bytes += len(json.dumps(document, ensure_ascii=False).encode()) + _RECORD_OVERHEAD_BYTES
            if size_bytes > self._limit_bytes:
                break
            fitting.append(row)
        return fitting

    def _split(self, writes: Iterable[Difference], limit_keys: int) -> Iterator[list[Difference]]:
        """Yield the writes of each transaction. Half of the limit is left for the escapes of JSON."""
        part, part_bytes = list[Difference](), 0
        for write in writes:
            size_bytes = 2 * len(write.key) + len(write.after.value if write.after else b"") + _RECORD_OVERHEAD_BYTES
            if len(part) == limit_keys or (part and part_bytes + size_bytes > self._limit_bytes // 2):
                yield part
                part, part_bytes = [], 0
            part.append(write)
            part_bytes += size_bytes
        if part:
            yield part

    async def _write_part(self, writes: Sequence[Difference], postponed: Plan | None = None) -> None:
        """Send one transaction, without the writes that the store refuses. `postponed` gets writes without room."""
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
                await self._handle_refusal(error, writes, postponed)
            return

    async def _handle_refusal(self, error: Refused, writes: Sequence[Difference], postponed: Plan | None) -> None:
        """Halve the transaction until the cause is found. Each folder may have its own quota."""
        can_wait = error.code == _FULL and postponed is not None
        if not can_wait and not isinstance(error, LeaseNotFound) and error.code not in _TOO_LARGE:
            raise error
        if postponed is not None and can_wait and len({write.key.rpartition(b"/")[0] for write in writes}) == 1:
            for write in writes:
                postponed.add(write)
        elif len(writes) > 1:
            await self._write_part(writes[: len(writes) // 2], postponed)
            await self._write_part(writes[len(writes) // 2 :], postponed)
        elif isinstance(error, LeaseNotFound):
            self._leave_out(writes[0].key, Reason.CHANGED_SINCE_PLAN)
        else:
            self._leave_out(writes[0].key, Reason.TOO_LARGE, f": {error}")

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
                self._receipt.done_by_others += not _is_done(row)
            else:
                changed.append(row.key)
        return valid, changed

    async def _send(self, rows: Sequence[Difference]) -> None:
        first, operations = rows[0], _build_operations(rows)
        if len(rows) == 1 and first.after is not None and not _has_no_version(first):
            write = PreparedWrite.of_item(first.before, first.after, first.ttl_seconds)
        else:
            write = PreparedWrite.of_transaction([*map(_build_condition, rows)], operations)
        lock_id = self._checked_lock_id
        if lock_id:
            write.require_lock(lock_id)
        try:
            await self._receipt.send(write, len(operations))
        except ConditionFailed:
            await self._replace_ended_lock(lock_id)
            raise
        self._put_count += sum(isinstance(each, Put) for each in operations)
        self._advance(len(operations))

    async def _replace_ended_lock(self, lock_id: str | None) -> None:
        """If a lock has expired, or has ended with its leader, take another and check the plan again."""
        async with self._relocking:
            if lock_id == self._checked_lock_id and not await self._lock.extend(lock_id):
                await self._lock.take(self._plan.scope)
                await self._check_under_lock(always=self._lock.granted_id is None)

    def _leave_out(self, key: bytes, reason: Reason, detail: str = "") -> None:
        self._plan.leave_out(key, reason)
        self._receipt.skipped += 1
        streams.note(f"left out '{format_visibly(key)}': {reason.value}{detail}")


def _measure_growth(writes: Iterable[Difference]) -> int:
    """Return the bytes that the writes add to the store."""
    sides = ((write.key, *side) for write in writes for side in ((write.after, 1), (write.before, -1)))
    return sum(sign * (KEY_OVERHEAD_BYTES + len(key) + len(item.value)) for key, item, sign in sides if item)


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


def _build_operations(rows: Iterable[Difference]) -> list[Operation]:
    return [
        Put(row.key, new.value, lease=new.lease, ttl_seconds=row.ttl_seconds) if (new := row.after) else Delete(row.key)
        for row in rows
        if not _is_done(row)
    ]
