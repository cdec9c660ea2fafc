"""This replica as a donor: it takes snapshots for new replicas, and keeps them from harming its clients.

| danger | rule |
|---|---|
| making pieces stalls clients | Each piece is long work, and is made only when the receiver asks for it. |
| many replicas start at once | `MAX_SNAPSHOTS` run at a time. Further requests wait, because a replay takes longer. |
| a snapshot keeps replaced values | It ends if these take more than the free memory, and in any shortage. |
| a receiver stalls | Its snapshot ends after `STALL_SECONDS` without a piece. |
| the map is dropped, or turns out to be wrong | The snapshot ends. |
| the replica stops | It takes no new snapshot. The running ones continue until the peer port closes. |
"""

import asyncio
import contextlib
import enum
import logging
from collections import Counter
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import Final

from sharedlogkv_replica.aio import clock, idle, long_work
from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.core.snapshot.layout import LAYOUT_VERSION
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.errors import BadSnapshot
from sharedlogkv_replica.replication.resources.load import BACKGROUND
from sharedlogkv_replica.replication.start.exchange import Failure, SnapshotOffer, SnapshotTerms, StartFailed
from sharedlogkv_replica.replication.start.writer import SnapshotWriter, find_refusal
from sharedlogkv_replica.replication.state.applied_state import AppliedState

logger = logging.getLogger(__name__)

MAX_SNAPSHOTS: Final = 3
"""A receiver needs about three times as long for a piece as its donor, so more snapshots would only slow each other."""
MAX_WAITING: Final = 15
STALL_SECONDS: Final = 5.0
CHECK_SECONDS: Final = 0.05
"""Interval of the checks of a running snapshot. The memory is measured as often."""
MAX_LAG_SECONDS: Final = 5.0
BUFFER_BYTES: Final = 2 << 20
"""Memory for the pieces of one snapshot that are on their way."""


class Result(enum.Enum):
    """The end of a request for a snapshot. The values are labels of a metric."""

    COMPLETE = "complete"
    REFUSED = "refused"
    ABORTED = "aborted"


class Donation:
    """One running snapshot.

    Attributes:
        offer: describes it to the receiver.
        is_complete: True once its last piece was made.
        sent_bytes: size of the pieces so far.
        problem: the reason why the donor has ended it; empty otherwise.
    """

    def __init__(
        self, state: AppliedState, window: IdempotencyWindow, terms: SnapshotTerms, *, history_bytes: int | None = None
    ) -> None:
        self._state = state
        self._writer = SnapshotWriter(state, window, sends_blocks=terms.takes_blocks, history_bytes=history_bytes)
        self._asked_at = clock.monotonic()
        self.offer = SnapshotOffer(
            self._writer.position, len(state.store), self._writer.size_bytes, checks_displacements=True
        )
        self.is_complete = False
        self.sent_bytes = 0
        self.problem = ""

    async def next_piece(self) -> bytes | None:
        """Return the next piece; None after the last one. Raises `StartFailed` if the snapshot has ended early."""
        self._asked_at = clock.monotonic()
        idle.note_activity()
        await long_work.take_turn()
        self._state.load.book_to(BACKGROUND)
        piece = None
        if not self._check():
            try:
                piece = self._writer.next_piece()
            except BadSnapshot as error:
                self.problem = str(error)
        if self.problem:
            raise StartFailed(Failure.INTERRUPTED, self.problem)
        self.is_complete = piece is None
        self.sent_bytes += len(piece or b"")
        return piece

    async def watch(self) -> None:
        """Return when the snapshot must end. This also works while the receiver asks for nothing."""
        while not self._check():  # noqa: ASYNC110 # no event tells of pinned bytes
            await asyncio.sleep(CHECK_SECONDS)

    def _check(self) -> str:
        self.problem = self.problem or self._find_problem()
        return self.problem

    def _find_problem(self) -> str:
        if not (self._state.has_map and self._state.verdict.donate):
            return "its map is no longer valid"
        if self._state.budget.shortage or self._writer.pinned_bytes > self._state.budget.spare_bytes:
            return "its memory is short"
        if clock.monotonic() - self._asked_at > STALL_SECONDS:
            return f"the receiver has taken no piece for {STALL_SECONDS:g} s"
        return ""

    def close(self) -> None:
        """Free what the snapshot has kept."""
        self._writer.close()


@dataclass(eq=False, repr=False)
class SnapshotDonor:
    """Takes the snapshots of one replica.

    Attributes:
        state: the state to copy.
        window: the request ids to copy.
        owner: owner of the store.
        find_beginning: returns the first offset that the map could read; None if it is unknown.
        lag_seconds: returns the lag of the map.
        is_stopping: True once the replica was told to stop.
        results: number of the requests that have ended.
    """

    state: AppliedState
    window: IdempotencyWindow
    owner: str
    find_beginning: Callable[[], Position | None]
    lag_seconds: Callable[[], float]
    is_stopping: bool = False
    results: Counter[Result] = field(default_factory=Counter)
    _places: asyncio.Semaphore = field(default_factory=lambda: asyncio.Semaphore(MAX_SNAPSHOTS))
    _requests: int = 0  # the requests that wait or run

    @property
    def refusal(self) -> str:
        """The reason why this replica would refuse every request now; empty if it can donate."""
        if self.is_stopping:
            return "it stops"
        if refusal := find_refusal(self.state):
            return refusal
        if self.state.budget.spare_bytes < BUFFER_BYTES:
            return "its memory is short"
        return "its map is behind the log" if self.lag_seconds() > MAX_LAG_SECONDS else ""

    def _require_terms(self, terms: SnapshotTerms) -> None:
        refusal = self.refusal or self._compare(terms)
        if refusal:
            raise StartFailed(Failure.REFUSED, refusal)

    def _compare(self, terms: SnapshotTerms) -> str:
        if LAYOUT_VERSION not in terms.layouts:
            return f"its snapshots have the layout {LAYOUT_VERSION}, which the new replica can't read"
        if terms.owner != self.owner:
            return "it belongs to another store"
        if terms.beginning != self.find_beginning():
            return "the log has lost records that its map may have"
        return ""

    @contextlib.asynccontextmanager
    async def donate(self, peer: str, terms: SnapshotTerms) -> AsyncIterator[Donation]:
        """Wait for a free place, and keep a snapshot for `peer` during the block. Raises `StartFailed` to refuse."""
        self._requests += 1
        async with contextlib.AsyncExitStack() as stack:
            stack.callback(self._end_request)
            try:
                self._require_terms(terms)
                if self._requests > MAX_SNAPSHOTS + MAX_WAITING:
                    raise StartFailed(Failure.REFUSED, "too many replicas wait for its snapshots")  # logged
                await stack.enter_async_context(self._places)
                await long_work.take_turn()
                self._require_terms(terms)
            except StartFailed as error:
                self.results[Result.REFUSED] += 1
                logger.info("refused a snapshot", extra={"peer": peer, "detail": str(error)})
                raise
            donation = Donation(self.state, self.window, terms)
            stack.callback(self._end_donation, peer, donation, clock.monotonic())
            yield donation

    def _end_request(self) -> None:
        self._requests -= 1

    def _end_donation(self, peer: str, donation: Donation, began_at: float) -> None:
        donation.close()
        self.results[Result.COMPLETE if donation.is_complete else Result.ABORTED] += 1
        fields = {"peer": peer, "size_bytes": donation.sent_bytes, "seconds": round(clock.monotonic() - began_at, 3)}
        if donation.is_complete:
            logger.info("sent a snapshot", extra={**fields, "position": donation.offer.position})
        else:
            logger.info(
                "gave up a snapshot", extra={**fields, "detail": donation.problem or "the connection has ended"}
            )
