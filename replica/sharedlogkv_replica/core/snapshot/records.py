r"""A snapshot as records of the log. Each record is a deletion, and has its data in the header `slkv-rev`.

| key | header | data |
|---|---|---|
| `\0Slkv/snapshot/NUMBER`, from 0 on | `POSITION MARK DATA` | a part of a piece (`layout.py`), in base64 |

`POSITION` tells the records of two snapshots apart. `MARK` is `+` if the piece continues, and otherwise `.`. An empty
piece ends the snapshot.

Deletions have these advantages:

- A map keeps nothing of them, and its digest does not change. This is also true for earlier releases.
- Compaction replaces them with the next snapshot, and removes the last one after `delete.retention.ms`.
- So a snapshot lasts as long as the deletions that a start may skip.
- Kafka removes deletions in log order. So while a snapshot exists, all deletions after it exist too.
"""

import binascii
from collections.abc import Iterator
from typing import Final, final

from sharedlogkv_replica.core.keys import SNAPSHOT_PREFIX
from sharedlogkv_replica.core.records import Entry, LogRecord
from sharedlogkv_replica.errors import BadSnapshot

_CONTINUES: Final = b"+"
_ENDS: Final = b"."


@final
class RecordCutter:
    """Cuts the pieces of the snapshot at `position` into records, each with `data_bytes` of a piece at most."""

    def __init__(self, position: int, *, data_bytes: int) -> None:
        self._position = position
        self._data_bytes = data_bytes
        self._number = 0

    def cut(self, piece: bytes) -> Iterator[Entry]:
        """Yield the records of the next piece."""
        for at in range(0, len(piece) or 1, self._data_bytes):
            end = at + self._data_bytes
            mark = _CONTINUES if end < len(piece) else _ENDS
            data = binascii.b2a_base64(memoryview(piece)[at:end], newline=False)
            yield Entry(b"%b%d" % (SNAPSHOT_PREFIX, self._number), None, b"%d %b %b" % (self._position, mark, data))
            self._number += 1


@final
class RecordJoiner:
    """Joins the records of one snapshot to its pieces. The first record must be the snapshot's first one."""

    def __init__(self) -> None:
        self._position: bytes | None = None
        self._number = 0
        self._parts: list[bytes] = []

    def add(self, record: LogRecord) -> bytes | None:
        """Add the log's next record. Return the piece that it ends, if any. Raises `BadSnapshot`."""
        _, key, _, header = record
        is_snapshot = key is not None and key.startswith(SNAPSHOT_PREFIX)
        position, _, rest = (header or b"").partition(b" ") if is_snapshot else (None, b"", b"")
        if self._position is not None and position != self._position:
            return None
        if key != b"%b%d" % (SNAPSHOT_PREFIX, self._number):
            raise BadSnapshot(f"the log no longer has record {self._number} of the snapshot")
        mark, _, data = rest.partition(b" ")
        try:
            self._parts.append(binascii.a2b_base64(data))
        except binascii.Error as error:
            raise BadSnapshot(f"record {self._number} of the snapshot is malformed") from error
        self._position, self._number = position, self._number + 1
        if mark == _CONTINUES:
            return None
        parts, self._parts = self._parts, []
        return b"".join(parts)
