"""Finds the part of the log that a read of the past needs, so that its cost does not follow the log's age.

A binary search finds the batch headers around a point. Changes are read between such headers. A state is read from the
snapshot that the log names before the point (ADR 32). In these cases, the read takes the whole log (`past.py`):

| case | reason |
|---|---|
| the log has no snapshot, or they are turned off | Such a log is usually short. |
| a restore, a take-over or a loss after the header or snapshot | Only a scan of this record can judge the point. |
| the log's clock has passed the moment twice | The records before the moment are not in one piece. |
| an offset is missing between the snapshot and the point | It may have had a deletion. |
| the caller needs past leases, and the snapshot has some | It lacks the times of their grants. |
"""

import contextlib
import sys
from collections.abc import AsyncGenerator, Callable
from typing import Final, NamedTuple, final

from sharedlogkv_replica.core.access.authorization import KeyRange
from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY, RESTORE_KEY, BatchHeader, decode_control_record
from sharedlogkv_replica.core.past.change_scan import is_after
from sharedlogkv_replica.core.past.past_scan import ALL_KEYS, Change, ScanTarget
from sharedlogkv_replica.core.past.recall import STEP_RECORDS, unpack_origin
from sharedlogkv_replica.core.records import START, Batch, Position
from sharedlogkv_replica.core.revisions import lease_of
from sharedlogkv_replica.core.snapshot.keys import KeySink
from sharedlogkv_replica.core.snapshot.layout import PieceJoiner, Section, decode_head
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.errors import BadSnapshot, LogTruncated
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.start.exchange import build_terms
from sharedlogkv_replica.replication.start.loader import DECODING_ERRORS
from sharedlogkv_replica.replication.start.log_donor import OUTDATING_KEYS, LogDonor
from sharedlogkv_replica.replication.start.search import find_snapshot_offset

PROBE_OFFSETS: Final = 16_384
"""If so many offsets have no batch header, compaction has probably removed the earlier ones too."""


class Span(NamedTuple):
    """A part of the log."""

    start: Position
    end: Position


class SnapshotKeys(NamedTuple):
    """Some keys of the snapshot at `position`."""

    changes: list[Change]
    position: Position


def is_log_trusted(replica: Replica) -> bool:
    """Return whether the map has all records of the log, and the log is not known to lack any."""
    state = replica.state
    return state.follows_log and not (state.has_skipped_records or state.lacks_records or state.evidence.is_log_suspect)


@final
class PastSearch:
    """The search of one read, which ends at `end`. `read_log` yields a span in small parts."""

    def __init__(
        self, replica: Replica, end: Position, read_log: Callable[[Span], AsyncGenerator[Batch, None]]
    ) -> None:
        self._replica = replica
        self._end = end
        self._read_log = read_log

    async def find_span(self, point: ScanTarget | None) -> Span:
        """Return the span from the last batch header before `point` to the end of the first batch after it.

        In place of a header that can't be found or trusted, the span has the log's beginning or end.
        """
        replica, start, end = self._replica, START, self._end
        has_snapshots = replica.uses_log_snapshots and replica.state.parts.snapshot_note.offset > 0
        if point is None or not has_snapshots or not is_log_trusted(replica):
            return Span(start, end)
        if point.time_ms is not None and replica.history.clock.is_passed_twice(point.time_ms):
            return Span(start, end)
        low, high = self._find_first_usable(), int(end)
        with contextlib.suppress(LogTruncated):
            while low < high:
                middle = (low + high) // 2
                limit = min(high, middle + PROBE_OFFSETS)
                offset, header, time_ms = await self._find_header(Span(Position(middle), Position(limit)))
                if header is None:
                    low, high = (low, middle) if limit == high else (limit, high)
                elif is_after(point, header.revision, time_ms):
                    high, end = middle, min(end, Position(offset + 1 + header.records))
                else:
                    low, start = offset + 1, Position(offset)
        return Span(start, end)

    def _find_first_usable(self) -> int:
        newest = self._replica.store.own_records.newest
        ends = [newest[key][0] + 1 for key in (*OUTDATING_KEYS, RESTORE_KEY) if key in newest]
        return max([self._replica.log_monitor.first_offset, *ends])

    async def _find_header(self, span: Span) -> tuple[int, BatchHeader | None, int]:
        """Return the first batch header in `span`, with its offset and its time."""
        async with contextlib.aclosing(self._read_log(span)) as parts:
            async for part in parts:
                for (offset, key, value, _), origin in zip(part.records, part.origins, strict=True):
                    header = decode_control_record(key, value) if key == BATCH_HEADER_KEY else None
                    if isinstance(header, BatchHeader) and offset < span.end:
                        return offset, header, origin.logged_ms
        return span.end, None, 0

    async def read_from_snapshot(
        self, span: Span, key_range: KeyRange, *, needs_leases: bool
    ) -> AsyncGenerator[SnapshotKeys | Batch, None]:
        """Yield the keys of the newest snapshot before `span`, and then the log from its position to the span's end.

        Raises:
            BadSnapshot, StartFailed, LogTruncated: no snapshot can be used.
        """
        if span.start == START:
            raise BadSnapshot("no usable batch header is before the point")
        replica, joiner = self._replica, PieceJoiner()
        log, log_id, beginning = replica.log, replica.state.log_id, await replica.log.beginning()
        offset = await find_snapshot_offset(log, log_id=log_id, beginning=beginning, end=Position(span.start + 1))
        if not offset:
            raise BadSnapshot("the log names no snapshot before the point")
        with contextlib.closing(LogDonor(log, offset, end=span.end)) as donor:
            position = (await donor.ask(build_terms(replica.donor.owner, beginning))).position
            if not self._find_first_usable() <= position <= offset:
                raise BadSnapshot("the snapshot is of another history")
            section = None
            while section is not Section.END:  # the joiner refuses the empty piece of an early end
                section, data = joiner.add(await donor.next_piece() or b"") or (None, memoryview(b""))
                for changes in _decode(section, data, key_range, needs_leases=needs_leases):
                    yield SnapshotKeys(changes, position)
        async with contextlib.aclosing(self._read_log(Span(position, span.end))) as parts:
            async for batch in parts:
                part = batch.split(min(batch.position, span.end))[0]
                if part.position - position != len(part.records):
                    raise BadSnapshot("the log lacks records after the snapshot")
                position = part.position
                yield part


def _decode(
    section: Section | None, part: memoryview, key_range: KeyRange, *, needs_leases: bool
) -> list[list[Change]]:
    """Return the keys in a part as the steps of a read, which are at least one. Raises `BadSnapshot`."""
    store = Store()  # for this part only
    try:
        has_leases = section is Section.HEAD and decode_head(part).leases > 0 and key_range == ALL_KEYS
        if section is Section.KEYS:
            KeySink(store, sys.maxsize).add(part)
    except DECODING_ERRORS as error:
        raise BadSnapshot("the snapshot has a part that can't be decoded") from error
    found = store.sorted_map.scan_with_origins(*key_range)
    changes = [Change(key, rev, value, unpack_origin(origin)) for key, (rev, value, origin) in found]
    if needs_leases and (has_leases or any(lease_of(change.rev) for change in changes)):
        raise BadSnapshot("the snapshot lacks the times of its leases")
    return [changes[at : at + STEP_RECORDS] for at in range(0, len(changes) or 1, STEP_RECORDS)]
