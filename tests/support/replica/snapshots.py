"""An applied state that reads a log in memory step by step, and that gives and takes snapshots."""

from collections.abc import Iterable

from sharedlogkv_replica.core.access.access_policy import AccessPolicy
from sharedlogkv_replica.core.health.memory_budget import MemoryBudget, plan_memory
from sharedlogkv_replica.core.health.readiness import Readiness, Reason
from sharedlogkv_replica.core.leadership.election_events import ElectionConfig
from sharedlogkv_replica.core.leadership.leader_history import LeaderHistory
from sharedlogkv_replica.core.leadership.ownership import OwnershipTracker
from sharedlogkv_replica.core.reads.completeness import Completeness
from sharedlogkv_replica.core.snapshot.layout import PieceCutter, PieceJoiner, Section
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.errors import NotReady
from sharedlogkv_replica.replication.start.loader import SnapshotLoader
from sharedlogkv_replica.replication.start.writer import SnapshotWriter
from sharedlogkv_replica.replication.state.applied_state import AppliedState, read_moment
from sharedlogkv_replica.replication.tenants.quota_keeper import QuotaKeeper
from tests.support.log.memory import MemoryBroker
from tests.support.replica.meter import FixedMeter
from tests.support.replica.snapshot_contents import describe

_PLAN = plan_memory(1 << 30)
_POLICY = AccessPolicy(quotas={b"a": 1 << 20, b"a/": 1 << 20}, default_quota_bytes=1 << 20)


def join_pieces(pieces: Iterable[bytes]) -> list[tuple[Section, bytes]]:
    """Return the parts of a snapshot."""
    return [(joined[0], bytes(joined[1])) for joined in map(PieceJoiner().add, pieces) if joined is not None]


def cut_parts(parts: Iterable[tuple[Section, bytes]]) -> list[bytes]:
    """Return the pieces of any parts, with valid checksums."""
    cutter = PieceCutter()
    for section, part in parts:
        cutter.add(section, part)
    return [cutter.take() for _ in range(len(cutter))]


class SteppedState:
    """The state of a replica that applies records only in `read`. It needs a running event loop.

    Attributes:
        leaders: what the election has learned. All records arrive at the time 0.
    """

    def __init__(self, broker: MemoryBroker) -> None:
        self._broker = broker
        budget = MemoryBudget(_PLAN.limit_bytes, max_transfer_bytes=_PLAN.transfer_bytes)
        self.state = AppliedState(OwnershipTracker(""), FixedMeter(), _PLAN, budget)
        self.window = IdempotencyWindow()
        self.leaders = LeaderHistory(ElectionConfig("new", "", jitter=0.0))
        self.state.subscribe(on_applied=self._on_applied, on_lost=self.leaders.reset)
        QuotaKeeper(self.state).set_policy(_POLICY)
        self._begin_run()

    def _begin_run(self) -> None:
        self.state.log_id = self._broker.log_id
        self.state.ownership.begin(self._broker.log_id)
        self.state.completeness = Completeness(compaction_lag_seconds=600, tombstone_seconds=86_400)

    def _on_applied(self, control_records) -> None:
        for offset, record in control_records:
            self.leaders.apply(offset, record, 0.0)

    def read(self) -> "SteppedState":
        """Apply the rest of the log, and have a complete map."""
        state, now = self.state, read_moment()
        while state.position < self._broker.end:
            batch = self._broker.fetch(state.position)
            state.completeness.add(batch, now)
            state.apply(batch)
        while state.store.count_quotas_slice():
            pass
        state.completeness.observe_end(state.position, asked_at=now, now=now)
        state.parts.freshness.observe_end(state.position, position=state.position, asked_at=now)
        if not state.has_map:
            state.complete_map()
        return self

    def drop(self) -> None:
        """Drop the map, and prepare for another start."""
        self.state.drop_map(Readiness(False, Reason.REPLAYING, "dropped"), NotReady("dropped"))
        self._begin_run()

    def open_snapshot(self, *, sends_blocks: bool = True) -> SnapshotWriter:
        return SnapshotWriter(self.state, self.window, sends_blocks=sends_blocks)

    def take_snapshot(self, *, sends_blocks: bool = True) -> list[bytes]:
        """Return all pieces of a snapshot."""
        writer = self.open_snapshot(sends_blocks=sends_blocks)
        pieces = list(iter(writer.next_piece, None))
        writer.close()
        return pieces

    def load(self, pieces: Iterable[bytes]) -> "SteppedState":
        """Load a snapshot. Raises `BadSnapshot`."""
        loader = SnapshotLoader(self.state, self.window)
        for piece in pieces:
            loader.add(piece)
        loader.finish()
        return self

    def describe(self) -> dict:
        """Return everything that a snapshot brings."""
        return {**describe(self.state), "leaders": describe(self.leaders)}
