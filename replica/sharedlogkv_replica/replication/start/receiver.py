"""Receives one snapshot, and decides whether the log has confirmed it.

Only the time in which the receiver waits for the donor counts as slowness. A replica that gets little processor time
would not replay faster.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass
from typing import Final

from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.core.health.memory_budget import Shortage
from sharedlogkv_replica.core.records import Batch
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow, RequestCheck
from sharedlogkv_replica.errors import BadSnapshot
from sharedlogkv_replica.replication.start.exchange import DonorLink, Failure, SnapshotOffer, StartFailed
from sharedlogkv_replica.replication.start.loader import SnapshotLoader
from sharedlogkv_replica.replication.start.log_donor import require_same_history
from sharedlogkv_replica.replication.start.progress import Phase, StartProgress
from sharedlogkv_replica.replication.state.applied_state import AppliedState

PIECE_SECONDS: Final = 4.0
"""Longest wait for one piece."""
LOG_SECONDS: Final = 30.0
"""The same for a snapshot in the log. Only a log that has lost its end is silent for so long."""
GRACE_SECONDS: Final = 3.0
"""Waits that add up to less are no reason to give up."""
REPLAY_BYTES_PER_SECOND: Final = 5_000_000
"""A low estimate of the speed at which a replay fills the map."""
MIN_REST_BYTES: Final = 64 * 1024
"""A snapshot may be larger than its estimate."""
TURN_BYTES: Final = 768 << 10
"""After loading this many bytes, the receiver measures the memory and lets other tasks run."""

DIGEST_SECONDS: Final = 6.0
"""Time for the first digest after the snapshot. It is enough for a failover. A replay is the last resort."""
DIGEST_SECONDS_PER_KEY: Final = 5e-6
"""A large map is worth a longer wait: about the time of its replay."""


def is_too_slow(*, size_bytes: int, received_bytes: int, waited_seconds: float) -> bool:
    """Return whether a replay would end earlier than the rest of a snapshot that continues at its mean speed."""
    if waited_seconds <= GRACE_SECONDS:
        return False
    rest_seconds = max(size_bytes - received_bytes, MIN_REST_BYTES) * waited_seconds / max(1, received_bytes)
    return rest_seconds > max(size_bytes, received_bytes) / REPLAY_BYTES_PER_SECOND


@dataclass(eq=False, repr=False)
class Receiver:
    """One attempt, from a donor's offer on. After an error, the caller must drop the map.

    Attributes:
        offer: the donor's snapshot.
        is_from_log: True for a snapshot in the log. A replay would wait for the same log, so it is never too slow.
        received_bytes: size of the pieces so far.
    """

    link: DonorLink
    offer: SnapshotOffer
    loader: SnapshotLoader
    state: AppliedState
    window: IdempotencyWindow
    progress: StartProgress
    is_from_log: bool = False
    received_bytes: int = 0
    _digest_timeout: asyncio.Timeout | None = None
    _waited_seconds: float = 0.0

    @asynccontextmanager
    async def receive(self, tail: AsyncIterator[Batch]) -> AsyncIterator[AsyncIterator[Batch]]:
        """Load the snapshot. Then yield the batches of `tail`, which the block applies until `is_verified`.

        The reader of `tail` connects while the snapshot arrives. Its own limits bound the records that it reads ahead.

        Raises:
            StartFailed: the snapshot is unusable, or the log has no digest for it in time.
        """
        first = asyncio.ensure_future(anext(tail, None))
        try:
            await self._load()
            self.progress.enter(Phase.VERIFYING, donor=self.link.name)
            seconds = DIGEST_SECONDS + len(self.state.store) * DIGEST_SECONDS_PER_KEY
            seconds += LOG_SECONDS if self.is_from_log else 0
            try:
                async with asyncio.timeout(seconds) as self._digest_timeout, aclosing(_chain(first, tail)) as batches:
                    yield batches
            except TimeoutError:
                raise StartFailed(Failure.NO_DIGEST, "the log has no digest after its snapshot") from None
        finally:
            first.cancel()
            await asyncio.gather(first, return_exceptions=True)

    async def _load(self) -> None:
        turn_end_bytes = 0
        try:
            with self.state.meter.no_garbage_collection():
                while (piece := await self._next_piece()) is not None:
                    self.loader.add(piece)
                    self.received_bytes += len(piece)
                    self.progress.ratio = self.loader.progress
                    self._check_speed()
                    if self.received_bytes >= turn_end_bytes or self.loader.is_complete:
                        turn_end_bytes = self.received_bytes + TURN_BYTES
                        self._check_memory()
                        idle.note_activity()
                        await asyncio.sleep(0)  # probes and metrics are answered meanwhile
                self.loader.finish()
        except BadSnapshot as error:
            raise StartFailed(Failure.DAMAGED, f"its snapshot is damaged: {error}") from error
        finally:
            self.link.close()
        if self.state.position != self.offer.position:
            raise StartFailed(Failure.DAMAGED, "its snapshot has another position than it has announced")

    async def _next_piece(self) -> memoryview | None:
        asked_at, seconds = clock.monotonic(), LOG_SECONDS if self.is_from_log else PIECE_SECONDS
        try:
            async with asyncio.timeout(seconds):
                piece = await self.link.next_piece()
        except TimeoutError:
            raise StartFailed(Failure.SLOW, f"it has sent nothing for {seconds:g} s") from None
        if not self.is_from_log:
            self._waited_seconds += clock.monotonic() - asked_at
        return piece

    def _check_memory(self) -> None:
        if self.state.meter.measure(self.state.budget) >= Shortage.CRITICAL:
            raise StartFailed(Failure.MEMORY, "its snapshot does not fit the memory limit")

    def _check_speed(self) -> None:
        if not self.loader.is_complete and is_too_slow(
            size_bytes=self.offer.size_bytes, received_bytes=self.received_bytes, waited_seconds=self._waited_seconds
        ):
            raise StartFailed(Failure.SLOW, "its snapshot arrives more slowly than a replay would take")

    def is_verified(self) -> bool:
        """Return whether a digest in the log has matched the state. Raises `StartFailed` if one has not.

        Among compacted records, the state may lack a record whose successor is still to come. There, a later digest
        decides.
        """
        check, compacted_below = self.state.digest_check, 0
        if self.is_from_log:
            require_same_history(self.state.store.own_records, self.offer.position)
            compacted_below = self.state.completeness.gapless_from
        if compacted_below > self.offer.position:
            self.window.check = RequestCheck.PASSED  # compaction has removed headers, so no sum of requests can match
        mismatched_at = -1 if check.mismatched_at is None else check.mismatched_at
        if mismatched_at >= compacted_below or self.window.check is RequestCheck.DIFFERS:
            raise StartFailed(Failure.DIFFERS, "its snapshot differs from the digest in the log")
        if check.matched_at is None or check.matched_at < mismatched_at or self.window.check is RequestCheck.PENDING:
            if self.is_from_log and self.state.completeness.is_visible:  # a further digest needs a leader
                raise StartFailed(Failure.NO_DIGEST, "no digest up to the log's end confirms it")
            return False
        if self._digest_timeout is not None and not self._digest_timeout.expired():
            self._digest_timeout.reschedule(None)  # the rest of the tail may take as long as a replay
        return True


async def _chain(first: "asyncio.Future[Batch | None]", rest: AsyncIterator[Batch]) -> AsyncGenerator[Batch, None]:
    batch = await first
    while batch is not None:
        yield batch
        batch = await anext(rest, None)
