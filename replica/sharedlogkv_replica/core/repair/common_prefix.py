"""Finds out what a replay would lose, after the log has lost the last record of a map.

    the map has read:  a  b  c  d  e
    the log has now:   a  b  c  x  y  z
                       -------  ^ the first record that is newer than the map
                       the common prefix

The changes `d` and `e` are lost. The prefix need not be a state that the store has had: compaction may have removed `a`
because `d` replaced it. Each of these proves an earlier state:

| proof | the oldest lost change is no older than |
|---|---|
| The history undoes the lost changes, and the map then has the key sum of the prefix. | its event |
| The prefix matches a digest behind its last missing offset. | the last change or heartbeat of the prefix |
| The log lacks no offset. This counts only if the history is too short for the first proof. | the same |

Timestamps only locate the end of the prefix. If they mislead, the first proof fails.
"""

import math
from collections.abc import Iterator
from typing import Final, NamedTuple

from sharedlogkv_replica.core.changes.history import History
from sharedlogkv_replica.core.control_records import BOOKKEEPING_KEYS, BatchHeader
from sharedlogkv_replica.core.keys import is_own_record, is_user_key
from sharedlogkv_replica.core.leadership.ownership import TAKE_OVER_REVISIONS
from sharedlogkv_replica.core.lease.lease_records import LEASE_KEY_PREFIX
from sharedlogkv_replica.core.packed_origins import time_of
from sharedlogkv_replica.core.records import LogRecord, Position, Revision
from sharedlogkv_replica.core.revisions import RevisionTracker, is_rev, revision_of
from sharedlogkv_replica.core.snapshot.superseded_records import SupersededRecords
from sharedlogkv_replica.core.storage.entry_hash import HASH_MASK, hash_entry
from sharedlogkv_replica.core.storage.own_records import OwnRecords
from sharedlogkv_replica.core.storage.store import Store

SLICE_EVENTS: Final = 500


class LostChanges(NamedTuple):
    """The changes of a map that the log lacks.

    Attributes:
        kept_revision: the log has all changes up to this revision.
        changes: at least so many changes are lost.
        since_ms: none of them is older, by the log's clock. It is infinite if a replay gives every key back.
    """

    kept_revision: int
    changes: int
    since_ms: float


class CommonPrefix:
    """The records that both the log and the detached map `store` have. `LogSums` fills it.

    Args:
        store: the map.
        position: the map's position or the log's end, whichever is lower.
        last_record_ms: the log's time of the map's last record.
        term: the map's last term.

    Attributes:
        position: the end of the prefix.
        totals: the sums of the prefix, in the order of `Sums`.
        own_records, superseded_records, revisions, last_record, last_record_ms: as a replay of the prefix has them.
        lost: the result of `undo_lost_changes`.
        is_undone: True if the first proof holds, and False if it fails. None if the history is too short.
        written_ms: the time of the last change, or of the last heartbeat in the map's term. A later term does not
            count, because its broker's clock may lag.
    """

    def __init__(self, store: Store, position: Position, *, last_record_ms: float, term: int) -> None:
        self._store = store
        self._map_ms = last_record_ms
        self._term = term
        self._batch_end = 0  # of the last batch of a leader
        self._changed_revision = 0  # of the last change
        self._replaced_keys: set[bytes] = set()
        self._replaced_sum = 0  # of the map's entries with these keys
        self.position = position
        self.totals = [0, 0, 0]
        self.own_records = OwnRecords()
        self.superseded_records = SupersededRecords()
        self.revisions = RevisionTracker()
        self.last_record: LogRecord | None = None
        self.last_record_ms = self.written_ms = 0
        self.lost = LostChanges(0, 0, 0)
        self.is_undone: bool | None = None

    def add(self, record: LogRecord, logged_ms: int) -> None:
        """Add the log's next record, unless the prefix ends before it."""
        offset, key, value, rev = record
        if offset >= self.position or logged_ms > self._map_ms:
            self.position = min(self.position, Position(offset))
            return
        self.last_record, self.last_record_ms = record, logged_ms
        if key is None:
            return
        if is_user_key(key):
            self._changed_revision = revision_of(rev) if rev is not None and is_rev(rev) else offset + 1
            self.written_ms = logged_ms
        elif is_own_record(key, value) and not key.startswith(LEASE_KEY_PREFIX):
            self.own_records.apply(key, record)
            control_records = self.revisions.apply([record], Position(offset + 1))
            self.superseded_records.apply([record], control_records)
            if control_records and isinstance(header := control_records[0][1], BatchHeader):
                self._batch_end = offset + 1 + header.records
                if header.term == self._term or not self.written_ms:
                    self.written_ms = logged_ms

    def note_replaced(self, key: bytes) -> None:
        """Leave out a key that compaction may have removed from the prefix, because a later record replaces it."""
        self._replaced_keys.add(key)
        if (found := self._store.get(key)) is not None:
            self._replaced_sum += hash_entry(key, *found)

    @property
    def has_whole_transactions(self) -> bool:
        """False if the prefix may end within a transaction."""
        key = self.last_record and self.last_record[1]
        return self.position >= self._batch_end or not (key and is_user_key(key))

    def equals_map(self, revisions: RevisionTracker) -> bool:
        """Return whether the prefix lacks only bookkeeping, such as heartbeats. `revisions` belongs to the map."""
        return (
            tuple(total & HASH_MASK for total in self.totals[:2]) == self._store.digest[:2]
            and _list_content(self.own_records) == _list_content(self._store.own_records)
            and self.revisions.is_numbered_by_leader == revisions.is_numbered_by_leader
            and (self.revisions.revision == revisions.revision or not revisions.is_numbered_by_leader)
        )

    def undo_lost_changes(self, history: History, *, may_be_compacted: bool) -> Iterator[None]:
        """Try the first proof, and set `lost` and `is_undone`. Yield after each slice of the map's `history`.

        `may_be_compacted` is True if compaction can reach a short tail. Then a replay may have missed previous values.
        """
        oldest_revision = history.oldest_exact_revision if may_be_compacted else history.oldest_revision
        has_header = self.revisions.has_batch and self.position >= self._batch_end
        kept_revision = self.revisions.revision if has_header else self._changed_revision
        start = Revision(max(kept_revision, oldest_revision))
        surplus = self._store.key_sum.total - self._replaced_sum - self.totals[0]
        has_every_key = surplus & HASH_MASK == 0
        changes, revision, since_ms = 0, start, math.inf
        # Without a leader, barriers take revisions too. Their tokens stay valid up to the first lost change.
        last_intact_revision: int = self.position
        for first in range(history.events.number_after(start), history.events.end, SLICE_EVENTS):
            if history.oldest_revision > start:  # a shortage of memory has trimmed it
                break
            events = history.events.read(first, min(first + SLICE_EVENTS, history.events.end))
            for key, rev, value, previous, origin in events:
                if key not in self._replaced_keys:
                    surplus -= 0 if value is None else hash_entry(key, rev, value)
                    surplus += 0 if previous is None else hash_entry(key, previous[0], previous[1])
                    changes += revision_of(rev) > revision
                    revision, since_ms = revision_of(rev), min(since_ms, time_of(origin))
                last_intact_revision = min(last_intact_revision, revision_of(rev) - 1)
            yield
        if has_header and start - kept_revision < TAKE_OVER_REVISIONS:  # no skip lies between them
            changes += start - kept_revision
        if has_every_key or surplus & HASH_MASK == 0:
            self.is_undone = True
        elif max(oldest_revision, history.oldest_revision) <= kept_revision:
            self.is_undone = False
        if self.is_undone and not self.revisions.is_numbered_by_leader:
            kept_revision = last_intact_revision
        self.lost = LostChanges(kept_revision, changes, math.inf if has_every_key else since_ms)


def _list_content(records: OwnRecords) -> dict[bytes, LogRecord]:
    return {key: record for key, record in records.newest.items() if not key.startswith(BOOKKEEPING_KEYS)}
