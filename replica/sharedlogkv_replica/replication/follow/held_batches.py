"""Batches that the follower has read, but must not show yet (`core/reads/completeness.py` says when it may)."""

from typing import Final

from sharedlogkv_replica.core.records import Batch

HELD_LIMIT_RECORDS: Final = 50_000
"""The held records become visible in one step, which blocks the event loop for some microseconds a record."""

_RECORD_BYTES: Final = 200  # approximate memory of a record, beside its key and value


class HeldBatches:
    """The held batches, in log order."""

    def __init__(self) -> None:
        self._batches: list[Batch] = []
        self._size_bytes = self._record_count = 0

    def __len__(self) -> int:
        return len(self._batches)

    def add(self, batch: Batch, *, is_visible: bool) -> None:
        """Add a batch.

        Args:
            batch: the next batch of the log.
            is_visible: True if `take_all` follows at once. Then its size is not counted.
        """
        self._batches.append(batch)
        if not is_visible:
            self._record_count += len(batch.records)
            self._size_bytes += sum(
                _RECORD_BYTES + len(key or b"") + len(value or b"") for _, key, value, _ in batch.records
            )

    def is_full(self, limit_bytes: int) -> bool:
        """Return whether the held records are too many, or larger than `limit_bytes`."""
        return self._size_bytes > limit_bytes or self._record_count > HELD_LIMIT_RECORDS

    def take_batches(self) -> list[Batch]:
        """Remove all batches, and return them."""
        batches = self._batches
        self.clear()
        return batches

    def take_all(self) -> Batch:
        """Remove all held records, and return them as one batch. There must be at least one batch."""
        batches = self.take_batches()
        if len(batches) == 1:
            return batches[0]
        records = [record for batch in batches for record in batch.records]
        origins = [origin for batch in batches for origin in batch.origins]
        return Batch(records, batches[-1].position, max(batch.timestamp_ms for batch in batches), origins)

    def clear(self) -> None:
        """Forget all held records."""
        self._batches, self._size_bytes, self._record_count = [], 0, 0
