"""Makes a leader's reader fetch its own batches in a few large parts (`log/own_batches.py`).

librdkafka fetches on a thread of its own, and stops only while its queue is full. So a leader's reader uses a *paced*
consumer, whose queue is full with one record. It fetches nothing while the reader rests, and again within
`QUEUE_BACKOFF_MS` when the reader wakes. Two other ways do not fit. A fetch that waits for `fetch.min.bytes` can't be
cut short. And `Consumer.pause` and `resume` may block with the GIL held (see `reader.py`).

A paced consumer fetches nothing ahead, so it would slow down a replay or a follower. A change needs a new consumer. So
the reader changes only after `CHANGE_AFTER_READS` reads of the other kind in a row. A leader's reader that is far
behind its own batches counts as a follower.
"""

from typing import Final

from sharedlogkv_replica.core.records import START, Position
from sharedlogkv_replica.log.own_batches import UNREAD_LIMIT_RECORDS, OwnBatches

CHANGE_AFTER_READS: Final = 100

QUEUE_BACKOFF_MS: Final = 2
PACED_PROPERTIES: Final = {"queued.min.messages": 1, "fetch.queue.backoff.ms": QUEUE_BACKOFF_MS}

PACED_FETCH_BYTES: Final = 256 << 10
"""Smallest size of the fetches with which a paced consumer begins. It holds the small writes of one rest. Own batches
are not compressed, unless the topic sets `compression.type`."""


class FetchPacer:
    """Decides when one reader rests, and which consumer it uses. Only the reader's thread calls it.

    Attributes:
        is_paced: True if the reader should use a paced consumer.
    """

    def __init__(self, own_batches: OwnBatches) -> None:
        self.is_paced = False
        self._own_batches = own_batches
        self._other_reads = 0  # in a row, of the kind that the consumer is not made for
        self._target = START  # end of the own batches after the last rest

    def note_read(self, position: Position) -> None:
        """Note that records up to `position` were read. Rest once the batches announced in the last rest are read."""
        is_own = 0 <= self._own_batches.end - position < UNREAD_LIMIT_RECORDS
        fits_consumer = is_own == self.is_paced
        self._other_reads = 0 if fits_consumer else self._other_reads + 1
        if self._other_reads >= CHANGE_AFTER_READS:
            self.is_paced, self._other_reads = is_own, 0
        elif self.is_paced and is_own and position >= self._target:
            self._own_batches.rest(position)
            self._target = self._own_batches.end
