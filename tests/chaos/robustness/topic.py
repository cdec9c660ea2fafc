"""The transactions and leases in the topic, in log order.

`LogWatch` adds each record while the run lasts, before compaction can remove it. This module decodes the records
itself, so a mistake in the replica's decoder does not hide a mistake in its encoder.
"""

import json
from bisect import bisect_right
from collections import defaultdict
from dataclasses import dataclass, field
from typing import Final

from tests.chaos.robustness.observations import Item, group_of

LEASE_KEY_PREFIX: Final = b"\x00E"
COMPACTION_KEY: Final = b"\x00Slkv/compact"
_LONG_TTL_SECONDS: Final = 3600


@dataclass(frozen=True, slots=True)
class KeyChange:
    """A record of a user key.

    Attributes:
        key: the key.
        item: the key after the record; None for a deletion.
        previous: the key before the record; None if it did not exist.
        writes: number of puts since the key was created. etcd calls this number the version.
    """

    key: str
    item: Item | None
    previous: Item | None
    writes: int

    @property
    def has_effect(self) -> bool:
        """False for the deletion of a missing key, which takes a revision only in a store without a leader."""
        return self.item is not None or self.previous is not None


@dataclass(frozen=True, slots=True)
class Commit:
    """The records of one revision, and the time at which the first one was read, in ns."""

    revision: int
    read_at: int
    changes: list[KeyChange]

    @property
    def ended_lease(self) -> str | None:
        """The lease that ended with this commit; None for a client's write.

        Every transaction of a client that writes has a put. So only the end of a lease deletes leased keys without one.
        This does not hold for `TopicHistory.long_leases`.
        """
        if any(change.item for change in self.changes):
            return None
        return next((c.previous.lease for c in self.changes if c.previous and c.previous.lease), None)


@dataclass(frozen=True, slots=True)
class LeaseEnd:
    """The time at which the tombstone of a lease was read, in ns, and the store's revision after its batch."""

    read_at: int
    revision: int


@dataclass(slots=True)
class TopicHistory:
    """All changes of a topic that was empty at first.

    Attributes:
        commits: the transactions, in log order.
        granted_at: time at which the record of each lease was read, in ns.
        lease_ends: the leases that have ended.
        long_leases: the leases of etcd's traffic. They outlast a run, and clients delete single keys of them.
        revocations: the leases whose keys were deleted at their end, by the revision of the deletion.
        compactions: for each `Compact` of etcd's API, the store's revision at that time and the compacted one.
        foreign_groups: groups of keys that another program has written while a leader numbered the revisions.
        breaches: descriptions of gaps and repetitions in a leader's revisions.
    """

    commits: list[Commit] = field(default_factory=list)
    granted_at: dict[str, int] = field(default_factory=dict)
    lease_ends: dict[str, LeaseEnd] = field(default_factory=dict)
    long_leases: set[str] = field(default_factory=set)
    revocations: dict[int, str] = field(default_factory=dict)
    compactions: list[tuple[int, int]] = field(default_factory=list)
    foreign_groups: set[str] = field(default_factory=set)
    breaches: list[str] = field(default_factory=list)
    _changes: defaultdict[str, dict[str, list[tuple[int, KeyChange]]]] = field(
        default_factory=lambda: defaultdict(dict)
    )  # by group and key, each with its revision
    _batch_revision: int | None = None
    _is_new_batch: bool = False

    @property
    def revision(self) -> int:
        """Revision of the last transaction; 0 without one."""
        return self.commits[-1].revision if self.commits else 0

    @property
    def has_leader(self) -> bool:
        """True if a leader has written a batch."""
        return self._batch_revision is not None

    @property
    def groups(self) -> list[str]:
        """The groups of all keys that were ever written."""
        return list(self._changes)

    @property
    def short_leases(self) -> set[str]:
        """The granted leases that must end during a run."""
        return set(self.granted_at) - self.long_leases

    def add_batch_header(self, revision: int) -> None:
        """Begin a leader's batch, after which the store has `revision`."""
        if self.commits and self._batch_revision not in (None, self.revision):
            self.breaches.append(f"a batch announces revision {self._batch_revision}, and ends at {self.revision}")
        self._batch_revision, self._is_new_batch = revision, True

    def add_lease_record(self, key: bytes, value: bytes | None, *, read_at: int) -> None:
        """Add the grant of a lease, or its end if `value` is None."""
        lease = key.removeprefix(LEASE_KEY_PREFIX).decode()
        if value is None:
            self.lease_ends.setdefault(lease, LeaseEnd(read_at, self._batch_revision or 0))
            if not self._is_new_batch and self.commits and self.commits[-1].ended_lease == lease:
                self.revocations[self.revision] = lease
        else:
            self.granted_at.setdefault(lease, read_at)
            if json.loads(value)["ttl"] >= _LONG_TTL_SECONDS:
                self.long_leases.add(lease)

    def add_compaction(self, value: bytes) -> None:
        """Add the record of a `Compact`."""
        self.compactions.append((self.revision, json.loads(value)["revision"]))

    def add_record(self, offset: int, key: str, value: str | None, rev: bytes | None, *, read_at: int) -> None:
        """Add a record of a user key.

        `rev` is its header `slkv-rev`: the revision, and optionally the creation revision, the number of writes and the
        lease. A record without this header is foreign if a leader has written before. Otherwise its revision comes from
        its offset.
        """
        if rev is None and self._batch_revision is not None:
            self.foreign_groups.add(group_of(key))
            return
        earlier = self._changes[group_of(key)].setdefault(key, [])
        last = earlier[-1][1] if earlier else KeyChange(key, None, None, 0)
        if rev is None:
            revision, writes, lease = offset + 1, last.writes + 1 if last.item else 1, None
        else:
            words = rev.decode().split()
            revision, writes = int(words[0]), int(words[2]) if len(words) > 2 else 1
            lease = words[3] if len(words) > 3 else None
            is_continued = revision == self.revision and not self._is_new_batch
            if self.commits and revision != self.revision + 1 and not is_continued:
                self.breaches.append(f"revision {revision} follows revision {self.revision}, at offset {offset}")
        change = KeyChange(key, None if value is None else Item(key, value, revision, lease), last.item, writes)
        earlier.append((revision, change))
        if revision == self.revision:
            self.commits[-1].changes.append(change)
        else:
            self.commits.append(Commit(revision, read_at, [change]))
        self._is_new_batch = False

    def change_at(self, key: str, revision: int) -> KeyChange | None:
        """Return the change of a key by exactly this revision; None if there is none."""
        found = self._last_change(key, revision)
        return found[1] if found and found[0] == revision else None

    def items_at(self, group: str, revision: int) -> list[Item]:
        """Return the keys of a group at a revision, sorted."""
        last_changes = (self._last_change(key, revision) for key in sorted(self._changes[group]))
        return [found[1].item for found in last_changes if found and found[1].item]

    def _last_change(self, key: str, revision: int) -> tuple[int, KeyChange] | None:
        changes = self._changes[group_of(key)].get(key, [])
        place = bisect_right(changes, revision, key=lambda entry: entry[0])
        return changes[place - 1] if place else None
