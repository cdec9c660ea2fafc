"""Moves through a partition fetch by fetch. Decides when to fetch, and when to give up a damaged batch."""

import asyncio
import math
from collections.abc import Callable
from typing import Final, NamedTuple

from sharedlogkv_replica.core.records import START, Position
from sharedlogkv_replica.errors import LogTruncated
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.kafka.read.fetch_codec import Fetch, Fetched
from sharedlogkv_replica.log.kafka.read.fetch_requests import ANSWER_LIMIT_BYTES
from sharedlogkv_replica.log.kafka.read.fetch_size import NEAR_FETCH_BYTES, choose_size
from sharedlogkv_replica.log.kafka.read.fetch_source import FetchSource, RecordsDeleted
from sharedlogkv_replica.log.kafka.read.last_batch import parse_last_batch
from sharedlogkv_replica.log.kafka.read.split import Split
from sharedlogkv_replica.log.own_batches import OwnBatches
from sharedlogkv_replica.log.standby_pace import StandbyPace

FETCH_WAIT_SECONDS: Final = 0.5
"""Time after which a broker answers a fetch without records. It delays no record."""

EMPTY_FETCH_SECONDS: Final = 0.02
"""The shortest time for a fetch without records, in case a broker does not wait."""

LONGEST_PAUSE_SECONDS: Final = 60.0
"""No checksum covers the pause that a quota demands. If a longer one is real, the broker demands the rest again."""

DAMAGE_RETRY_SECONDS: Final = 5.0
"""Time for which a damaged batch is read again before it is skipped. Each attempt uses a new connection. This helps if
the batch was damaged on its way. If it is damaged on the broker's disk, another broker may lead by then."""
DAMAGE_ATTEMPTS: Final = 3
"""The fewest attempts, however long they take."""
DAMAGE_PAUSE_SECONDS: Final = 0.2

GAP_SECONDS: Final = 5.0
"""Time after which empty answers before the log's end are reported. They are never skipped: compaction may have removed
the last batch, but tiered storage gives the same answers while it is slow."""


class Skip(NamedTuple):
    """The offsets from `start` to below `end` are left out."""

    start: int
    end: int
    reason: str


class Fetcher:
    """The fetches of one reader. `is_awaited` returns True while the reader has no records left."""

    def __init__(
        self,
        source: FetchSource,
        start: Position,
        *,
        counters: LogCounters,
        own_batches: OwnBatches,
        standby_pace: StandbyPace,
        is_awaited: Callable[[], bool],
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._source = source
        self._position: int = start
        self._counters = counters
        self._own_batches = own_batches
        self._standby_pace = standby_pace
        self._is_awaited = is_awaited
        self._size_bytes = NEAR_FETCH_BYTES
        self._paused_until = -math.inf
        self._is_at_end = False
        self._next_offset = -1  # of the next batch, as the last fetch has shown it
        self._is_after_skip = False
        self._gap_since = math.inf

    @property
    def problem(self) -> str:
        """See `SharedLog.read_problem`."""
        if self._loop.time() < self._gap_since + GAP_SECONDS:
            return ""
        return (
            f"the broker sends no record from offset {self._position} on, although the log ends later; either its "
            "storage is slow, or compaction has removed the last records, which any new record in the topic cures"
        )

    @property
    def is_at_end(self) -> bool:
        """True if the last fetch has brought all records that the broker had."""
        return self._is_at_end

    async def advance(self) -> Split | Skip:
        """Return the next part of the log. Raises the errors of `SharedLog.read`."""
        if self._is_at_end and self._own_batches.end != START:
            await self._own_batches.rest(Position(self._position))
        elif self._is_at_end and self._standby_pace.note_fetched(self._loop.time()):
            await self._standby_pace.rest()
        start, attempts, damaged_since = self._position, 0, math.inf
        while True:
            split = await self._fetch_confirmed()
            if not split.damage:
                if split.end > split.start:
                    self._source.note_batch(parse_last_batch(split.data, split.last_at, end=split.end))
                if split.end > start:
                    self._position, self._next_offset, self._is_after_skip = split.end, split.next_offset, False
                    return split
                self._is_after_skip = False
                self._paused_until = max(self._paused_until, self._source.asked_at + EMPTY_FETCH_SECONDS)
                continue
            attempts, damaged_since = attempts + 1, min(damaged_since, self._loop.time())
            is_lasting = attempts >= DAMAGE_ATTEMPTS and self._loop.time() >= damaged_since + DAMAGE_RETRY_SECONDS
            if is_lasting or self._is_after_skip:  # Damage on a disk usually affects the next offsets too.
                self._position, self._is_after_skip = split.damage_end, True
                return Skip(split.start, split.damage_end, split.damage)
            self._counters.read_errors += 1
            self._source.reconnect()
            await asyncio.sleep(DAMAGE_PAUSE_SECONDS)

    async def _fetch_confirmed(self) -> Split:
        """Fetch again if the first batch has an unexpected offset, which no checksum covers."""
        split = await self._fetch_split()
        if split.end > split.start and split.first_offset not in (split.start, self._next_offset):
            self._next_offset = split.first_offset
            split = await self._fetch_split()
        return split

    async def _fetch_split(self) -> Split:
        size_bytes = self._size_bytes
        while True:
            fetched = await self._fetch(size_bytes)
            split = Split(fetched.data, self._position, fetched.end, fetched.aborted)
            while split.step():  # noqa: ASYNC110 # other work runs between the steps
                await asyncio.sleep(0)
            self._counters.read_errors += bool(split.later_damage)
            self._is_at_end = split.end >= fetched.stable_end
            if not (split.damage and split.is_cut and len(fetched.data) == size_bytes < ANSWER_LIMIT_BYTES // 2):
                return split
            size_bytes *= 2  # This broker cuts even the first batch, against KIP-74.

    async def _fetch(self, size_bytes: int) -> Fetched:
        if (pause_seconds := self._paused_until - self._loop.time()) > 0:
            await asyncio.sleep(pause_seconds)
        position = self._position
        fetched = None
        while fetched is None:
            wait_seconds = FETCH_WAIT_SECONDS if self._position == position else 0.0
            try:
                fetched = await self._source.fetch(Fetch(self._position, size_bytes, wait_seconds))
            except RecordsDeleted as error:
                if position != START:
                    # Raise the base class, because the follower looks errors up by their exact class, and copies them.
                    raise LogTruncated(str(error)) from error
                self._position = error.beginning
        began, now, is_throttled = self._source.asked_at, self._loop.time(), fetched.pause_seconds > 0
        is_gap = not fetched.data and not is_throttled and self._position < fetched.stable_end
        self._gap_since = min(self._gap_since, now) if is_gap else math.inf
        if is_throttled:
            self._counters.quota_throttled_reads += 1
            self._paused_until = now + min(fetched.pause_seconds, LONGEST_PAUSE_SECONDS)
        self._size_bytes = choose_size(
            self._size_bytes,
            received_bytes=len(fetched.data),
            seconds=now - began,
            download_seconds=fetched.download_seconds,
            is_awaited=self._is_awaited(),
            is_throttled=is_throttled,
        )
        return fetched
