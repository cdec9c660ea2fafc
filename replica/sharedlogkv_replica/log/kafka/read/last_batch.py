"""Recognizes the last batch that a reader has read.

Leader epochs are not enough (KIP-320). A Kafka that starts from an old disk uses its epochs and offsets a second time.
"""

import struct
from typing import Final, NamedTuple

from sharedlogkv.kafka.cluster.metadata import NO_EPOCH
from sharedlogkv_replica.log.kafka.read.unpack import FORMAT_AT

_HEADER: Final = struct.Struct(">12xi7xi8xq14si")  # the fields of `LastBatch` after `end`, in format 2 (KIP-98)


class LastBatch(NamedTuple):
    """The position `end` up to which the log was read, and the header of the batch before it, as far as it is known."""

    end: int
    epoch: int = NO_EPOCH
    last_offset_delta: int = 0
    max_timestamp_ms: int = 0
    producer: bytes = b""  # id, epoch and sequence
    records: int = 0

    def is_overwritten_by(self, found: "LastBatch") -> bool:
        """Return whether `found` is another batch. Compaction only removes records, which may change the timestamp.

        A service without leader epochs may form new batches for each fetch, so its headers prove nothing.
        """
        if not self.producer or NO_EPOCH in (self.epoch, found.epoch):
            return False
        if (found.last_offset_delta, found.producer) != (self.last_offset_delta, self.producer):
            return True
        return found.records >= self.records and found.max_timestamp_ms != self.max_timestamp_ms


def parse_last_batch(data: memoryview, at: int, *, end: int) -> LastBatch:
    """Return the verified batch at this index."""
    return LastBatch(end, *_HEADER.unpack_from(data, at)) if data[at + FORMAT_AT] == 2 else LastBatch(end)
