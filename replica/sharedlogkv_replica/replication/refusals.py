"""Finds the causes for which a ready replica keeps refusing requests: the field `refusals` of `/status`.

| reason | cause |
|---|---|
| `StoreFull` | A nearly full store has no room for the last refused write, or the measured memory is used up. |
| `WritesRefused` | The log refuses the appends of a replica without a leader. |
| `WritesFailing` | Such appends fail otherwise, a Kafka quota refuses writes, or the map has left the log. |
| `ForeignTransaction` | An open transaction holds up the log of a store that takes writes. |
| `IdempotencyWindowFull` | The leader can remember no further idempotency key. |
| `Overloaded` | Reads are shed, or connections are refused. |

A leader that can't append loses its term, which `leader` shows. Limits and quotas of single users do not count.
The replica sends no test writes, so it knows of failing appends only while clients write.
"""

from typing import Final

from sharedlogkv.api.names import NEARLY_FULL_RATIO
from sharedlogkv.api.reasons import Reason
from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.health.memory_budget import Shortage
from sharedlogkv_replica.core.health.streak import Streak
from sharedlogkv_replica.core.leadership.leader_view import Role
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.errors import LogRefused, ReplicaError
from sharedlogkv_replica.replication.commit.committer import Committer
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.follow.load_shedding import LoadShedder
from sharedlogkv_replica.replication.write_path import WritePath

SAMPLE_SECONDS: Final = 0.5
LASTING_SECONDS: Final = 10.0
GAP_SECONDS: Final = 5.0
HOLD_SECONDS: Final = 20.0
"""Longer than the operator's default interval between two checks."""

APPENDS_LASTING_SECONDS: Final = 4.0
"""Shorter than a write's timeout, so that two writes in a row are enough."""
APPENDS_HOLD_SECONDS: Final = 60.0

FULL_RATIO: Final = 0.95
"""Below this share of the size limit, a refused write counts only for `FULL_HOLD_SECONDS`. Below `NEARLY_FULL_RATIO`,
it does not count: the write is too large, and the store is not full."""
FULL_HOLD_SECONDS: Final = 60.0
"""Shorter than the delay of the alert, so that a single large write pages nobody."""

_FULL: Final = "the store has reached its size limit"
_NO_MEMORY: Final = "the replica has no memory for more data"
_NO_REQUEST_IDS: Final = "the leader remembers its maximum of idempotency keys, so it refuses writes with a new one"
_SHEDDING: Final = "it refuses reads, because it has too little CPU to follow the log"
_NO_CONNECTIONS: Final = "it refuses connections, because it has too many, or too little memory"


class RefusalMonitor:
    """Observes the parts that refuse requests. It changes none of them."""

    def __init__(self, follower: Follower, path: WritePath, shedder: LoadShedder, window: IdempotencyWindow) -> None:
        self._follower = follower
        self._path = path
        self._shedder = shedder
        self._window = window
        self._streaks = {
            reason: Streak(lasting_seconds=LASTING_SECONDS, gap_seconds=GAP_SECONDS, hold_seconds=HOLD_SECONDS)
            for reason in (Reason.STORE_FULL, Reason.WRITES_FAILING, Reason.IDEMPOTENCY_WINDOW_FULL, Reason.OVERLOADED)
        }
        self._appends = Streak(
            lasting_seconds=APPENDS_LASTING_SECONDS, gap_seconds=APPENDS_HOLD_SECONDS, hold_seconds=APPENDS_HOLD_SECONDS
        )
        self._full_until = clock.monotonic()
        # The values of the last sample.
        self._sampled_at = clock.monotonic()
        self._failure: ReplicaError | None = None
        self._position = follower.state.position
        self._throttled_writes = 0
        self._full_writes = 0
        self._refused_connections = 0
        self._refuses_connections = False

    @property
    def is_memory_short(self) -> bool:
        """True if the measured memory makes the replica refuse writes or connections."""
        least = Shortage.MILD if self._refuses_connections else Shortage.CRITICAL
        return self._follower.state.budget.shortage >= least or bool(self._streaks[Reason.STORE_FULL].message)

    def sample(self, *, refused_connections: int, is_at_connection_limit: bool) -> None:
        """Note the present state. Call it regularly. `refused_connections` is the number since the start."""
        now, streaks, committer = clock.monotonic(), self._streaks, self._path.committer
        if now - self._sampled_at < SAMPLE_SECONDS:
            return
        # The limit alone proves nothing, because a connection without credentials gives way to a new one.
        still_refuses = self._refuses_connections and is_at_connection_limit
        self._refuses_connections = still_refuses or refused_connections > self._refused_connections
        self._sampled_at, self._refused_connections = now, refused_connections
        shedding = _SHEDDING if self._shedder.share else ""
        streaks[Reason.OVERLOADED].note(_NO_CONNECTIONS if self._refuses_connections else shedding, now)
        if committer is None:
            return
        is_critical, is_leader = (
            self._follower.state.budget.shortage >= Shortage.CRITICAL,
            self._path.leader_view.role is Role.LEADER,
        )
        streaks[Reason.STORE_FULL].note(_NO_MEMORY if is_critical and self._plans_writes() else "", now)
        streaks[Reason.IDEMPOTENCY_WINDOW_FULL].note(_NO_REQUEST_IDS if is_leader and self._window.is_full else "", now)
        before, self._throttled_writes = self._throttled_writes, committer.queue.counters.throttle_refused
        streaks[Reason.WRITES_FAILING].note(
            committer.queue.throttle_warning if self._throttled_writes > before else "", now
        )
        if (full_writes := committer.queue.counters.store_full) > self._full_writes:
            self._full_writes, self._full_until = full_writes, now + FULL_HOLD_SECONDS
        if self._path.leader_mode is None:
            self._sample_appends(committer, now)

    def _sample_appends(self, committer: Committer, now: float) -> None:
        failure, position = committer.failure, self._follower.state.position
        # A new record shows that the log takes writes. An unreachable log has its own field.
        if failure is None or position != self._position or self._follower.log_unavailable_seconds:
            self._appends.end()
        is_new = failure is not None and failure is not self._failure
        self._appends.note(f"its last writes have failed: {failure}" if is_new else "", now)
        self._failure, self._position = failure, position

    def describe(self) -> dict[Reason, str]:
        """Return the lasting refusals: messages by reason."""
        state, transaction = self._follower.state, self._follower.open_transaction
        if not state.readiness.ready:
            return {}
        refusals = {reason: streak.message for reason, streak in self._streaks.items()}
        if self._plans_writes() and self._is_full():
            refusals[Reason.STORE_FULL] = refusals[Reason.STORE_FULL] or _FULL
        if self._appends.message:
            reason = Reason.WRITES_REFUSED if isinstance(self._failure, LogRefused) else Reason.WRITES_FAILING
            refusals[reason] = self._appends.message
        if self._path.committer is not None and not state.follows_log:
            refusals[Reason.WRITES_FAILING] = f"it no longer follows the log: {state.detached_by}"
        if self._path.committer is not None and transaction.seconds >= LASTING_SECONDS:
            refusals[Reason.FOREIGN_TRANSACTION] = transaction.reason
        return {reason: message for reason, message in refusals.items() if message}

    def _plans_writes(self) -> bool:
        path = self._path
        return path.committer is not None and (path.leader_mode is None or path.leader_view.role is Role.LEADER)

    def _is_full(self) -> bool:
        """Return whether the last refused write would fail again, and the store's size is to blame."""
        store, committer = self._follower.state.store, self._path.committer
        if committer is None or store.refused_bytes <= max(0, store.max_bytes - store.size_bytes):
            return False
        is_unsampled = committer.queue.counters.store_full > self._full_writes
        is_recent = is_unsampled or clock.monotonic() < self._full_until
        return store.size_bytes >= store.max_bytes * (NEARLY_FULL_RATIO if is_recent else FULL_RATIO)
