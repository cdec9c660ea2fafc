"""The `LogSite` of a log in a file: what is foreign to such a log is put into the file by hand."""

import asyncio
import fcntl
import os
import secrets
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

from sharedlogkv_replica.core.records import Entry, Position
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.log.file import BatchCursor, FileLog, StoredBatch, encode_batch, encode_header, read_header

LIMIT_BYTES = 2 << 20


class FileSite:
    """A log file in a directory of its own; made within the test's event loop."""

    def __init__(self, directory: Path) -> None:
        self.path = directory / "test.log"
        self._limit_bytes = LIMIT_BYTES
        self._handles: list[FileLog] = []
        self._put()

    def handle(self, *, expected_id: str | None = None) -> SharedLog:
        log = FileLog(self.path, expected_id=expected_id, batch_limit_bytes=self._limit_bytes)
        self._handles.append(log)
        return log

    async def produce(self, entries: Sequence[Entry]) -> None:
        self._append(entries, offsets=len(entries))

    async def transact(self, entries: Sequence[Entry], *, commit: bool) -> None:
        self._append(entries if commit else [], offsets=len(entries) + 1)

    async def delete_before(self, position: Position) -> None:
        with self._locked() as file:
            batches = list(BatchCursor().read(file))
            kept = [
                StoredBatch(
                    max(position, batch.first), batch.end, batch.timestamp_ms, batch.records[position - batch.first :]
                )
                if batch.first < position
                else batch
                for batch in batches
                if batch.end > position or batch is batches[-1]
            ]
            self._replace(encode_header(*read_header(file)) + b"".join(map(encode_batch, kept)))

    async def delete(self) -> None:
        self.path.unlink(missing_ok=True)

    async def recreate(self, *, batch_limit_bytes: int | None = None) -> None:
        if batch_limit_bytes is not None:
            self._limit_bytes = batch_limit_bytes
        self._put()

    async def close(self) -> None:
        """Closes all handles."""
        await asyncio.gather(*(log.close() for log in self._handles))

    def _put(self) -> None:
        self._replace(encode_header(f"file-{secrets.token_hex(16)}", epoch=0))

    def _replace(self, data: bytes) -> None:
        draft = self.path.with_suffix(".draft")
        draft.write_bytes(data)
        draft.rename(self.path)

    def _append(self, entries: Sequence[Entry], *, offsets: int) -> None:
        with self._locked() as file:
            end = max((batch.end for batch in BatchCursor().read(file)), default=0)
            batch = StoredBatch.of(end, entries, timestamp_ms=1)
            batch.end = end + offsets
            os.pwrite(file.fileno(), encode_batch(batch), self.path.stat().st_size)

    @contextmanager
    def _locked(self) -> Iterator[BinaryIO]:
        with self.path.open("r+b") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield file
