"""Finds the records that a replay needs, without keeping any value.

A replay applies a put before the deletion that follows it. So it needs memory for the largest size that the store has
had in the log. A *scan* finds the newest put of each key. A replay of only these *live* records needs no more memory
than the final map. To the follower, the log then looks as if it had just been compacted.

The scan needs memory for the keys. If they do not fit, one pass over the log covers only some shards of the keys
(`core/storage/sharded_dict.py`), and further passes cover the others.
"""

from array import array
from collections.abc import Iterator
from itertools import compress
from typing import Final, TypeAlias

from sharedlogkv_replica.core.keys import is_own_record, is_user_key
from sharedlogkv_replica.core.lease.lease_records import LEASE_KEY_PREFIX
from sharedlogkv_replica.core.records import Batch, LogRecord, Position
from sharedlogkv_replica.core.revisions import is_rev
from sharedlogkv_replica.core.storage.sharded_dict import SHARDS, shard_of
from sharedlogkv_replica.core.storage.store import entry_size
from sharedlogkv_replica.core.tenants.quotas import LEASE_OVERHEAD_BYTES

SCAN_KEY_BYTES: Final = 250
"""Approximate memory that a scan takes for each key, beside the key."""

_BLOCK_OFFSETS: Final = 1 << 16
_NO_OFFSET: Final = -1

_Newest: TypeAlias = tuple[int, int, int]
"""Offset and size of the newest put of a key, and the offset of a foreign put that is this put or the one before it.

A leader's rewrite may be outdated, and then the foreign value before it is still needed
(`core/storage/foreign_records.py`)."""


def _takes_memory(key: bytes, value: bytes | None) -> bool:
    """Return whether the map keeps records of this key."""
    return is_user_key(key) or (key.startswith(LEASE_KEY_PREFIX) and is_own_record(key, value))


class LiveRecords:
    """The result of a scan.

    Attributes:
        end: the scan has covered the log up to this position.
        size_bytes: `Store.size_bytes` at `end`.
    """

    def __init__(self, end: Position) -> None:
        self.end: Final = end
        self.size_bytes = 0
        self._blocks: dict[int, array[int]] = {}  # two bytes for each offset, by the rest of the offset
        self._block: tuple[int, frozenset[int]] = (-1, frozenset())  # the block that was used last

    def add(self, offset: int) -> None:
        """Add the offset of a live record."""
        block, rest = divmod(offset, _BLOCK_OFFSETS)
        self._blocks.setdefault(block, array("H")).append(rest)

    def compact(self, batch: Batch) -> Batch:
        """Return `batch` without the puts and leases that are replaced before `end`. Deletions stay."""
        needed = [self._is_needed(record) for record in batch.records]
        records, origins = list(compress(batch.records, needed)), list(compress(batch.origins, needed))
        return Batch(records, batch.position, batch.timestamp_ms, origins)

    def _is_needed(self, record: LogRecord) -> bool:
        offset, key, value, _ = record
        if offset >= self.end or key is None or value is None or not _takes_memory(key, value):
            return True
        block, rest = divmod(offset, _BLOCK_OFFSETS)
        if block != self._block[0]:
            self._block = block, frozenset(self._blocks.get(block, ()))
        return rest in self._block[1]


class LiveRecordScan:
    """Call `add` with all batches up to `end`, and then run `end_pass`. Repeat both until `is_complete`.

    Args:
        end: position up to which the log is scanned.
        room_bytes: memory for the keys of one pass.

    Attributes:
        live: the result so far.
    """

    def __init__(self, end: Position, *, room_bytes: int) -> None:
        self.live: Final = LiveRecords(end)
        self._room_bytes = room_bytes
        self._first_shard = 0
        self._begin_pass()

    def _begin_pass(self) -> None:
        self._shards: list[dict[bytes, _Newest]] = [{} for _ in range(self._first_shard, SHARDS)]
        self._shard_bytes = [0] * len(self._shards)

    @property
    def is_complete(self) -> bool:
        """True if the passes have covered all keys."""
        return self._first_shard == SHARDS

    def estimate_size_bytes(self) -> int:
        """Return the size of the store, judged by the keys that were covered. At least one pass must have ended."""
        return self.live.size_bytes * SHARDS // self._first_shard

    def add(self, batch: Batch) -> None:
        """Add the next batch of this pass."""
        shards, shard_bytes = self._shards, self._shard_bytes
        for offset, key, value, rev in batch.records:
            if offset >= self.live.end or key is None or not _takes_memory(key, value):
                continue
            at = shard_of(key) - self._first_shard
            if not 0 <= at < len(shards):
                continue
            previous = shards[at].pop(key, None)
            shard_bytes[at] += (SCAN_KEY_BYTES + len(key)) * ((value is not None) - (previous is not None))
            if value is None:
                continue
            if not is_user_key(key):
                shards[at][key] = offset, LEASE_OVERHEAD_BYTES, _NO_OFFSET
            elif rev is None or not is_rev(rev):
                shards[at][key] = offset, entry_size(key, value), offset
            else:
                foreign = previous[0] if previous is not None and previous[0] == previous[2] else _NO_OFFSET
                shards[at][key] = offset, entry_size(key, value), foreign
        while len(shards) > 1 and sum(shard_bytes) > self._room_bytes:
            shards.pop()
            shard_bytes.pop()

    def end_pass(self) -> Iterator[None]:
        """Add the keys of this pass to the result. Other tasks may run at each yield."""
        for shard in self._shards:
            for offset, size_bytes, foreign in shard.values():
                self.live.add(offset)
                self.live.size_bytes += size_bytes
                if foreign not in (offset, _NO_OFFSET):
                    self.live.add(foreign)
            shard.clear()
            yield
        self._first_shard += len(self._shards)
        self._begin_pass()
