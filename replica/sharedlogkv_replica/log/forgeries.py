"""The records of an encrypted log that are not authentic. The reader leaves them out, but compaction does not.

A forged record with the name of a real one *displaces* it: compaction keeps only the newest record of a name. The name
stays displaced until an authentic record has it again. All other forged records are *noise*.

| step | where |
|---|---|
| The reader notes each forged record that has the form of a name. | `log/encrypted/record_cipher.py` |
| The replica looks for the key with this name in its map. | `replication/follow/displaced_keys.py` |
| A complete leader *repeats* the key's record, or deletes a name without a key. | `commit/recovery_writer.py` |

Until the last step, a replica that has the key has the last copy.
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
        key: the key with this name; empty if the map has none, and None until the replica has looked.
        may_be_lost: True if compaction may have removed the real record before this replica could read it.
    """

    offset: Offset
    logged_ms: int
    key: bytes | None = None
    may_be_lost: bool = False


@final
class Forgeries:
    """The forged records that one map has passed.

    Attributes:
        displaced: the displaced names.
        has_overflowed: True if `displaced` has had no room for a name.
        repaired_at: offset of the last record that has ended a displacement; -1 if there is none.
        found: set at each displacing record.
    """

    def __init__(self) -> None:
        self.displaced: Final[dict[bytes, Displacement]] = {}
        self.has_overflowed = False
        self.repaired_at = -1
        self.found: Final = asyncio.Event()

    def clear(self) -> None:
        """Forget all records, because the log is read again."""
        self.displaced.clear()
        self.has_overflowed, self.repaired_at = False, -1

    def note_forged(self, name: bytes, offset: Offset, logged_ms: int) -> None:
        """Note a forged record that may have the name of a real one."""
        if name in self.displaced or len(self.displaced) < NAMES_LIMIT:
            self.displaced.setdefault(name, Displacement(offset, logged_ms)).offset = offset
            self.found.set()
        else:
            self.has_overflowed = True

    def note_authentic(self, name: bytes, offset: int) -> None:
        """Note an authentic record that was read or appended."""
        if name in self.displaced and self.displaced[name].offset < offset:
            del self.displaced[name]
            self.repaired_at = max(self.repaired_at, offset)

    @property
    def has_last_copy(self) -> bool:
        """True if compaction may remove a record that the map has."""
        return self.has_overflowed or any(each.key for each in self.displaced.values())

    @property
    def may_lack_records(self) -> bool:
        """True if the map may lack a displaced record."""
        return any(each.may_be_lost for each in self.displaced.values())
