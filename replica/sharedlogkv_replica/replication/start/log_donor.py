"""The newest snapshot in the log, as one more donor. `commit/snapshot_publisher.py` writes it.

It is only a cache. With any doubt, the replica replays the log, and then has no more data than the log.
"""

import contextlib
from collections.abc import AsyncGenerator
from typing import Final

import msgspec

from sharedlogkv_replica.aio.tasks import start_task
from sharedlogkv_replica.core.control_records import ACCEPTANCE_KEY, DAMAGE_KEY, LOSS_KEY, OWNERSHIP_KEY, SKIP_KEY
from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.core.snapshot.records import RecordJoiner
from sharedlogkv_replica.core.storage.own_records import OwnRecords
from sharedlogkv_replica.errors import BadSnapshot, EncryptionKeyMissing, LogTruncated
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.replication.start.exchange import (
    Failure,
    SnapshotLabel,
    SnapshotOffer,
    SnapshotTerms,
    StartFailed,
)

OUTDATING_KEYS: Final = (ACCEPTANCE_KEY, DAMAGE_KEY, LOSS_KEY, SKIP_KEY, OWNERSHIP_KEY)
"""After one of these records, the log may no longer give the state of an earlier snapshot."""


class LogDonor:
    """A `DonorLink` to the snapshot that begins at `offset`, and has ended before `end`.

    Its methods also raise `LogUnavailable` and `LogRefused`.

    Attributes:
        taken_ms: see `SnapshotLabel`. It is known after `ask`.
    """

    def __init__(self, log: SharedLog, offset: int, *, end: Position) -> None:
        self.name = f"the snapshot at offset {offset}"
        self.taken_ms = 0
        self._pieces = _read_pieces(log, Position(offset), end)

    async def ask(self, terms: SnapshotTerms) -> SnapshotOffer:
        """See `DonorLink`."""
        try:
            label = msgspec.msgpack.decode(await self.next_piece() or b"", type=SnapshotLabel)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise StartFailed(Failure.DAMAGED, "its first record is malformed") from error
        if label.terms != terms:
            raise StartFailed(Failure.REFUSED, "it has another layout, owner or beginning of the log")
        self.taken_ms = label.taken_ms
        return label.offer

    async def next_piece(self) -> memoryview | None:
        """See `DonorLink`."""
        try:
            piece = await anext(self._pieces, b"")
        except (BadSnapshot, LogTruncated, EncryptionKeyMissing) as error:  # a replay tells the name of a missing key
            raise StartFailed(Failure.LOG, str(error)) from error
        return memoryview(piece) if piece else None

    def close(self) -> None:
        """See `DonorLink`."""
        start_task(self._pieces.aclose())


async def _read_pieces(log: SharedLog, offset: Position, end: Position) -> AsyncGenerator[bytes, None]:
    joiner = RecordJoiner()
    async with contextlib.aclosing(log.scan(offset)) as batches:
        async for batch in batches:
            for record in batch.records:
                if (piece := joiner.add(record)) is not None:
                    yield piece
            if batch.position >= end:
                raise BadSnapshot("the log lacks the end of the snapshot")


def require_same_history(own_records: OwnRecords, position: Position) -> None:
    """Raise `StartFailed` if the log tells of a loss or of another owner since its snapshot at `position`."""
    for key in OUTDATING_KEYS:
        if (record := own_records.newest.get(key)) is not None and record[0] >= position:
            raise StartFailed(Failure.LOG, "the log has lost records or changed its owner since then")
