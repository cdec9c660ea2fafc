"""Delays the refusals of a tenant that keeps sending writes above its quota, its share or its `writeBytesPerSecond`.

A refusal costs about as much as a write, and a client that gets it at once sends the next write at once. So such a
client alone could fill the processor. Writes that succeed are not delayed.
"""

import asyncio
import functools
from typing import Final, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import CompletionQueue, Promise
from sharedlogkv_replica.core.tenants.rate_limiter import LeakyBucket, RateLimiter
from sharedlogkv_replica.core.writes.transactions import WriteResult
from sharedlogkv_replica.errors import AccessDenied, ShareUsedUp, StoreFull
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.commit.write_room import WriteRoom

PROMPT_REFUSALS_PER_SECOND: Final = 100
DELAY_SECONDS: Final = 0.5
"""Further refusals wait this long, or for half of the time until their deadline."""

_WATCHED_SECONDS: Final = 2.0


@final
class _Refusals(LeakyBucket):
    """The prompt refusals of one tenant, and the monotonic time of its last refusal."""

    def __init__(self) -> None:
        super().__init__()
        self.refused_at = 0.0

    def is_idle(self, now: float) -> bool:
        return now - self.refused_at > _WATCHED_SECONDS


@final
class RefusalBrake:
    """Watches the writes of the tenants that were refused lately. Delayed refusals keep their writes in `room`."""

    def __init__(self, room: WriteRoom) -> None:
        self._room = room
        self._completions = CompletionQueue()
        self._refusals = RateLimiter(_Refusals)

    def note_refusal(self, tenant: str) -> None:
        """Note that a write of `tenant` was refused."""
        if tenant:
            now = clock.monotonic()
            self._refusals.find_bucket(tenant, PROMPT_REFUSALS_PER_SECOND, now).refused_at = now

    def apply(self, attempt: PendingWrite, deadline: float) -> PendingWrite:
        """Return the promise for the client in place of `attempt`. `deadline` is the call's."""
        refusals = self._refusals.buckets.get(attempt.tenant)
        if refusals is None or refusals.is_idle(clock.monotonic()):
            return attempt
        write = PendingWrite(attempt.transaction, min(deadline, attempt.deadline), self._completions)
        attempt.add_done_callback(functools.partial(self._finish, write, refusals))
        return write

    def _finish(self, write: PendingWrite, prompt: LeakyBucket, attempt: Promise[WriteResult]) -> None:
        now, is_refused = clock.monotonic(), isinstance(attempt.exception(), (AccessDenied, ShareUsedUp, StoreFull))
        if is_refused and not prompt.take(now) and self._room.fits(write):
            self._room.add(write)
            delay_seconds = min(DELAY_SECONDS, (write.deadline - now) / 2)
            asyncio.get_running_loop().call_later(delay_seconds, self._release, write, attempt)
        else:
            write.end_like(attempt)

    def _release(self, write: PendingWrite, attempt: Promise[WriteResult]) -> None:
        self._room.remove(write)
        write.end_like(attempt)
