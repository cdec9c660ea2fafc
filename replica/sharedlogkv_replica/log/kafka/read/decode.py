"""Decodes the verified batches of a fetch, a few records at a time. Only one batch is decompressed at once."""

from collections.abc import Iterator
from typing import Any, Final, final

from aiokafka.record.default_records import DefaultRecordBatch

from sharedlogkv_replica.core.records import Batch, LogRecord, Offset, OriginList, Position
from sharedlogkv_replica.log.base import REV_HEADER, TIME_HEADER, USER_HEADER
from sharedlogkv_replica.log.kafka.read.split import Split
from sharedlogkv_replica.log.kafka.read.unpack import CODEC_MASK, MALFORMED, PADDING_BYTES, allocate, pad, unpack

BATCH_BYTES: Final = 1 << 20
"""A result of `take` ends with the record that reaches this size."""

SMALL_BATCH_BYTES: Final = 1 << 20
"""`take` decompresses batches up to this size."""

_UNPACK_COST_RECORDS: Final = 10  # Opening a compressed batch takes as long as decoding this many records.
_TIME_DIGITS: Final = 15


@final
class Decoder:
    """The records of one fetch.

    A batch may be malformed although its checksum is right. Another fetch would bring the same bytes, so the rest of
    such a batch is skipped at once.

    Attributes:
        is_done: True once `take` has returned all records.
        needs_unpacking: True if `unpack_large` must be called before the next `take`.
        is_first_record_stamped: True if the broker has set the time of the first record; None before this record.
        damage: the reason, if the last result of `take` ends with damage.
        damage_start: the first skipped offset in this case.
    """

    def __init__(self, split: Split) -> None:
        self.is_done = False
        self.needs_unpacking = False
        self.is_first_record_stamped: bool | None = None
        self.damage = ""
        self.damage_start = 0
        self._split: Final = split
        self._buffer: memoryview | None = None  # for small compressed batches
        self._position = split.start
        self._wanted_from = split.start  # A batch may begin with earlier records.
        self._masks_names = False  # for the current batch; see `unpack`
        self._index = 0  # in the bounds, of the next batch
        self._records: Iterator[Any] | None = None  # the rest of the current batch
        self._batch_start = 0
        self._batch_end = 0
        self._failure = ""  # of the current batch
        self._timestamp_ms = 0
        self._left_records = 0
        self._left_bytes = 0

    def take(self, most_records: int) -> Batch:
        """Return the next records. There may be none although more follow.

        If the last call has ended inside a batch, this call stops at the end of that batch. A follower holds records
        back until a result ends with a batch, and then applies them in one step.
        """
        records: list[LogRecord] = []
        collected = OriginList()
        self._left_records, self._left_bytes, self._timestamp_ms = most_records, BATCH_BYTES, 0
        opened_batches, is_rest = 0, self._records is not None
        while self._left_records > 0 and self._left_bytes > 0 and not (self._failure or self.needs_unpacking):
            if self._records is not None:
                try:
                    self._read(self._records, records, collected)
                except UnicodeDecodeError as error:
                    self._reopen_with_masked_names(error)
                except MALFORMED as error:
                    self._fail(error)
            elif self._index == len(self._split.bounds):
                self._position, self.is_done = self._split.end, True
                break
            elif opened_batches == most_records or (is_rest and records):
                break
            else:
                opened_batches += 1
                self._open_next()
        is_damaged = self._failure != "" and self._position < self._batch_end
        if is_damaged:
            self.damage, self.damage_start = self._failure, max(self._position, self._batch_start)
            self._position = self._batch_end
        self._failure = ""
        return Batch(records, Position(self._position), self._timestamp_ms, collected.origins, is_damaged)

    def unpack_large(self) -> None:
        """Open the current batch. This may take long, so call it in a thread."""
        self.needs_unpacking = False
        try:
            self._records = unpack(self._slice_batch(), masks_names=self._masks_names)
        except MALFORMED as error:
            self._fail(error)

    def _reopen_with_masked_names(self, error: BaseException) -> None:
        """Have the current batch opened again, because aiokafka can't pass a header name that is not UTF-8."""
        if self._masks_names:
            self._fail(error)
        else:
            self._records, self._wanted_from = None, self._position
            self._masks_names = self.needs_unpacking = True

    def _slice_batch(self) -> memoryview:
        data, bounds = self._split.data, self._split.bounds
        at, after = bounds[self._index - 2], bounds[self._index - 1]
        return data[at:after] if after + PADDING_BYTES <= len(data) else pad(data[at:after])

    def _open_next(self) -> None:
        offset, _, _, version, _, flags, last_delta = self._split.read_header(self._split.bounds[self._index])
        self._index += 2
        self._masks_names = False
        is_old = version < 2  # Its header has the last offset.
        self._batch_start = self._position if is_old else offset
        self._batch_end = offset + 1 + (0 if is_old else last_delta)
        if not is_old and not flags & CODEC_MASK:
            self._records = iter(DefaultRecordBatch(self._slice_batch()))  # as `unpack`, which is not compiled
            return
        self._left_records -= _UNPACK_COST_RECORDS
        if self._buffer is None:
            self._buffer = allocate(SMALL_BATCH_BYTES)
        try:
            self._records = unpack(self._slice_batch(), self._buffer)
        except MALFORMED:  # It may only be too large for the buffer.
            self.needs_unpacking = True

    def _read(self, source: Iterator[Any], records: list[LogRecord], collected: OriginList) -> None:
        """Add records of the current batch, until it ends or the result is full."""
        start, end, left_bytes = self._wanted_from, self._batch_end, self._left_bytes
        count, most, has_batch_time = 0, self._left_records, False
        while count < most and left_bytes > 0:
            record = next(source, None)  # aiokafka allows no second `iter`, so `for` can't continue a batch.
            if record is None:
                self._records = None
                break
            count += 1
            offset: int = record.offset
            key: bytes | None = record.key
            value: bytes | None = record.value
            left_bytes -= (0 if key is None else len(key)) + (0 if value is None else len(value))
            if not self._position <= offset < end:
                if offset < start == self._position:
                    continue
                raise ValueError("its offsets are out of order")
            if not has_batch_time:  # A broker gives one time to all records of a batch.
                self._timestamp_ms, has_batch_time = record.timestamp or 0, record.timestamp_type == 1
                if self.is_first_record_stamped is None:
                    self.is_first_record_stamped = has_batch_time
            rev: bytes | None = None
            user, time_ms, has_rev = b"", 0, False
            headers: list[tuple[str, bytes | None]] = record.headers
            for name, text in headers:
                if name == REV_HEADER and not has_rev:
                    rev, has_rev = text, True
                if text is None:
                    continue
                left_bytes -= len(text)
                if name == USER_HEADER:
                    user = text
                elif name == TIME_HEADER and len(text) <= _TIME_DIGITS and text.isdigit():
                    time_ms = int(text)
            collected.add(user, time_ms, self._timestamp_ms)
            records.append((Offset(offset), key, value, rev))
            self._position = offset + 1
        self._left_records, self._left_bytes = most - count, left_bytes

    def _fail(self, error: BaseException) -> None:
        self._records, self._failure = None, f"a batch is malformed or too large: {error}"
