"""Computes the sums that a replay of the log would have at its digests (`core/digests.py`), without building a map.

It keeps hashes and a revision for each key. If these do not fit the memory, each of several passes takes a share.

Only digests after the log's last missing offset are of interest. Before it, the log may lack a record whose successor
is still to come. Because such a digest may not exist, the keys of a map can also be looked up one by one.
"""

import math
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from xxhash import xxh3_64_intdigest

from sharedlogkv_replica.core.control_records import (
    ACCEPTANCE_KEY,
    BATCH_HEADER_KEY,
    BatchHeader,
    LossAcceptance,
    decode_control_record,
)
from sharedlogkv_replica.core.digests import Sums
from sharedlogkv_replica.core.keys import SNAPSHOT_PREFIX, is_own_record, is_user_key
from sharedlogkv_replica.core.lease.lease_records import LEASE_KEY_PREFIX, decode_lease, hash_lease
from sharedlogkv_replica.core.records import BARRIER_KEY, START, Batch, LogRecord, Offset, Position
from sharedlogkv_replica.core.repair.common_prefix import CommonPrefix
from sharedlogkv_replica.core.revisions import is_rev, revision_of
from sharedlogkv_replica.core.storage.entries import Versioned
from sharedlogkv_replica.core.storage.entry_hash import HASH_MASK, hash_entry
from sharedlogkv_replica.core.storage.garbage import Garbage
from sharedlogkv_replica.core.storage.own_records import hash_own_record
from sharedlogkv_replica.core.storage.sharded_dict import ShardedDict

KEY_BYTES: Final = 140
"""Approximate memory for one key of a pass."""
EDGE_DIGESTS: Final = 8
"""Number of the first digests, and of the last ones, that are kept. A day of an idle store has 100,000."""

_HASH_BITS: Final = HASH_MASK.bit_length()
_ANY_REVISION: Final = 1 << 63  # of a record without one, which may replace any version
_KEYS, _LEASES, _RECORDS = range(3)  # the indexes of `Sums`


@dataclass(slots=True)
class Sample:
    """A digest in the log, and the log's own sums at this offset after a number of `passes`."""

    digest: Sums
    totals: list[int]
    passes: int = 1


class LogSums:
    """Call `add` with all batches up to `end`, then perhaps `look_up`, then `end_pass`. Repeat until `is_complete`.

    Args:
        log_id: only digests of this log count.
        first_offset: only digests of replicas with this accepted beginning count.
        end: position up to which the log is scanned.
        marks: offsets of digests that are kept in any case.
        revision: revision of the map. The log may have skipped to higher ones after a lost tail.
        passes: number of passes.

    Attributes:
        samples: some digests after the last missing offset and after `accepted_at`, by offset, in log order.
        has_gap: True if the log lacks any offset.
        accepted_at: offset of the last `LossAcceptance`; 0 if there is none.
        accepted_ms: its time.
        prefix: set it before the first pass, to get the records that the log shares with a detached map.
        oldest_ms: the time of the log's first record; None if it has no record.
        garbage: the hashes of finished passes, for the caller to free.
    """

    def __init__(
        self, log_id: str, first_offset: int, *, end: Position, marks: frozenset[int], revision: int, passes: int
    ) -> None:
        self.end: Final = end
        self._log_id = log_id
        self._first_offset = first_offset
        self._marks = marks
        self._passes = passes
        self._pass = 0
        self._position: int = START
        self._hashes: ShardedDict[int, int] = ShardedDict()  # revision and hash of each entry, by its key's hash
        self._totals = [0, 0, 0]
        self._may_replace_at = [0, 0, 0]  # for each sum: the last record whose predecessor compaction may have removed
        self._map_revision = revision
        self._shared_revision = 0  # the highest revision that both the log and the map have
        self._revision_after_gap = math.inf  # the first revision after the last missing offset
        self._oldest_missing = math.inf  # the lowest version of the map that the log lacks
        self.samples: dict[Offset, Sample] = {}
        self.has_gap = False
        self.accepted_at = self.accepted_ms = 0
        self.prefix: CommonPrefix | None = None
        self.oldest_ms: int | None = None
        self.garbage = Garbage()

    @property
    def is_complete(self) -> bool:
        """True if the passes have covered all keys."""
        return self._pass == self._passes

    @property
    def size_bytes(self) -> int:
        """Approximate memory of this pass."""
        return len(self._hashes) * KEY_BYTES

    def add(self, batch: Batch, *, compactable_ms: float) -> None:
        """Add the next batch of this pass. Compaction has not seen records that are newer than `compactable_ms`."""
        for record, origin in zip(batch.records, batch.origins, strict=True):
            offset, key, value, _ = record
            if offset >= self.end:
                return
            if self.oldest_ms is None:
                self.oldest_ms = origin.logged_ms
            if offset != self._position:
                self.has_gap, self._revision_after_gap = True, math.inf
                self._forget_samples(below=offset)
            self._position = offset + 1
            if self.prefix is not None and not self._pass:
                self.prefix.add(record, origin.logged_ms)
            if key == ACCEPTANCE_KEY and decode_control_record(key, value) == LossAcceptance(self._log_id):
                self.accepted_at, self.accepted_ms = offset, origin.logged_ms
                self._forget_samples(below=offset)
            if key == BATCH_HEADER_KEY:
                self._add_header(offset, value)
            elif key is not None and key != BARRIER_KEY and not key.startswith(SNAPSHOT_PREFIX):
                self._add_entry(key, record, is_compactable=origin.logged_ms <= compactable_ms)

    def _forget_samples(self, *, below: int) -> None:
        if self.samples and next(iter(self.samples)) < below:
            self.samples = {offset: sample for offset, sample in self.samples.items() if offset >= below}

    def _add_entry(self, key: bytes, record: LogRecord, *, is_compactable: bool) -> None:
        offset, _, _, rev = record
        revision = revision_of(rev) if rev is not None and is_rev(rev) else _ANY_REVISION
        if revision != _ANY_REVISION:
            self._note_revision(revision)
        elif self.prefix is not None and offset < self.prefix.position:
            revision = offset + 1  # it can't replace a later version of the map
        key_hash = xxh3_64_intdigest(key)
        if not self._is_in_pass(key_hash) or (hashed := _hash_record(key, record)) is None:
            return
        part, added = hashed
        removed = self._hashes.put(key_hash, revision << _HASH_BITS | added)
        change = added - ((removed or 0) & HASH_MASK)
        self._totals[part] += change
        may_replace = removed is None and is_compactable and self.has_gap
        if may_replace:
            self._may_replace_at[part] = max(self._may_replace_at[part], offset)
        if self.prefix is not None and offset < self.prefix.position:
            self.prefix.totals[part] += change
        elif self.prefix is not None and may_replace:
            self.prefix.note_replaced(key)

    def _is_in_pass(self, key_hash: int) -> bool:
        return (key_hash >> 32) % self._passes == self._pass

    def _note_revision(self, revision: int) -> None:
        if self._revision_after_gap == math.inf:
            self._revision_after_gap = revision
        if self._shared_revision < revision <= self._map_revision:
            self._shared_revision = revision

    def _add_header(self, offset: Offset, value: bytes | None) -> None:
        header = decode_control_record(BATCH_HEADER_KEY, value) if value and b'"digest"' in value else None
        if not isinstance(header, BatchHeader):
            return
        if not header.records:
            self._note_revision(header.revision)
        if self._pass:
            if (sample := self.samples.get(offset)) is not None:
                sample.totals = [earlier + own for earlier, own in zip(sample.totals, self._totals, strict=True)]
                sample.passes += 1
            return
        digest = header.digest
        if digest is not None and digest.describes(self._log_id, offset) and digest.first_offset == self._first_offset:
            self.samples[offset] = Sample(digest.sums, list(self._totals))
            for middle in list(self.samples)[EDGE_DIGESTS:-EDGE_DIGESTS]:
                if middle not in self._marks:
                    del self.samples[middle]

    def look_up(self, entries: Iterable[tuple[bytes, Versioned]]) -> None:
        """Look for entries of the map among the keys of this pass. A later version or a deletion counts as found."""
        for key, (rev, _) in entries:
            key_hash = xxh3_64_intdigest(key)
            if self._is_in_pass(key_hash) and (self._hashes.get(key_hash) or 0) >> _HASH_BITS < revision_of(rev):
                self._oldest_missing = min(self._oldest_missing, revision_of(rev))

    @property
    def has_all_keys(self) -> bool:
        """True if `look_up` has missed no entry."""
        return self._oldest_missing == math.inf

    @property
    def lacks_keys(self) -> bool:
        """True if `look_up` has missed an entry that belongs at a missing offset, and not to a lost tail."""
        return self.has_gap and self._oldest_missing <= min(self._revision_after_gap, self._shared_revision)

    def end_pass(self) -> None:
        """End this pass."""
        self._pass += 1
        self.samples = {offset: sample for offset, sample in self.samples.items() if sample.passes == self._pass}
        self._hashes.clear(self.garbage)
        self._position, self._totals = START, [0, 0, 0]

    def gives(self, offset: Offset | None, sums: Sums | None = None) -> bool | None:
        """Return whether a replay has `sums` at the digest at `offset`. The default is this digest's own sums.

        The result is None if there is no such sample, or if compaction may explain the difference.
        """
        if offset is None or (sample := self.samples.get(offset)) is None:
            return None
        expected = sums or sample.digest
        parts = [part for part, total in enumerate(sample.totals) if total & HASH_MASK != expected[part]]
        if not parts:
            return True
        return False if any(self._may_replace_at[part] < offset for part in parts) else None


def _hash_record(key: bytes, record: LogRecord) -> tuple[int, int] | None:
    """Return the part of the sums and the hash, as `Store.apply` has them. 0 is a deletion, and None no change."""
    offset, _, value, rev = record
    if is_user_key(key):
        rev = rev if rev is not None and is_rev(rev) else b"%d" % (offset + 1)
        return _KEYS, 0 if value is None else hash_entry(key, rev, value)
    is_own = is_own_record(key, value)
    if key.startswith(LEASE_KEY_PREFIX):
        lease = decode_lease(value) if is_own and value is not None else None
        return (_LEASES, 0 if lease is None else hash_lease(key, lease)) if is_own else None
    return _RECORDS, hash_own_record(key, record) if is_own and value is not None else 0
