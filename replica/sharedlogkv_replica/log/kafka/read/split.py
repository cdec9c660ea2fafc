"""Splits the data of a fetch into record batches, verifies them, and finds the position of the next fetch.

It leaves out markers, aborted transactions (KIP-98) and a cut last batch, and stops at damage. The checksum does not
cover a batch's offset, and compaction leaves gaps between batches. So an offset needs other evidence:

| the batch | its offset counts |
|---|---|
| begins where the previous one ends | at once |
| follows a gap | if it ends before the next batch. Without a next batch, it is left to the next fetch. |
| is the first, and does not begin at the position | if it is fetched for the second time (`fetcher.py`) |
"""

import struct
import zlib
from typing import Any, Final, TypeAlias, final

import google_crc32c
from aiokafka.record.util import calc_crc32c

from sharedlogkv_replica.log.base import BATCH_OVERHEAD_BYTES
from sharedlogkv_replica.log.kafka.read.unpack import FORMAT_AT, MALFORMED, PREFIX_BYTES, pad, unpack

STEP_BATCHES: Final = 2000
STEP_BYTES: Final = 2 << 20
"""The work of one step. It takes about 2 ms."""

Header: TypeAlias = tuple[int, int, int, int, int, int, int]
"""Offset, length, leader epoch, format, checksum, flags, and the delta of the last offset, as format 2 has them."""

_unpack_header: Final = struct.Struct(">qiibIhi").unpack_from
_HEADER_BYTES: Final = 27
# Unlike aiokafka, google-crc32c uses the processor's instruction. But without a wheel it is slow, pure Python.
_compute_checksum: Final[Any] = google_crc32c.value if google_crc32c.implementation == "c" else calc_crc32c
_CHECKED_FROM: Final = 21
_PRODUCER_AT: Final = 43
_SMALLEST_OLD_BYTES: Final = 26
_TRANSACTIONAL: Final = 0x10
_CONTROL: Final = 0x20
_ABORT_TYPE: Final = b"\0\0"


@final
class Split:
    """The batches of one fetch. The attributes are valid once `step` has returned False.

    Args:
        data: the broker's data.
        start: the position that was fetched.
        log_end: the broker's high watermark.
        aborted: the producer id and the first offset of each aborted transaction.

    Attributes:
        data: as given.
        start: as given.
        bounds: for each batch with records to read, the index in `data` of its first byte and that after its last.
        end: the position after the last verified batch.
        last_at: the index of this batch in `data`; -1 if there is none.
        first_offset: the unverified offset of the first batch.
        next_offset: the unverified offset of the batch after `end`; -1 if the data does not reach it.
        damage: why the first batch can't be used; empty if it can. Later damage comes first in the next fetch.
        later_damage: why the split has stopped after some batches; empty if there was no damage.
        damage_end: the position after the damage. It is `start + 1`, unless the next batch confirms a later one.
        is_cut: True if the data ends within a batch.
    """

    def __init__(self, data: memoryview, start: int, log_end: int, aborted: tuple[tuple[int, int], ...]) -> None:
        self.data: Final = data
        self.start: Final = start
        self.bounds: Final[list[int]] = []
        self.end = start
        self.last_at = -1
        self.damage = ""
        self.later_damage = ""
        self.damage_end = start + 1
        self.is_cut = False
        self._size_bytes: Final = len(data)
        self._log_end: Final = log_end
        self._later_aborts: Final = sorted([(first, producer) for producer, first in aborted], reverse=True)
        self._aborting: Final[set[int]] = set()  # producer ids
        self._at = 0
        self._gap_at = -1  # the index of the last batch, if it follows a gap
        self._before_gap = (0, start, -1)  # the number of bounds, `end` and `last_at`
        self.first_offset: Final = self._read_offset(0)
        self.next_offset = -1

    def step(self) -> bool:
        """Verify some batches. Return True if there are more."""
        until = self._at + STEP_BYTES
        for _ in range(STEP_BATCHES):
            if not self._take_batch():
                self._finish()
                return False
            if self._at >= until:
                break
        return True

    def read_header(self, at: int) -> Header:
        """Return the header at this index of `data`. Bytes beyond the end count as 0."""
        if at + _HEADER_BYTES <= self._size_bytes:
            return _unpack_header(self.data, at)
        return _unpack_header(bytes(self.data[at:]) + bytes(_HEADER_BYTES))

    def _take_batch(self) -> bool:
        data, at = self.data, self._at
        offset, length, epoch, version, checksum, flags, last_delta = self.read_header(at)
        after = at + PREFIX_BYTES + length
        if at + PREFIX_BYTES > self._size_bytes or after > self._size_bytes:
            self.is_cut = at < self._size_bytes
            return False
        if version == 2 and after - at >= BATCH_OVERHEAD_BYTES:
            is_whole = last_delta >= 0 and checksum == _compute_checksum(data[at + _CHECKED_FROM : after])
        elif 0 <= version < 2 and after - at >= _SMALLEST_OLD_BYTES:  # Its checksum stands in the epoch's place.
            is_whole = epoch & 0xFFFFFFFF == zlib.crc32(data[at + FORMAT_AT : after])
            flags, last_delta = 0, 0
        else:
            self.damage = "a batch has an unknown format"
            return False
        end = offset + last_delta + 1
        if not is_whole:
            self.damage = "a batch has a wrong checksum"
            if end == (self._log_end if after == self._size_bytes else self._read_offset(after)):
                self.damage_end = max(self.damage_end, min(end, self._log_end))
            return False
        if not self._check_offsets(offset, end):
            return False
        is_hidden = flags & (_TRANSACTIONAL | _CONTROL) != 0 and self._is_hidden(after, flags, end)
        if end > self.end:
            self.end, self.last_at = end, at
            if not is_hidden:
                self.bounds.append(at)
                self.bounds.append(after)
        self._at = after
        return True

    def _check_offsets(self, offset: int, end: int) -> bool:
        overlaps = offset < self.end and self.end > self.start
        if overlaps or (offset > self.end and 0 <= self._log_end < end):
            self.damage = "a batch has a wrong offset"
            if overlaps and self._gap_at >= 0:
                self._return_to_gap()
            return False
        self._gap_at = -1
        if offset > self.end:
            self._gap_at, self._before_gap = self._at, (len(self.bounds), self.end, self.last_at)
        return True

    def _is_hidden(self, after: int, flags: int, end: int) -> bool:
        """Return whether the current batch is a marker, or belongs to an aborted transaction."""
        while self._later_aborts and self._later_aborts[-1][0] < end:
            self._aborting.add(self._later_aborts.pop()[1])
        producer_at = self._at + _PRODUCER_AT
        producer = int.from_bytes(self.data[producer_at : producer_at + 8], "big", signed=True)
        if not flags & _CONTROL:
            return producer in self._aborting
        if producer in self._aborting and _is_abort_marker(self.data[self._at : after]):
            self._aborting.remove(producer)
        return True

    def _finish(self) -> None:
        if self._gap_at >= 0 and self._before_gap[1] > self.start:
            self._return_to_gap()
        self.next_offset = self._read_offset(self._at)
        if self.end > self.start:
            self.damage, self.later_damage = "", self.damage
        elif self.is_cut:
            self.damage = "a batch is longer than the broker's answer"

    def _return_to_gap(self) -> None:
        count, self.end, self.last_at = self._before_gap
        del self.bounds[count:]
        self._at, self._gap_at = self._gap_at, -1

    def _read_offset(self, at: int) -> int:
        return int.from_bytes(self.data[at : at + 8], "big") if at + 8 <= self._size_bytes else -1


def _is_abort_marker(batch: memoryview) -> bool:
    try:
        record = next(unpack(pad(batch)), None)
    except MALFORMED:
        return False
    return record is not None and (record.key or b"")[2:4] == _ABORT_TYPE  # after the key's version
