"""A *block* is one bytes object with a few entries (`entries.py`) in the order of their keys. A write replaces it.

    number of entries (1 byte) | a copy of each entry's slot | the entries

The slots lie together, so a lookup reads them and one entry, and causes few cache misses.
"""

import struct
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from sharedlogkv_replica.core.storage.entries import SLOT_BYTES, key_at, size_at, tag_of

if TYPE_CHECKING:
    from mypy_extensions import i64  # see `bounds.py`

EMPTY: Final = b"\x00"
NOT_FOUND: Final = -1

_COUNTS: Final = [bytes([count]) for count in range(256)]
_SLOT_PACKERS: Final[dict[int, Callable[..., bytes]]] = {}  # by the number of entries


def pack(entries: list[bytes]) -> bytes:
    """Return the block of up to 255 sorted entries."""
    count = len(entries)
    pack_slots = _SLOT_PACKERS.get(count)
    if pack_slots is None:  # `struct` cuts each entry to its slot, several times faster than slices do
        pack_slots = _SLOT_PACKERS[count] = struct.Struct(f"{SLOT_BYTES}s" * count).pack
    return b"".join([_COUNTS[count], pack_slots(*entries), *entries])


def join(low: bytes, high: bytes) -> bytes:
    """Return one block with the entries of two adjacent blocks. Together they may have up to 255."""
    low_at, high_at = first_entry_at(low), first_entry_at(high)
    return b"%b%b%b%b%b" % (_COUNTS[low[0] + high[0]], low[1:low_at], high[1:high_at], low[low_at:], high[high_at:])


def check_slots(block: bytes) -> None:
    """Raise `ValueError` or `IndexError` unless the slots describe the entries."""
    slots_end: i64 = first_entry_at(block)
    slot_at: i64 = 1
    at = slots_end
    while slot_at < slots_end:
        low: i64 = block[slot_at + 1]
        high: i64 = block[slot_at + 2]
        if block[slot_at] != block[at] or low != block[at + 1] or high != block[at + 2]:
            raise ValueError("a slot differs from its entry")
        at += high << 8 | low
        slot_at += SLOT_BYTES
    if at != len(block):
        raise ValueError("the slots do not cover their block")


def cut(entries: bytes, count: int, most: int) -> list[bytes]:
    """Divide `count` joined entries evenly into as few blocks of up to `most` entries as possible, but at least one.

    Raises:
        IndexError, ValueError: `count` is wrong.
    """
    members: list[bytes] = []
    block_count, at = max(1, (count + most - 1) // most), 0
    for number in range(block_count):
        length, first_at = count * (number + 1) // block_count - count * number // block_count, at
        parts = [_COUNTS[length]]
        for _ in range(length):
            parts.append(entries[at : at + SLOT_BYTES])
            at += size_at(entries, at)
        parts.append(entries[first_at:at])
        members.append(b"".join(parts))
    if at != len(entries):
        raise ValueError("the number of the entries is wrong")
    return members


def unpack(block: bytes) -> list[bytes]:
    """Return the entries of a block."""
    entries: list[bytes] = []
    at = first_entry_at(block)
    while at < len(block):
        end = at + size_at(block, at)
        entries.append(block[at:end])
        at = end
    return entries


def count_entries(block: bytes) -> int:
    """Return the number of entries in a block."""
    return block[0]


def first_entry_at(block: bytes) -> int:
    """Return where the first entry begins."""
    return 1 + SLOT_BYTES * block[0]


def find(block: bytes, key: bytes) -> tuple[int, int]:
    """Return the number of entries before the entry of `key`, and where it begins. Both may be `NOT_FOUND`."""
    tag, at, slot_at = tag_of(key), first_entry_at(block), 1
    for index in range(block[0]):
        if block[slot_at] == tag and key_at(block, at) == key:
            return index, at
        at += size_at(block, slot_at)
        slot_at += SLOT_BYTES
    return NOT_FOUND, NOT_FOUND


def seek(block: bytes, key: bytes) -> tuple[int, int]:
    """Return the number of entries below `key`, and where they end."""
    low, high, low_at = 0, block[0], first_entry_at(block)
    while low < high:
        middle, at = (low + high) // 2, low_at
        for index in range(low, middle):
            at += size_at(block, 1 + SLOT_BYTES * index)
        if key_at(block, at) < key:
            low, low_at = middle + 1, at + size_at(block, at)
        else:
            high = middle
    return low, low_at


def splice(block: bytes, index: int, at: int, *, removes: bool, entry: bytes) -> bytes:
    """Return a changed copy of a block.

    Args:
        block: the block.
        index: number of the entries before the change.
        at: where these entries end.
        removes: True to remove the next entry.
        entry: the entry to insert; empty for none.
    """
    slot_at = slot_end = 1 + SLOT_BYTES * index
    count, end = block[0] + (1 if entry else 0), at
    if removes:
        count, slot_end, end = count - 1, slot_at + SLOT_BYTES, at + size_at(block, at)
    return b"%b%b%b%b%b%b" % (
        _COUNTS[count],
        block[1:slot_at],
        entry[:SLOT_BYTES],
        block[slot_end:at],
        entry,
        block[end:],
    )
