"""The receiver's side of a snapshot. `core/snapshot/layout.py` has the layout.

The loader trusts nothing. It accepts only a state to which any record can be applied, and computes the digest from the
received data. Whether this is the state of the log shows later, at a digest that the replica reads from the log itself.
"""

import struct
from collections import deque
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.reads.completeness import MAX_CLOCK_SKEW_MS, Moment
from sharedlogkv_replica.core.records import START, Position
from sharedlogkv_replica.core.snapshot.history import HistorySink
from sharedlogkv_replica.core.snapshot.keys import KeySink
from sharedlogkv_replica.core.snapshot.layout import Head, PieceJoiner, Section, Sink, decode_head
from sharedlogkv_replica.core.snapshot.leases import LeaseSink
from sharedlogkv_replica.core.snapshot.request_ids import RequestIdSink
from sharedlogkv_replica.core.snapshot.reserved_records import ReservedRecordSink
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.errors import BadSnapshot
from sharedlogkv_replica.replication.state.applied_state import AppliedState, read_moment

DECODING_ERRORS: Final = (ValueError, IndexError, OverflowError, RecursionError, struct.error)
"""The errors that wrong bytes can cause in a sink. msgspec's errors are ValueErrors."""


class SnapshotLoader:
    """Loads a snapshot into a state that is prepared for a replay, and has applied nothing.

    Create it before the donor is asked, because the age of the snapshot counts from then. Each piece fills the state at
    once, so the process never holds the data twice. After any failure, call `AppliedState.drop_map`.

    Attributes:
        is_complete: True once the last piece has come.
    """

    def __init__(self, state: AppliedState, window: IdempotencyWindow) -> None:
        assert state.position == START, "only an empty state can be loaded"
        self._state = state
        self._window = window
        self._asked_at = read_moment()
        self._joiner = PieceJoiner()
        self._head: Head | None = None
        self._sinks: deque[tuple[Section, Sink]] = deque()  # the unfinished sections
        self._received_bytes = 0
        self.is_complete = False

    def note_taken(self, taken_ms: int) -> None:
        """Note that the snapshot was taken before it was asked for, at this time of another machine's clock."""
        age_ms = max(0, self._asked_at.wall_ms - taken_ms) + MAX_CLOCK_SKEW_MS
        self._asked_at = Moment(self._asked_at.monotonic - age_ms / 1000, self._asked_at.wall_ms - age_ms)

    @property
    def progress(self) -> float:
        """The share of the snapshot that is loaded, from 0 to 1."""
        if self.is_complete:
            return 1.0
        return 0.0 if self._head is None else min(0.99, self._received_bytes / max(1, self._head.size_bytes))

    @property
    def store_bytes(self) -> int:
        """Approximate memory of the keys and leases, by the donor's word; 0 before the first piece."""
        return 0 if self._head is None else self._head.store_bytes

    def add(self, piece: bytes | memoryview) -> None:
        """Load the next piece, within about a millisecond. Raises `BadSnapshot`."""
        if self.is_complete:
            raise BadSnapshot("the snapshot continues after its end")
        self._received_bytes += len(piece)
        joined = self._joiner.add(piece)
        if joined is None:
            return
        section, part = joined
        try:
            if self._head is None:
                self._begin(section, part)
            else:
                self._add_part(section, part)
        except DECODING_ERRORS as error:
            raise BadSnapshot(
                f"the snapshot has a part that can't be decoded, in its section {section.name}"
            ) from error

    def _begin(self, section: Section, part: memoryview) -> None:
        if section is not Section.HEAD:
            raise BadSnapshot("the snapshot does not begin with its head")
        head = decode_head(part)
        if head.log_id != self._state.log_id:
            raise BadSnapshot(f"the snapshot is not of the log {self._state.log_id}")
        self._head, self._state.is_unverified = head, True
        self._sinks.extend(self._open_sinks(head).items())

    def _open_sinks(self, head: Head) -> dict[Section, Sink]:
        state, store = self._state, self._state.store
        return {
            Section.RESERVED_RECORDS: ReservedRecordSink(
                store.own_records, head.position, lambda records: state.load_reserved(records, Position(head.position))
            ),
            Section.KEYS: KeySink(store, head.keys),
            Section.LEASES: LeaseSink(store.leases, head.leases),
            Section.HISTORY: HistorySink(state.recorder.history, store, state.parts.revisions),
            Section.REQUEST_IDS: RequestIdSink(self._window, now=clock.monotonic()),
        }

    def _add_part(self, section: Section, part: memoryview) -> None:
        while self._sinks and self._sinks[0][0] < section:
            self._sinks.popleft()[1].finish()
        if section is Section.END:
            self.is_complete = True
        elif self._sinks and self._sinks[0][0] is section:
            self._sinks[0][1].add(part)
        else:
            raise BadSnapshot(f"the section {section.name} of the snapshot is out of order")

    def finish(self) -> None:
        """Move the state to the position of the snapshot, from which the replica reads on. Raises `BadSnapshot`."""
        head, state = self._head, self._state
        if head is None or not self.is_complete:
            raise BadSnapshot("the snapshot has ended early")
        asked_at = self._asked_at
        state.completeness.resume(
            Position(head.position),
            gapless_from=Position(head.gapless_from),
            intact_from=Position(head.intact_from),
            complete_at=Moment(asked_at.monotonic - head.staleness_ms / 1000, asked_at.wall_ms - head.staleness_ms),
        )
        state.end_snapshot(Position(head.position))
        state.recorder.snapshot_loaded(state.ownership.current, is_restoring=state.is_restoring)
