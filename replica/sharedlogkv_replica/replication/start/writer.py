"""The donor's side of a snapshot. `core/snapshot/layout.py` has the layout."""

from collections import deque
from collections.abc import Sequence
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.records import LogRecord
from sharedlogkv_replica.core.snapshot.history import HistorySource
from sharedlogkv_replica.core.snapshot.keys import KeySource
from sharedlogkv_replica.core.snapshot.layout import Head, PieceCutter, Section, Source, encode_head
from sharedlogkv_replica.core.snapshot.leases import LeaseSource
from sharedlogkv_replica.core.snapshot.request_ids import RequestIdSource
from sharedlogkv_replica.core.snapshot.reserved_records import ReservedRecordSource
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.errors import BadSnapshot
from sharedlogkv_replica.replication.state.applied_state import AppliedState


def find_refusal(state: AppliedState) -> str:
    """Return the reason why a new replica must not start from this state; empty if it may."""
    completeness = state.completeness
    refusals = {
        "its map is not complete": not state.has_map or state.staleness_ms() is None,
        "its map may lack records of the log": state.has_skipped_records or completeness.may_lack_deletions,
        "its map or the log is in doubt": not state.verdict.donate,
        "forged records may displace its keys": bool(state.displacements.by_name) or state.displacements.has_overflowed,
        "the log is a copy that repeats records": completeness.repeated_from is not None,
        "the log has lost records, and the store has yet to skip their revisions": bool(state.lost.pending),
        "records of another program wait for their revisions": bool(state.store.foreign.pending),
        "no digest of the leader confirms its map": not state.digest_check.may_donate,
    }
    return next((reason for reason, applies in refusals.items() if applies), "")


class SnapshotWriter:
    """The snapshot of a state at the moment of this constructor. The state may advance while the pieces are written.

    Ask `find_refusal` first. Always call `close`, because each batch works for the writer until then.
    `history_bytes` limits the events in the snapshot.

    Attributes:
        position: the snapshot has all records below this position.
        keys: number of its keys.
        size_bytes: approximate size of all pieces.
    """

    def __init__(
        self, state: AppliedState, window: IdempotencyWindow, *, sends_blocks: bool, history_bytes: int | None = None
    ) -> None:
        self._state = state
        self._key_source = KeySource(state.store, sends_blocks=sends_blocks)
        self._lease_source = LeaseSource(state.store.leases)
        self._sources = deque(self._open_sources(window, history_bytes).items())  # the unfinished sections
        self.position: Final = state.position
        self.keys: Final = len(state.store)
        self.size_bytes: Final = sum(source.size_bytes for _, source in self._sources)
        self._cutter = PieceCutter()
        self._cutter.add(Section.HEAD, encode_head(self._build_head()))
        state.open_snapshots.append(self)

    def _open_sources(self, window: IdempotencyWindow, history_bytes: int | None) -> dict[Section, Source]:
        state = self._state
        return {
            Section.RESERVED_RECORDS: ReservedRecordSource(state.store.own_records, state.parts.superseded_records),
            Section.KEYS: self._key_source,
            Section.LEASES: self._lease_source,
            Section.HISTORY: HistorySource(state.recorder.history, history_bytes),
            Section.REQUEST_IDS: RequestIdSource(window, now=clock.monotonic()),
        }

    def _build_head(self) -> Head:
        state = self._state
        return Head(
            log_id=state.log_id or "",
            position=self.position,
            # The reader may have found a gap among records that the map has not applied yet.
            gapless_from=min(state.completeness.gapless_from, self.position),
            intact_from=min(state.completeness.intact_from, self.position),
            staleness_ms=max(0, state.staleness_ms() or 0),
            keys=self.keys,
            leases=len(state.store.leases.granted),
            store_bytes=state.store.memory_bytes,
            size_bytes=self.size_bytes,
        )

    @property
    def pinned_bytes(self) -> int:
        """Approximate memory of the data that the state has replaced, and that is still to be sent."""
        return sum(source.pinned_bytes for _, source in self._sources)

    def next_piece(self) -> bytes | None:
        """Return the next piece, within about a millisecond; None after the last one.

        Raises:
            BadSnapshot: the writer is closed, as when the map was dropped.
        """
        if self not in self._state.open_snapshots:
            raise BadSnapshot("the donor has dropped its map")
        while not self._cutter and self._sources:
            section, source = self._sources[0]
            part = source.next_part()
            if part is not None:
                self._cutter.add(section, part)
                continue
            source.close()
            self._sources.popleft()
            if not self._sources:
                self._cutter.add(Section.END, b"")
        return self._cutter.take() if self._cutter else None

    def preserve(self, records: Sequence[LogRecord]) -> None:
        """See `OpenSnapshot`."""
        self._key_source.preserve(records)
        self._lease_source.preserve(records)

    def close(self) -> None:
        """Release the unsent data. Further calls do nothing."""
        if self in self._state.open_snapshots:
            self._state.open_snapshots.remove(self)
        while self._sources:
            self._sources.pop()[1].close()
        self._cutter = PieceCutter()
