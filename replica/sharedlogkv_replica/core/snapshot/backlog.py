"""Decides whether a new snapshot in the log would save a cold start much."""

import math
from typing import Final, final

from sharedlogkv_replica.core.storage.store import ChangeCounts

BYTES_PER_SNAPSHOT_BYTE: Final = 10
"""A snapshot must replace this many times its own size. With base64, snapshots then add less than 15 % to the log."""

_RECORD_BYTES: Final = 30  # the size of a record without its key and value
_BYTES_PER_CHANGE: Final = 4000  # replaying this many bytes takes as long as replaying one small change
_CLEANING_SECONDS: Final = 3600.0  # Kafka compacts only closed segments, and only once enough of them are dirty


@final
class Backlog:
    """Estimates the changes since the newest snapshot that compaction has not removed yet.

    A change fades with the time for which the log keeps it. So a store that changes slowly never gets a snapshot.

    A start also reads the newest snapshot. So its `snapshot_bytes` count too, and a store that shrinks gets a new one.
    """

    def __init__(self, snapshot_bytes: int = 0) -> None:
        self._puts = self._deletions = self._put_bytes = 0.0
        self._snapshot_bytes = float(snapshot_bytes)

    def add(self, counts: ChangeCounts) -> None:
        """Add new changes."""
        self._puts += counts.puts
        self._deletions += counts.deletions
        self._put_bytes += counts.put_bytes

    def fade(self, seconds: float, *, compaction_lag_seconds: float, tombstone_seconds: float) -> None:
        """Let this time pass, in a log with these settings."""
        kept_seconds = compaction_lag_seconds + _CLEANING_SECONDS
        kept_share = math.exp(-seconds / kept_seconds)
        self._puts *= kept_share
        self._put_bytes *= kept_share
        self._deletions *= math.exp(-seconds / (kept_seconds + tombstone_seconds))

    def spend(self, snapshot_bytes: int) -> None:
        """Charge a failed snapshot to the backlog, so that such attempts keep `BYTES_PER_SNAPSHOT_BYTE` too."""
        kept_share = max(0.0, 1 - snapshot_bytes / max(1.0, self.snapshot_limit_bytes))
        self._puts *= kept_share
        self._put_bytes *= kept_share
        self._deletions *= kept_share
        self._snapshot_bytes *= kept_share

    @property
    def changes(self) -> float:
        """The work of replaying the backlog, as a number of small changes."""
        return self._puts + self._deletions + self._put_bytes / _BYTES_PER_CHANGE

    @property
    def snapshot_limit_bytes(self) -> float:
        """The size of the largest snapshot that is worth writing."""
        changed_bytes = self._put_bytes + _RECORD_BYTES * (self._puts + self._deletions)
        return (self._snapshot_bytes + changed_bytes) / BYTES_PER_SNAPSHOT_BYTE
