"""The real records of an encrypted log that compaction would replace with forged ones.

A record's *name* is its Kafka key, which is a hash of the real key. Compaction keeps only the newest record of a name.
So a name is *displaced* while its newest record is forged. Forged records with any other Kafka key are *noise*.

| step | where |
|---|---|
| The reader notes each forged record that has the form of a name. | `log/encrypted/record_cipher.py` |
| The replica looks for the key with this name in its map. | `replication/follow/displaced_keys.py` |
| A complete leader *repeats* the key's record, or deletes a name without a key. | `commit/recovery_writer.py` |

Until the last step, a replica that has the key has the last copy.

A forged record may also displace a deletion. The leader finds no key with that name, so it deletes the name. This
changes no map. A replica that has missed the real deletion replays the log (`replication/follow/record_gate.py`).
"""

import asyncio
from dataclasses import dataclass
from typing import Final, final

from sharedlogkv_replica.core.records import Offset

NAMES_LIMIT: Final = 100_000
"""Limits the memory that a writer of the topic can fill. After more displaced names, only a rescue is safe."""


@dataclass(slots=True)
class Displacement:
    """A displaced name.

    Attributes:
        offset: offset of the newest forged record with this name.
        logged_ms: the log's time of the oldest one.
        may_be_real: True if release 0.4.0 may have written it, under a key that is neither announced nor loaded.
        key: the map's key with this name. It is None until the look-up, and empty if the look-up has found none.
        may_be_lost: True if compaction may have removed the real record before this replica could read it.
    """

    offset: Offset
    logged_ms: int
    may_be_real: bool
    key: bytes | None = None
    may_be_lost: bool = False


@final
class Displacements:
    """The names that are displaced in the part of the log that was read.

    Attributes:
        by_name: the displaced names.
        deleted_names: the names whose newest record is a leader's deletion of the name. The follower empties it.
        forged_at: offset of the last displacing record; -1 if there is none.
        is_in_use: True from the first displacing record or deletion of a name on.
        has_overflowed: True if `by_name` has had no room for a name.
        repaired_at: offset of the last record that has ended a displacement; -1 if there is none.
        found: set at each displacing record.
    """

    def __init__(self) -> None:
        self.by_name: Final[dict[bytes, Displacement]] = {}
        self.deleted_names: Final[set[bytes]] = set()
        self.has_overflowed = self.is_in_use = False
        self.forged_at = self.repaired_at = -1
        self.found: Final = asyncio.Event()

    def clear(self) -> None:
        """Forget all records, because the log is read again."""
        self.by_name.clear()
        self.deleted_names.clear()
        self.has_overflowed = self.is_in_use = False
        self.forged_at = self.repaired_at = -1

    def note_forged(self, name: bytes, offset: Offset, logged_ms: int, *, may_be_real: bool) -> None:
        """Note a forged record that may have the name of a real one."""
        self.is_in_use, self.forged_at = True, offset
        if name in self.by_name or len(self.by_name) < NAMES_LIMIT:
            self.by_name.setdefault(name, Displacement(offset, logged_ms, may_be_real)).offset = offset
            self.found.set()
        else:
            self.has_overflowed = True

    def note_authentic(self, name: bytes, offset: int, *, is_deleted: bool = False) -> None:
        """Note an authentic record that was read or appended. `is_deleted` is True for the deletion of a name."""
        self.is_in_use = True
        self.deleted_names.discard(name)
        if is_deleted and len(self.deleted_names) < NAMES_LIMIT:
            self.deleted_names.add(name)
        if name in self.by_name and self.by_name[name].offset < offset:
            del self.by_name[name]
            self.repaired_at = max(self.repaired_at, offset)

    @property
    def has_last_copy(self) -> bool:
        """True if compaction may remove a record that the map has."""
        return self.has_overflowed or any(each.key for each in self.by_name.values())

    @property
    def may_lack_records(self) -> bool:
        """True if the map may lack a displaced record."""
        return any(each.may_be_lost for each in self.by_name.values())
