"""The write router sends the writes of this replica's clients to the leader, which may be another replica.

While there is no leader, or the connection to it is full, writes wait in a bounded queue. Each tenant has a share
of it, and tenants take turns. The events of a write:

| event | next |
|---|---|
| the leader answers with a result or a final error | the client gets the answer |
| `NoLeader`: the replica does not lead, and nothing was written | the write waits, and is sent again |
| `OutcomeUnknown`, and the write is repeatable | the same |
| `OutcomeUnknown` otherwise | the client gets `OutcomeUnknown` |
| the deadline; the write may be in the log | the client gets `OutcomeUnknown` |
| the deadline; nothing was written | the client gets `NoLeader` |

A write is *repeatable* if its request id prevents a second execution, or if it only reads or keeps a lease alive.

**Another replica takes over:** repeatable writes are sent to the new leader at once. Other writes wait
for the answers of the old leader. If it answers no ping either, they end with `OutcomeUnknown`.

**The leader answers `NoLeader`:** it may still be waiting for the end of an earlier lease. After a short pause the
router sends a single write, the probe. The other writes follow after the first result or final error from the leader.
Otherwise thousands of writes would be refused one by one.

**The leader is too old for a write** (`core/leadership/leader_version.py`): the write is held until another replica
leads, or until its deadline. Later writes do not wait for it.

Invariants:
    1. A write is in `_waiting`, in `_held` or with one leader, never in two places. So the router never sends a write
       twice at the same time. The router watches the deadlines of the writes that it has, and a leader watches its own.
    2. If `has_unknown_attempt` is set, the client gets no error except `OutcomeUnknown`, because an earlier attempt may
       have succeeded.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

from sharedlogkv_replica.aio.completion import CompletionQueue
from sharedlogkv_replica.aio.deadlines import Deadlines
from sharedlogkv_replica.aio.turns import Turns
from sharedlogkv_replica.core.leadership.election_events import Hint
from sharedlogkv_replica.core.leadership.leader_view import NO_LEADER, LeaderView, Role
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.errors import NoLeader, OutcomeUnknown, ReplicaError
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.commit.write_room import WriteRoom
from sharedlogkv_replica.replication.leadership.leader import ConnectLeader, Leader


@dataclass(slots=True)
class WriteRouterCounters:
    """Work of the write router since the start, for the metrics.

    Attributes:
        retries: attempts after the first one.
        refused: writes refused at once, because the queue was full.
        no_leader: writes that ended with `NoLeader`, mostly at their deadline.
        unknown: writes that ended with `OutcomeUnknown`.
        failed: writes that ended with another error.
    """

    retries: int = 0
    refused: int = 0
    no_leader: int = 0
    unknown: int = 0
    failed: int = 0


@dataclass(frozen=True, slots=True)
class WriteRouterLimits:
    """Limits of the write router.

    Attributes:
        timeout_seconds: longest time from the arrival of a write to its answer.
        waiting_writes: maximum number of writes that wait for a leader, or for room on the connection to it.
        waiting_bytes: maximum total size of these writes. A single write may be larger.
        retry_delay_seconds: pause between the answer `NoLeader` and the next attempt with the same leader.
    """

    timeout_seconds: float
    waiting_writes: int = 20_000
    waiting_bytes: int = 64 << 20
    retry_delay_seconds: float = 0.05


class WriteRouter:
    """Sends writes to the leader.

    Attributes:
        leader: the leader to which writes are sent; None without one.
        counters: for the metrics.
    """

    def __init__(
        self,
        local_leader: Leader,
        limits: WriteRouterLimits,
        *,
        connect: ConnectLeader | None,
        find_missing_feature: Callable[[Transaction], str | None] = lambda _: None,
        on_hint: Callable[[Hint], None] = lambda _: None,
        explain_wait: Callable[[], str] = lambda: "",
        find_final_error: Callable[[Transaction], ReplicaError | None] = lambda _: None,
    ) -> None:
        """Create a router that knows no leader yet.

        Args:
            local_leader: this replica, for the time when it leads.
            limits: limits of the router.
            connect: returns a leader on another replica; None if there are no peers.
            find_missing_feature: returns what the current leader lacks for a transaction; None if it lacks nothing.
            on_hint: called with each hint from the connection to the current leader.
            explain_wait: returns why no leader takes writes; empty if this is not known.
            find_final_error: returns the error for a write that should not wait for the next leader; otherwise None.
        """
        self._local_leader = local_leader
        self._limits = limits
        self._connect = connect
        self._find_missing_feature = find_missing_feature
        self._on_hint = on_hint
        self._explain_wait = explain_wait
        self._find_final_error = find_final_error
        self._view = NO_LEADER
        self._address: str | None = None  # of `leader`, if it is on another replica
        self.leader: Leader | None = None
        self._earlier_leaders: list[Leader] = []  # with writes that they have not answered yet
        self._waiting: Turns[PendingWrite] = Turns()
        self._room = WriteRoom(limits.waiting_writes, limits.waiting_bytes)
        self._held: dict[PendingWrite, str] = {}  # with the feature that the leader lacks
        self._held_room = WriteRoom(limits.waiting_writes, limits.waiting_bytes)
        self._returned: list[PendingWrite] = []  # waiting writes after a failed attempt, which go first
        self._deadlines: Deadlines[PendingWrite] = Deadlines(self._expire)  # of the waiting and the held writes
        self._retry_timer: asyncio.TimerHandle | None = None
        self._is_probing = False  # the leader's last answer was `NoLeader`
        self._probe: PendingWrite | None = None  # the only write that is sent while probing
        self._closed = False
        self._completions = CompletionQueue()
        self._loop: asyncio.AbstractEventLoop | None = None  # cached, because `get_running_loop` makes a system call
        self.counters = WriteRouterCounters()

    @property
    def waiting_writes(self) -> int:
        """Number of writes that wait for a leader, or for room on the connection to it."""
        return len(self._waiting) + len(self._held)

    @property
    def in_flight_writes(self) -> int:
        """Number of writes that were sent to another replica, and are not answered yet."""
        leaders = [*self._earlier_leaders, *([] if self.leader is None else [self.leader])]
        return sum(leader.open_writes for leader in leaders)

    # --- the current leader ---

    def set_leader(self, view: LeaderView) -> None:
        """Set the current leader, and send the waiting writes to it."""
        if view == self._view or self._closed:
            return
        self._view = view
        if self._retry_timer is not None:
            self._retry_timer.cancel()
            self._retry_timer = None
        self._is_probing, self._probe = False, None
        address = view.address if view.role is Role.FOLLOWER else None
        before = self.leader
        if view.role is Role.LEADER:
            self.leader = self._local_leader
        elif not address or self._connect is None:
            address = self.leader = None
        elif address != self._address:  # else the connection is kept
            self.leader = self._connect(address, self._send_waiting, self._on_hint)
        self._address = address
        self._release_held()
        if before is not None and before is not self.leader:
            self._retire(before)
        self._send_waiting()

    def _retire(self, leader: Leader) -> None:
        """Send no more writes to a leader. Its repeatable writes wait for the next leader."""
        for pending in leader.retire():
            pending.has_unknown_attempt = True
            self._put_back(pending)
        self._earlier_leaders = [earlier for earlier in (*self._earlier_leaders, leader) if earlier.open_writes]

    # --- writes ---

    def write(self, transaction: Transaction, waited_seconds: float = 0.0) -> PendingWrite:
        """Send `transaction` to the leader. Never raises. A caller that gives up may cancel the promise.

        `waited_seconds` is the part of its timeout that the write has used before.

        The promise's errors:
            NoLeader: there was no leader before the deadline, or too many writes wait for one; nothing was written.
            LogUnavailable: the leader can't write now, or too many writes wait for it; nothing was written.
            ShareUsedUp: too many writes of the same tenant wait; nothing was written.
            ReplicaError: an error of `BatchPlanner.add`; nothing was written.
            LogRefused: the leader has no permission to write to the log; nothing was written.
            OutcomeUnknown: the write may be in the log, or may still be written.
        """
        loop = self._loop
        if loop is None:
            loop = self._loop = asyncio.get_running_loop()
        deadline = loop.time() + self._limits.timeout_seconds - waited_seconds
        pending = PendingWrite(transaction, deadline, self._completions, self._attempt_failed)
        leader = self.leader
        if leader is not None and not self._waiting and not self._is_probing and leader.is_ready:
            self._send(pending, leader)
            return pending
        refusal = self._find_refusal(pending)
        if refusal is not None:
            self.counters.refused += 1
            pending.set_exception(refusal)
            return pending
        self._wait(pending)
        if self._is_probing:  # if no other write waits, this one is the next probe
            self._send_waiting()
        return pending

    def _send(self, pending: PendingWrite, leader: Leader) -> None:
        missing_feature = self._find_missing_feature(pending.transaction)
        if missing_feature is not None:
            self._hold(pending, missing_feature)
            return
        self.counters.retries += pending.last_leader is not None
        pending.last_leader = leader
        leader.write(pending)

    def _hold(self, pending: PendingWrite, missing_feature: str) -> None:
        """Keep a write for the next leader, or refuse it if too many are held."""
        if pending is self._probe:
            self._probe = pending.on_success = None
        if not self._held_room.fits(pending):
            self._give_up(pending, _build_old_leader_error(missing_feature))
            return
        self._held[pending] = missing_feature
        self._held_room.add(pending)
        self._deadlines.add(pending)

    def _release_held(self) -> None:
        for pending in self._held:
            self._deadlines.discard(pending)
            self._put_back(pending)
        self._held.clear()
        self._held_room.clear()

    def _find_refusal(self, pending: PendingWrite) -> ReplicaError | None:
        """Return why `pending` may not even wait; None if it may."""
        room, waiting = self._room, len(self._waiting)
        if self._closed:
            return NoLeader("the replica is stopping and accepts no more writes")
        if room.fits(pending):
            return None
        if self.leader is None:
            text = f"there is no leader at the moment, and {waiting} writes already wait for one; retry later"
            return NoLeader(self._add_cause(text))
        text = f"{waiting} writes ({room.size_bytes} bytes) wait for the leader already; retry later"
        return room.build_refusal(pending, self._add_cause(text))

    def _wait(self, pending: PendingWrite) -> None:
        self._waiting.add(pending, pending.tenant)
        self._room.add(pending)
        self._deadlines.add(pending)

    def _put_back(self, pending: PendingWrite) -> None:
        """Let a write wait again after an attempt, before the writes that were never sent."""
        self._wait(pending)
        self._returned.append(pending)

    def _send_waiting(self) -> None:
        """Send the waiting writes in order, as long as the leader accepts more."""
        leader = self.leader
        if self._retry_timer is None:
            self._move_returned_to_front()
        while leader is None and self._waiting and (error := self._find_final_error(self._waiting.first().transaction)):
            self._give_up(self._take_first(), error)
        while self._waiting and leader is not None and leader is self.leader and leader.is_ready:
            if self._retry_timer is not None or (self._probe is not None and not self._probe.done()):
                return
            pending = self._waiting.first()
            if self._is_probing and self._is_nearly_expired(pending):
                self._deadlines.discard(pending)
                self._expire(pending)
                continue
            self._take_first()
            if pending.done():  # the caller has cancelled it
                continue
            if self._is_probing:
                self._probe, pending.on_success = pending, self._end_probing
            self._send(pending, leader)

    def _take_first(self) -> PendingWrite:
        pending = self._waiting.first()
        self._waiting.discard(pending)
        self._room.remove(pending)
        self._deadlines.discard(pending)
        return pending

    def _is_nearly_expired(self, pending: PendingWrite) -> bool:
        """Return whether a refusal might come after the deadline, which would make the outcome unknown."""
        return pending.deadline < asyncio.get_running_loop().time() + self._limits.retry_delay_seconds

    def _move_returned_to_front(self) -> None:
        returned, self._returned = self._returned, []
        for pending in reversed(returned):
            if pending in self._waiting:  # else its deadline has come
                self._waiting.move_to_front(pending)

    def _end_probing(self) -> None:
        """Send all waiting writes: the leader accepts writes again."""
        self._is_probing, self._probe = False, None
        self._send_waiting()

    def _attempt_failed(self, pending: PendingWrite, error: ReplicaError) -> None:
        """Process the error of a leader: let the write wait again, or answer the client (see the module's table)."""
        if pending is self._probe:
            self._probe = None
        if isinstance(error, OutcomeUnknown):
            pending.has_unknown_attempt = True
        is_repeatable = isinstance(error, OutcomeUnknown) and pending.is_repeatable
        has_time = not self._closed and asyncio.get_running_loop().time() < pending.deadline
        is_repeated = (isinstance(error, NoLeader) or is_repeatable) and has_time and not pending.done()
        if is_repeated:
            self._put_back(pending)
        else:
            self._give_up(pending, error)
        if pending.last_leader is not self.leader:
            self._send_waiting()
        elif is_repeated or isinstance(error, NoLeader):
            self._is_probing = True
            if self._retry_timer is None:
                delay_seconds = self._limits.retry_delay_seconds
                self._retry_timer = asyncio.get_running_loop().call_later(delay_seconds, self._end_retry_delay)
        else:
            self._end_probing()

    def _end_retry_delay(self) -> None:
        self._retry_timer = None
        self._send_waiting()

    def _give_up(self, pending: PendingWrite, error: ReplicaError) -> None:
        """End the write with `error`, or with `OutcomeUnknown` if an earlier attempt may have succeeded."""
        if pending.done():
            return
        if pending.has_unknown_attempt and not isinstance(error, OutcomeUnknown):
            error = OutcomeUnknown(f"an earlier attempt may have written it; the last attempt did not: {error}")
        if isinstance(error, OutcomeUnknown):
            self.counters.unknown += 1
        elif isinstance(error, NoLeader):
            self.counters.no_leader += 1
        else:
            self.counters.failed += 1
        pending.set_exception(error)

    def _expire(self, pending: PendingWrite) -> None:
        """End a waiting or held write whose deadline has come."""
        if pending in self._held:
            self._held_room.remove(pending)
            self._give_up(pending, _build_old_leader_error(self._held.pop(pending)))
            return
        self._waiting.discard(pending)
        self._room.remove(pending)
        seconds = self._limits.timeout_seconds
        text = f"no leader accepted the write within {seconds:g} s; nothing was written"
        self._give_up(pending, NoLeader(self._add_cause(text)))

    def _add_cause(self, text: str) -> str:
        """Return the message of a write without a leader, with the cause if it is known."""
        view = self._view
        cause = f"no replica can lead: {view.refusal}" if view.refusal and view.term is None else self._explain_wait()
        return f"{text}; {cause}" if cause else text

    def close(self) -> None:
        """End all waiting writes, and accept no more. Writes that a leader has end with their connection."""
        self._closed = True
        self._release_held()
        self._deadlines.stop()
        if self._retry_timer is not None:
            self._retry_timer.cancel()
        for pending in self._waiting.take_all():
            self._give_up(pending, NoLeader("the replica stops; nothing was written"))
        self.leader = None


def _build_old_leader_error(missing_feature: str) -> NoLeader:
    return NoLeader(
        f"the leader runs an earlier release without {missing_feature}; nothing was written; retry after the rollout"
    )
