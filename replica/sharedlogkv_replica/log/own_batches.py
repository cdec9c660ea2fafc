"""Tells the reader that the next records are batches of this replica, so that it need not read them at once.

A leader applies its batches to its map when they are acknowledged. Its reader delivers them a second time, and only
confirms that nothing else is in the log. A fetch for each batch would double the broker's work for a small write.

The leader announces each batch before it is sent. The reader may rest while it has read nothing beyond the announced
batches. The announcement is withdrawn, and the reader wakes, as soon as the log may have another record:

| sign | noticed by |
|---|---|
| a batch is acknowledged at an unexpected offset, or it fails | the committer |
| the term ends | the committer |
| a batch without a claim is appended, such as a barrier | `SharedLog.append` |
| the log's end is beyond the announced batches | `SharedLog.end` |

No rule of the replica depends on these signs. Without one, a rest ends once no batch was announced in a period of
`REST_SECONDS`. While batches follow each other, their offsets show that the log has no other record.
"""

import asyncio
from typing import Final

from sharedlogkv_replica.core.records import START, Position

REST_SECONDS: Final = 0.05
REST_PERIODS: Final = 5
"""Most periods of `REST_SECONDS` in one rest. It must end, because only the reader tells the map the log's time."""

UNREAD_LIMIT_RECORDS: Final = 1_000
"""The reader does not rest while it has at least this many records to read. After a foreign record, writes wait until
it has read them."""


class OwnBatches:
    """The batches that this replica has announced as the leader.

    Attributes:
        end: position after the last announced batch; `START` if there is no announcement.
    """

    def __init__(self) -> None:
        self.end = START
        self._rest_position: int | None = None  # of the reader, while it rests
        self._wake = asyncio.Event()

    def announce(self, end: Position) -> None:
        """Announce the expected end of the next batch. The map must have applied all earlier records."""
        self.end = end
        position = self._rest_position
        if position is not None and end - position >= UNREAD_LIMIT_RECORDS:
            self._wake.set()

    def withdraw(self) -> None:
        """Have the reader read every record at once, until the next announcement."""
        if self.end != START:
            self.end = START
            self._wake.set()

    async def rest(self, position: Position) -> None:
        """Hold the reader at `position` for a while, if it has nothing else to read than own batches."""
        if self.end == START or not 0 <= self.end - position < UNREAD_LIMIT_RECORDS:
            return
        self._wake.clear()
        self._rest_position = position
        loop = asyncio.get_running_loop()
        timer: asyncio.Handle

        def end_period(number: int, former_end: Position) -> None:
            nonlocal timer
            if self.end == former_end or number == REST_PERIODS:
                self._wake.set()
            else:
                timer = loop.call_later(REST_SECONDS, end_period, number + 1, self.end)

        timer = loop.call_later(REST_SECONDS, end_period, 1, self.end)
        try:
            await self._wake.wait()
        finally:
            timer.cancel()
            self._rest_position = None
