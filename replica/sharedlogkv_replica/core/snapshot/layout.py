"""The layout of a *snapshot*: the applied state at one position, which a *donor* sends to a new replica.

A snapshot is a series of *sections*, in the order of `Section`. A section is a series of *parts*, each of which takes
about a millisecond to write or to load. A part travels as one *piece*, or as several if it is large:

| bytes | content of a piece |
|---|---|
| 8 | checksum of the rest: XXH3, with the number of the piece as its seed |
| 1 | number of the section |
| 1 | 1 if the part continues in the next piece; otherwise 0 |
| | the bytes of the part |

The checksum finds damaged, missing and swapped pieces. Only a digest from the log finds a donor whose state is wrong.
"""

import enum
from collections import deque
from typing import Annotated, Final, Protocol, TypeAlias, final

import msgspec
from xxhash import xxh3_64_digest

from sharedlogkv_replica.errors import BadSnapshot

LAYOUT_VERSION: Final = 2
"""A replica loads only snapshots of its own version, and otherwise replays the log. Raise the version

- when the bytes of a section change, except for an optional last field, which earlier releases ignore;
- with each fix of how records are applied. Otherwise new replicas would inherit the wrong state from the old ones.

A new kind of record with a reserved key needs no new version (`reserved_records.py`).
"""

PART_BYTES: Final = 208 << 10
"""A section ends a part once it has this size. With its last block or chunk, the part usually fits one piece."""
PART_LIMIT_BYTES: Final = 64 << 20

_CHECKSUM_BYTES: Final = 8
_CONTENT_AT: Final = _CHECKSUM_BYTES + 2
_CONTENT_LIMIT_BYTES: Final = 256 << 10
PIECE_LIMIT_BYTES: Final = _CONTENT_AT + _CONTENT_LIMIT_BYTES

Count: TypeAlias = Annotated[int, msgspec.Meta(ge=0, lt=1 << 62)]
"""A number in a snapshot that can't be negative."""


class Section(enum.IntEnum):
    """The sections, in their order. `HEAD` and `END` have one part, and the others any number."""

    HEAD = 0
    RESERVED_RECORDS = 1
    KEYS = 2
    LEASES = 3
    HISTORY = 4
    REQUEST_IDS = 5
    END = 6


class Source(Protocol):
    """Writes one section, as the state was when the source was created."""

    @property
    def size_bytes(self) -> int:
        """Approximate size of all parts."""

    @property
    def pinned_bytes(self) -> int:
        """Approximate memory that only this source keeps in use, because the state has changed meanwhile."""

    def next_part(self) -> bytes | None:
        """Return the next part, and release its data; None after the last one."""

    def close(self) -> None:
        """Release all data."""


class Sink(Protocol):
    """Loads one section, after all earlier ones. It must expect any bytes, and raises `BadSnapshot` for wrong ones."""

    def add(self, part: memoryview) -> None:
        """Load the next part."""

    def finish(self) -> None:
        """Note that the section has ended."""


class Head(msgspec.Struct, frozen=True, gc=False):
    """The first part of a snapshot. It follows one byte with `LAYOUT_VERSION`.

    Attributes:
        log_id: id of the log.
        position: the snapshot has all records below this position.
        gapless_from: see `Completeness`.
        intact_from: see `Completeness`.
        staleness_ms: the state had every write that was acknowledged this long before the snapshot.
        keys: number of keys.
        leases: number of granted leases.
        store_bytes: the donor's `Store.memory_bytes`.
        size_bytes: approximate size of all parts.
    """

    log_id: str
    position: Count
    gapless_from: Count
    intact_from: Count
    staleness_ms: Count
    keys: Count
    leases: Count
    store_bytes: Count
    size_bytes: Count


def encode_head(head: Head) -> bytes:
    """Return the part of the section `HEAD`."""
    return bytes([LAYOUT_VERSION]) + msgspec.msgpack.encode(head)


def decode_head(part: memoryview) -> Head:
    """Decode the part of the section `HEAD`. Raises `BadSnapshot`, or an error of msgspec."""
    if part[0] != LAYOUT_VERSION:
        raise BadSnapshot(f"the snapshot has the layout {part[0]}, and this replica reads the layout {LAYOUT_VERSION}")
    head = msgspec.msgpack.decode(part[1:], type=Head)
    if max(head.gapless_from, head.intact_from) > head.position:
        raise BadSnapshot("the snapshot names a gap after its own position")
    return head


@final
class PieceCutter:
    """Cuts the parts of one snapshot into pieces. Its length is the number of pieces that wait."""

    def __init__(self) -> None:
        self._waiting: deque[tuple[Section, bool, memoryview]] = deque()
        self._number = 0

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, section: Section, part: bytes) -> None:
        """Add the next part."""
        for at in range(0, len(part) or 1, _CONTENT_LIMIT_BYTES):
            end = at + _CONTENT_LIMIT_BYTES
            self._waiting.append((section, end < len(part), memoryview(part)[at:end]))

    def take(self) -> bytes:
        """Return the next piece. One must wait."""
        section, continues, content = self._waiting.popleft()
        rest = bytes([section, continues]) + content
        self._number += 1
        return xxh3_64_digest(rest, self._number) + rest


@final
class PieceJoiner:
    """Checks the pieces of one snapshot, and joins them to parts."""

    def __init__(self) -> None:
        self._contents: list[memoryview] = []  # of the unfinished part
        self._number = 0

    def add(self, piece: bytes | memoryview) -> tuple[Section, memoryview] | None:
        """Add the next piece. Return the part that it ends, with its section; None if the part continues.

        Raises:
            BadSnapshot: the piece is damaged, or is not the next one.
        """
        self._number += 1
        if not _CONTENT_AT <= len(piece) <= PIECE_LIMIT_BYTES:
            raise BadSnapshot(f"piece {self._number} of the snapshot has an impossible size of {len(piece)} bytes")
        if piece[:_CHECKSUM_BYTES] != xxh3_64_digest(memoryview(piece)[_CHECKSUM_BYTES:], self._number):
            raise BadSnapshot(f"piece {self._number} of the snapshot has a wrong checksum")
        section, continues = piece[_CHECKSUM_BYTES:_CONTENT_AT]
        if section > Section.END or continues > 1:
            raise BadSnapshot(f"piece {self._number} of the snapshot has an unknown kind")
        self._contents.append(memoryview(piece)[_CONTENT_AT:])
        if len(self._contents) * _CONTENT_LIMIT_BYTES > PART_LIMIT_BYTES:
            raise BadSnapshot(f"a part of the snapshot has more than {PART_LIMIT_BYTES} bytes")
        if continues:
            return None
        contents, self._contents = self._contents, []
        return Section(section), contents[0] if len(contents) == 1 else memoryview(b"".join(contents))
