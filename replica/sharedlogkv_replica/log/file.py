"""A shared log in a file: several processes on one host can share it without Kafka.

It is for development, tests and a first try. The file is append-only and never compacted, so it grows with every write.
It is a text file with one line for the log and one line for each batch:

    SLKVLOG3 <id of the log> <epoch of the newest claim>
    <CRC-32 of the JSON> {"first": 0, "end": 2, "timestamp_ms": 1789000000000, "records": [["a2V5", "dg==", null], ...]}

`first` is the offset of the first record, and `end` the position after the batch. Each record has a key, a value and a
header `slkv-rev`, in base64. If a record has a header `slkv-user` or `slkv-time`, the batch has a list `origins` with
both for each record. Releases without these headers ignore the list.

- **Append.** A process takes the file's lock (`flock`), reads the batches that it does not know yet, and writes its
  own. It responds when the disk has confirmed the batch. If a process dies, the kernel releases its lock.
- **Read.** Readers look for new lines every few milliseconds, and need no lock. A reader may see a batch before the
  disk has confirmed it. So a power failure can remove a batch that a reader has seen, but none that was acknowledged.
- **Crash.** If a process dies while it writes, the last line has no line break. Readers ignore this line, and the next
  append removes it. A complete line with a wrong checksum is damage, which is never removed.
- **Claim.** The first line has the epoch of the newest claim. The log refuses the batches of all other claims. As with
  Kafka, only the batch of a claim fences, so a writer may withdraw before. If several writers were offered the same
  epoch, the first batch wins.

All work happens in the event loop, except for the wait for the disk. A long file is read in steps of `STEP_BYTES`.
"""

import asyncio
import fcntl
import math
import os
import re
import secrets
import zlib
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from copy import copy
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final
from urllib.parse import unquote

import msgspec

from sharedlogkv.inputs import typed
from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import START, Batch, Entry, LogRecord, Offset, OriginList, Position
from sharedlogkv_replica.errors import ConfigError, Fenced, LogRefused, LogTruncated, LogUnavailable, OutcomeUnknown
from sharedlogkv_replica.log.base import LogDescription, SharedLog, check_batch_size
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.fenced_writer import Appended, FencedWriter

PRODUCER_ID: Final = 1
"""Producer id of all claims. Its epochs do not run out."""

QUERY_TIMEOUT_SECONDS: Final = 5.0
BATCH_RECORDS: Final = 500
"""A reader collects short batches until they have this many records."""

STEP_BYTES: Final = 64 << 10
"""After reading this much of the file, a handle lets other tasks run."""

_BOOKMARKS: Final = 256
"""A handle keeps a cursor for this many of its last steps through the file. A new reader may begin at any of them."""

_HEADER: Final = re.compile(rb"SLKVLOG3 (file-[0-9a-f]{32}) ([0-9]{12})\n")
_HEADER_BYTES: Final = 60
_ANY_FORMAT: Final = re.compile(rb"SLKVLOG[0-9]+")

_TOMBSTONE_SECONDS: Final = 365 * 86_400.0
"""Deletions stay in the file forever. This value only limits how long a replay may take."""

_COMPACTION_LAG_SECONDS: Final = 600.0
"""Records also stay in the file forever. This value only sets how long requests are remembered: as long as with
Kafka."""

_LOCK_PAUSE_SECONDS: Final = 0.001
_FIRST_READ_PAUSE_SECONDS: Final = 0.001
_LAST_READ_PAUSE_SECONDS: Final = 0.01


def parse_path(url: str) -> Path:
    """Return the path in a URL of the form `file:///path` or `file:path`. Source: RFC 8089, without a host.

    Raises:
        ConfigError: the URL has another form.
    """
    path = unquote(url.removeprefix("file:").removeprefix("//"), errors="surrogateescape")
    has_host = url.startswith("file://") and not url.startswith("file:///")
    if has_host or not path or path.endswith("/") or "\0" in path:
        raise ConfigError(f"the log {url!r} is not of the form file:///path or ./path")
    return typed.parse_path(path)


# --- lines of the file -----------------------------------------------------------------------------------------------


class StoredBatch(msgspec.Struct, gc=False, omit_defaults=True):
    """One batch, as its line contains it."""

    first: int
    end: int
    timestamp_ms: int
    records: list[tuple[bytes, bytes | None, bytes | None]]
    origins: list[tuple[bytes, int]] | None = None

    @classmethod
    def of(cls, first: int, entries: Sequence[Entry], timestamp_ms: int) -> "StoredBatch":
        """Return the batch of `entries` at the offset `first`."""
        records = [(entry.key, entry.value, entry.rev) for entry in entries]
        has_origins = any(entry.user or entry.time_ms for entry in entries)
        origins = [(entry.user, entry.time_ms) for entry in entries] if has_origins else None
        return cls(first, first + len(entries), timestamp_ms, records, origins)


_decoder: Final = msgspec.json.Decoder(StoredBatch)


def encode_header(log_id: str, epoch: int) -> bytes:
    """Return the first line of a log. `log_id` has the form `file-<32 hexadecimal digits>`."""
    return f"SLKVLOG3 {log_id} {epoch:012}\n".encode()


def read_header(file: BinaryIO) -> tuple[str, int]:
    """Return the log's id, and the epoch of the newest claim.

    Raises:
        LogRefused: the file is not a log, has another format, or is damaged.
    """
    file.seek(0)
    header = file.read(_HEADER_BYTES)
    if match := _HEADER.fullmatch(header):
        return match[1].decode(), int(match[2])
    version = _ANY_FORMAT.match(header)
    if version is None:
        raise LogRefused(f"{file.name} is not a log of SharedLogKV; choose another file, or a path that does not exist")
    if version[0] == b"SLKVLOG3":
        raise LogRefused(f"{file.name} is damaged in its first line; put a good copy in its place")
    raise LogRefused(
        f"{file.name} is a log of SharedLogKV in the format {version[0].decode()}, and this version reads SLKVLOG3. "
        "Keep the file: it is unchanged. Open it with the version that wrote it. "
        "docs/production.md#promises says which files a release opens"
    )


def encode_batch(batch: StoredBatch) -> bytes:
    """Return the line of a batch."""
    return _add_checksum(msgspec.json.encode(batch))


def _add_checksum(text: bytes) -> bytes:
    return b"%08x %b\n" % (zlib.crc32(text), text)


class BatchCursor:
    """A place in a log file, from which the next batches are read.

    Attributes:
        next_byte: byte at which the next line begins.
        end: position after the last batch that was read.
        is_at_end: True if the last `read` has found no further batch.
    """

    def __init__(self) -> None:
        self.next_byte = _HEADER_BYTES
        self.end = START
        self.is_at_end = False
        self._inode = 0

    def read(self, file: BinaryIO, *, limit_bytes: float = math.inf) -> Iterator[StoredBatch]:
        """Yield the complete batches after the cursor, and move the cursor past each of them.

        Stop after the batch that reaches `limit_bytes`.
        If the file was replaced or is shorter than before, begin at its first batch.

        Raises:
            LogRefused: the file is damaged.
        """
        status = os.fstat(file.fileno())
        if status.st_ino != self._inode or status.st_size < self.next_byte:
            self.next_byte, self.end, self._inode = _HEADER_BYTES, START, status.st_ino
        file.seek(self.next_byte)
        self.is_at_end, last_byte = False, self.next_byte + limit_bytes
        while (line := file.readline()).endswith(b"\n"):
            text = line[9:-1]
            if line != _add_checksum(text):
                raise LogRefused(f"{file.name} is damaged at byte {self.next_byte}; put a good copy in its place")
            batch = _decoder.decode(text)
            self.next_byte += len(line)
            self.end = Position(batch.end)
            yield batch
            if self.next_byte >= last_byte:
                return
        self.is_at_end = True


@contextmanager
def open_file(path: Path, flags: int) -> Iterator[BinaryIO]:
    """Open the file with the flags of `os.open`. Within the block, errors of the operating system are converted.

    Raises:
        LogRefused: there is no such file, or we may not use it.
        LogUnavailable: the disk is full, or does not work.
    """
    try:
        with open(path, "rb", opener=lambda name, _: os.open(name, flags, 0o600)) as file:
            yield file
    except (FileNotFoundError, NotADirectoryError, IsADirectoryError, PermissionError) as error:
        raise LogRefused(f"{path} can't be used: {error.strerror}") from error
    except OSError as error:
        raise LogUnavailable(f"{path} can't be used: {error.strerror}") from error


# --- the log ---------------------------------------------------------------------------------------------------------


@dataclass(slots=True)
class _Claimant:
    """One fenced writer. `offer` is the identity for its next claim, until the batch of this claim is sent."""

    offer: ProducerIdentity | None = None


class FileLog(SharedLog):
    """One replica's handle on a log file. Create and use it within one event loop.

    Args:
        path: path of the file.
        expected_id: the only id that `open` accepts. None accepts any id at first.
        creates: whether `open` makes a log of a missing or empty file. It never does once an id is expected or bound.
        batch_limit_bytes: the largest batch to accept.
    """

    def __init__(
        self, path: Path, *, expected_id: str | None = None, creates: bool = False, batch_limit_bytes: int
    ) -> None:
        super().__init__(str(path), expected_id=expected_id, query_timeout_seconds=QUERY_TIMEOUT_SECONDS)
        self._path = path
        self._creates = creates and expected_id is None
        self._batch_limit_bytes = batch_limit_bytes
        self._tail = BatchCursor()  # after the last batch that this handle knows
        self._bookmarks: deque[BatchCursor] = deque(maxlen=_BOOKMARKS)

    async def _describe(self) -> LogDescription:
        if self._creates and self._continuity.generation == 0:
            async with self._locked(math.inf, os.O_CREAT) as file:
                if not file.read(1):
                    os.pwrite(file.fileno(), encode_header(f"file-{secrets.token_hex(16)}", epoch=0), 0)
        with open_file(self._path, os.O_RDONLY) as file:
            log_id, _ = read_header(file)
            inode = os.fstat(file.fileno()).st_ino
        return LogDescription(
            log_id,
            self._batch_limit_bytes,
            tombstone_seconds=_TOMBSTONE_SECONDS,
            compaction_lag_seconds=_COMPACTION_LAG_SECONDS,
            copy_id=str(inode),
        )

    async def _find_id(self) -> str | None:
        if not self._path.exists():
            return None
        with open_file(self._path, os.O_RDONLY) as file:
            return read_header(file)[0]

    async def _find_beginning(self) -> Position:
        with open_file(self._path, os.O_RDONLY) as file:
            return next((Position(stored.first) for stored in BatchCursor().read(file)), START)

    async def _find_end(self) -> Position:
        with open_file(self._path, os.O_RDONLY) as file:
            return await self._catch_up(file)

    async def _catch_up(self, file: BinaryIO) -> Position:
        """Read all batches that this handle does not know yet; return the end of the log."""
        while True:
            for _ in self._tail.read(file, limit_bytes=STEP_BYTES):
                pass
            if self._tail.is_at_end:
                return self._tail.end
            self._bookmarks.append(copy(self._tail))
            await asyncio.sleep(0)

    def _find_cursor(self, start: Position) -> BatchCursor:
        """Return a cursor at or before `start`. Near the end, as in a start from a peer, it skips most of the file."""
        bookmark = next((each for each in reversed(self._bookmarks) if each.end < start), None)
        if bookmark is not None:
            with suppress(LogRefused), open_file(self._path, os.O_RDONLY) as file:  # the file may have been rewritten
                following = next(copy(bookmark).read(file), None)
                if following is not None and following.first == bookmark.end:
                    return copy(bookmark)
        return BatchCursor()

    def read(self, start: Position) -> AsyncGenerator[Batch, None]:
        """See `SharedLog.read`."""
        return self._read(start, self.counters)

    def scan(self, start: Position = START) -> AsyncGenerator[Batch, None]:
        """See `SharedLog.scan`."""
        return self._read(start, LogCounters())

    async def _read(self, start: Position, counters: LogCounters) -> AsyncGenerator[Batch, None]:
        cursor, position, pause_seconds = self._find_cursor(start), start, _FIRST_READ_PAUSE_SECONDS
        while not self._closed:
            batch = self._read_next(cursor, position)
            if batch.position == position:
                await asyncio.sleep(pause_seconds if cursor.is_at_end else 0)
                pause_seconds = min(2 * pause_seconds, _LAST_READ_PAUSE_SECONDS)
                continue
            position, pause_seconds = batch.position, _FIRST_READ_PAUSE_SECONDS
            counters.read_batches += 1
            counters.read_records += len(batch.records)
            yield batch
            await asyncio.sleep(0)  # lets other tasks run, even if the consumer never awaits

    def _read_next(self, cursor: BatchCursor, start: Position) -> Batch:
        """Return the next records from `start` on. Without new ones, the batch is empty and its position is `start`."""
        records: list[LogRecord] = []
        position, collected = start, OriginList()
        with open_file(self._path, os.O_RDONLY) as file:
            for stored in cursor.read(file, limit_bytes=STEP_BYTES):
                if START < position < stored.first:
                    raise LogTruncated(f"{self._path} begins at {stored.first}, and no longer has position {position}")
                if stored.end > position:
                    for index in range(max(0, position - stored.first), len(stored.records)):
                        records.append((Offset(stored.first + index), *stored.records[index]))
                        user, time_ms = (b"", 0) if stored.origins is None else stored.origins[index]
                        collected.add(user, time_ms, stored.timestamp_ms)
                    position = Position(stored.end)
                if len(records) >= BATCH_RECORDS:
                    break
        if cursor.is_at_end and cursor.end < position:
            raise LogTruncated(f"{self._path} ends at {cursor.end}, and no longer has position {position}")
        return Batch(records, position, collected.origins[-1].logged_ms if records else 0, collected.origins)

    async def _append_unfenced(self, entries: Sequence[Entry], deadline: float) -> Offset:
        first, _ = await self._append_batch(_Claimant(), entries, None, deadline)
        return first

    def fenced_writer(self) -> FencedWriter:
        """See `SharedLog.fenced_writer`."""
        claimant = _Claimant()
        append_batch, next_epoch = partial(self._append_batch, claimant), partial(self._next_epoch, claimant)
        return FencedWriter(append_batch, next_epoch, continuity=self._continuity, counters=self.counters)

    async def _next_epoch(self, claimant: _Claimant, deadline: float) -> ProducerIdentity:
        async with self._locked(deadline) as file:
            log_id, epoch = read_header(file)
            self._continuity.check_writable(log_id)
        claimant.offer = ProducerIdentity(PRODUCER_ID, epoch + 1)
        return claimant.offer

    async def _append_batch(
        self, claimant: _Claimant, entries: Sequence[Entry], producer: ProducerIdentity | None, deadline: float
    ) -> Appended:
        """Append one batch under a producer identity, or without a claim. See `AppendBatch`."""
        check_batch_size(entries, self._batch_limit_bytes)
        async with self._locked(deadline) as file:
            end = await self._catch_up(file)
            self._admit(file, claimant, producer)
            stored = StoredBatch.of(end, entries, clock.unix_ms())
            self._write(file, stored)
            # The thread has its own descriptor of the locked file. So the lock is held until the disk answers, even if
            # this coroutine is cancelled.
            synced = asyncio.get_running_loop().run_in_executor(None, _sync, os.dup(file.fileno()))
            try:
                async with asyncio.timeout_at(deadline):
                    await asyncio.shield(synced)
            except OSError as error:  # or its subclass TimeoutError
                raise OutcomeUnknown(f"the disk has not confirmed a batch in {self._path}: {error!r}") from error
        return Offset(stored.first), stored.timestamp_ms

    def _admit(self, file: BinaryIO, claimant: _Claimant, producer: ProducerIdentity | None) -> None:
        """Check that `producer` may write to the locked file. For the batch of a claim, raise the file's epoch.

        Raises:
            Fenced: another claim is the newest, or has taken the offered epoch.
        """
        log_id, epoch = read_header(file)
        self._continuity.check_writable(log_id)
        if producer is None or producer.producer_id != PRODUCER_ID:
            return
        is_claim = producer == claimant.offer
        claimant.offer = None
        if producer.epoch != (epoch + 1 if is_claim else epoch):
            raise Fenced(f"{self._path} was claimed by another writer, with epoch {epoch}")
        if is_claim:
            os.pwrite(file.fileno(), encode_header(log_id, producer.epoch), 0)

    def _write(self, file: BinaryIO, batch: StoredBatch) -> None:
        """Write one batch at the end of the locked file."""
        line = encode_batch(batch)
        os.ftruncate(file.fileno(), self._tail.next_byte)  # removes the incomplete line of a process that died
        if os.pwrite(file.fileno(), line, self._tail.next_byte) < len(line):
            os.ftruncate(file.fileno(), self._tail.next_byte)
            raise LogUnavailable(f"the disk has no room for a batch in {self._path}")
        self.counters.appended_bytes += len(line)

    @asynccontextmanager
    async def _locked(self, deadline: float, flags: int = 0) -> AsyncIterator[BinaryIO]:
        """Open the file and take its lock. Closing the file releases the lock.

        Raises:
            LogUnavailable: another process had the lock until the deadline, or replaced the file. Or see `open_file`.
            LogRefused: see `open_file`.
        """
        with open_file(self._path, os.O_RDWR | flags) as file:
            while not _try_lock(file, self._path):
                self._check_open()
                if asyncio.get_running_loop().time() > deadline:
                    raise LogUnavailable(f"another process holds the lock of {self._path}")
                await asyncio.sleep(_LOCK_PAUSE_SECONDS)
            self._check_open()
            yield file

    async def close(self) -> None:
        """See `SharedLog.close`."""
        self._closed = True


def _try_lock(file: BinaryIO, path: Path) -> bool:
    """Return whether the open file is now locked.

    Raises:
        LogUnavailable: another file is at `path` now.
    """
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    if not os.path.samestat(os.fstat(file.fileno()), path.stat()):
        raise LogUnavailable(f"{path} was replaced just now")
    return True


def _sync(descriptor: int) -> None:
    """Wait until the disk has confirmed the file, and close the descriptor."""
    try:
        getattr(os, "fdatasync", os.fsync)(descriptor)  # macOS lacks the faster call
    finally:
        os.close(descriptor)
