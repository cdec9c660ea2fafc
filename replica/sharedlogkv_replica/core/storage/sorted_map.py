"""Keys in byte order with their headers and values: a B+ tree with three levels. See ADR 20.

The leaves are blocks (`blocks.py`), and a *group* is a list of adjacent blocks. Each block and each group covers the
keys from its own lower *bound* up to the next bound (`bounds.py`). No key has a Python object of its own.

Invariants:
    1. The bounds of all blocks strictly ascend, and the first is the empty string. A group has its first block's bound.
    2. A block has at most `block_entries` entries, and at least a third of that unless it is the only block.
    3. A group has at most `group_blocks` blocks, and at least a third of that unless it is the only group.
"""

from collections.abc import Iterator
from typing import Final, final

from sharedlogkv_replica.core.packed_origins import PackedOrigin
from sharedlogkv_replica.core.storage import blocks
from sharedlogkv_replica.core.storage.bounds import Bounds
from sharedlogkv_replica.core.storage.entries import EntryCodec, Versioned, WithOrigin, key_at, size_at
from sharedlogkv_replica.core.storage.garbage import Garbage, untrack

BLOCK_ENTRIES: Final = 24  # a write copies its block, and each block costs about 130 bytes
GROUP_BLOCKS: Final = 512


@final
class _Group:
    """Adjacent blocks with their bounds."""

    __slots__ = ("blocks", "bounds", "key_count")

    def __init__(self, bounds: list[bytes], members: list[bytes]) -> None:
        untrack(members)
        self.bounds: Final = Bounds(bounds)
        self.blocks: Final = members
        self.key_count = _count_entries(members)


@final
class SortedMap:
    """Map from keys to headers, values and origins.

    Args:
        block_entries: from 3 to 254.
        group_blocks: at least 6.

    Attributes:
        codec: encodes the entries of this map.
    """

    __slots__ = ("_block_entries", "_bounds", "_group_blocks", "_groups", "_length", "codec")

    def __init__(self, block_entries: int = BLOCK_ENTRIES, group_blocks: int = GROUP_BLOCKS) -> None:
        self.codec: Final = EntryCodec()
        self._block_entries: Final = block_entries
        self._group_blocks: Final = group_blocks
        self._bounds = Bounds([b""])
        self._groups = [_Group([b""], [blocks.EMPTY])]
        self._length = 0

    def __len__(self) -> int:
        return self._length

    # --- reading ---

    def get(self, key: bytes) -> Versioned | None:
        """Return header and value of a key; None if it does not exist."""
        group = self._groups[self._bounds.find(key)]
        block = group.blocks[group.bounds.find(key)]
        _, at = blocks.find(block, key)
        return None if at == blocks.NOT_FOUND else self.codec.decode(block, at)

    def get_with_origin(self, key: bytes) -> WithOrigin | None:
        """Return the result of `get` with the origin."""
        group_number, number = self._locate(key)
        block = self._groups[group_number].blocks[number]
        _, at = blocks.find(block, key)
        return None if at == blocks.NOT_FOUND else self.codec.decode_with_origin(block, at)

    def scan(self, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, Versioned]]:
        """Yield the keys from `start` (inclusive) to `end` (exclusive), with their headers and values.

        None as `end` means no upper bound. The map must not change before the iteration has ended.
        """
        for block, first_at, end_at in self.scan_blocks(start, end):
            at = first_at
            while at < end_at:
                yield key_at(block, at), self.codec.decode(block, at)
                at += size_at(block, at)

    def scan_with_origins(self, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, WithOrigin]]:
        """Yield the results of `scan` with their origins."""
        for block, first_at, end_at in self.scan_blocks(start, end):
            at = first_at
            while at < end_at:
                yield key_at(block, at), self.codec.decode_with_origin(block, at)
                at += size_at(block, at)

    def scan_keys(self, start: bytes, end: bytes | None) -> Iterator[bytes]:
        """Yield the keys of `scan`."""
        for block, first_at, end_at in self.scan_blocks(start, end):
            at = first_at
            while at < end_at:
                yield key_at(block, at)
                at += size_at(block, at)

    def first_key(self, start: bytes) -> bytes | None:
        """Return the lowest key from `start` on; None if there is none."""
        group_number, number = self._locate(start)
        members = self._groups[group_number].blocks
        block = members[number]
        at = blocks.seek(block, start)[1] if start else blocks.first_entry_at(block)
        if at < len(block):
            return key_at(block, at)
        if number + 1 < len(members):
            block = members[number + 1]
        elif group_number + 1 < len(self._groups):
            block = self._groups[group_number + 1].blocks[0]
        else:
            return None
        return key_at(block, blocks.first_entry_at(block))

    def last_key(self) -> bytes:
        """Return the highest key; empty if there is none."""
        return key_at(blocks.unpack(self._groups[-1].blocks[-1])[-1], 0) if self._length else b""

    def count(self, start: bytes, end: bytes | None) -> int:
        """Return the number of keys that `scan` would yield. It visits the blocks of two groups at most."""
        if end is not None and end <= start:
            return 0
        first_group, first_block = self._locate(start)
        last_group, last_block = self._locate(end)
        first, last = self._groups[first_group].blocks, self._groups[last_group].blocks
        count = blocks.count_entries(last[last_block]) if end is None else blocks.seek(last[last_block], end)[0]
        count -= blocks.seek(first[first_block], start)[0]
        if first_group == last_group:
            return count + _count_entries(first[first_block:last_block])
        for number in range(first_group + 1, last_group):
            count += self._groups[number].key_count
        return count + _count_entries(first[first_block:]) + _count_entries(last[:last_block])

    def _locate(self, key: bytes | None) -> tuple[int, int]:
        """Return the number of the group that covers `key`, and of the block in it. None is above all keys."""
        if key is None:
            return len(self._groups) - 1, len(self._groups[-1].blocks) - 1
        group_number = self._bounds.find(key)
        return group_number, self._groups[group_number].bounds.find(key)

    def scan_blocks(self, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, int, int]]:
        """Yield the blocks of a range, each with the beginning and the end of its entries in the range."""
        first_group, first_block = self._locate(start)
        last_group, last_block = self._locate(end)
        for group_number in range(first_group, last_group + 1):
            members = self._groups[group_number].blocks
            is_first, is_last = group_number == first_group, group_number == last_group
            for number in range(first_block if is_first else 0, last_block + 1 if is_last else len(members)):
                block = members[number]
                at, end_at = blocks.first_entry_at(block), len(block)
                if is_first and number == first_block:
                    at = blocks.seek(block, start)[1]
                if is_last and number == last_block and end is not None:
                    end_at = blocks.seek(block, end)[1]
                yield block, at, end_at

    # --- changing ---

    def put(self, key: bytes, rev: bytes, value: bytes, origin: PackedOrigin) -> WithOrigin | None:
        """Write a key, and return its previous header, value and origin. `EntryCodec.encode` has limits."""
        return self._write(key, self.codec.encode(key, rev, value, origin))

    def pop(self, key: bytes) -> WithOrigin | None:
        """Remove a key, and return its header, value and origin; None if it did not exist."""
        return self._write(key, b"")

    def extend(self, new_blocks: list[bytes]) -> None:
        """Add sorted blocks with entries of `codec`, whose keys are above all keys of the map.

        A block stays as it is, unless it fits into its neighbour, or would break invariant 2.
        """
        group_number, number = self._locate(None)
        group, most = self._groups[group_number], self._block_entries
        members = [group.blocks[number]]
        for block in new_blocks:
            count, last_count = blocks.count_entries(block), blocks.count_entries(members[-1])
            group.key_count += count
            self._length += count
            if last_count + count <= most:
                members[-1] = blocks.join(members[-1], block)
            elif count <= most and min(count, last_count) >= most // 3:
                members.append(block)
            else:
                members.extend(self.pack(blocks.unpack(members.pop()) + blocks.unpack(block)))
        self._replace_blocks(group_number, number, number + 1, members)

    def pack(self, entries: list[bytes]) -> list[bytes]:
        """Return as few blocks as the sorted `entries` need in this map."""
        return [blocks.pack(part) for part in divide(entries, self._block_entries)]

    def clear(self, garbage: Garbage) -> None:
        """Remove all keys, and leave them to `garbage`."""
        for group in self._groups:
            garbage.add([group.bounds.keys, group.blocks])
        self.codec.clear(garbage)
        self._bounds, self._groups, self._length = Bounds([b""]), [_Group([b""], [blocks.EMPTY])], 0

    def _write(self, key: bytes, entry: bytes) -> WithOrigin | None:
        """Replace the entry of `key`, and return the previous one, decoded. An empty `entry` deletes the key."""
        group_number, number = self._locate(key)
        group = self._groups[group_number]
        block = group.blocks[number]
        index, at = blocks.find(block, key)
        previous = None if at == blocks.NOT_FOUND else self.codec.release(block, at)
        if previous is None:
            index, at = blocks.seek(block, key)
        changed = group.blocks[number] = blocks.splice(block, index, at, removes=previous is not None, entry=entry)
        count = blocks.count_entries(changed)
        growth = count - blocks.count_entries(block)
        group.key_count += growth
        self._length += growth
        if count > self._block_entries:
            self._replace_blocks(group_number, number, number + 1, self.pack(blocks.unpack(changed)))
        elif count < self._block_entries // 3 and len(group.blocks) > 1:
            left = max(0, number - 1)
            entries = blocks.unpack(group.blocks[left]) + blocks.unpack(group.blocks[left + 1])
            self._replace_blocks(group_number, left, left + 2, self.pack(entries))
        return previous

    def _replace_blocks(self, group_number: int, first: int, end: int, members: list[bytes]) -> None:
        group = self._groups[group_number]
        group.blocks[first:end] = members
        group.bounds.replace(first + 1, end, [key_at(block, blocks.first_entry_at(block)) for block in members[1:]])
        if len(group.blocks) > self._group_blocks:
            self._regroup(group_number, group_number + 1)
        elif len(group.blocks) < self._group_blocks // 3 and len(self._groups) > 1:
            left = max(0, group_number - 1)
            self._regroup(left, left + 2)

    def _regroup(self, first: int, end: int) -> None:
        """Replace the groups from `first` to `end` by as few groups as their blocks need."""
        groups = self._groups[first:end]
        bounds = divide([bound for group in groups for bound in group.bounds.keys], self._group_blocks)
        members = divide([block for group in groups for block in group.blocks], self._group_blocks)
        self._groups[first:end] = [_Group(bounds[number], members[number]) for number in range(len(bounds))]
        self._bounds.replace(first, end, [part[0] for part in bounds])


def divide(items: list[bytes], most: int) -> list[list[bytes]]:
    """Divide `items` evenly into as few parts of up to `most` items as possible, but at least into one part."""
    count = max(1, (len(items) + most - 1) // most)
    return [items[len(items) * part // count : len(items) * (part + 1) // count] for part in range(count)]


def _count_entries(members: list[bytes]) -> int:
    count = 0
    for block in members:
        count += blocks.count_entries(block)
    return count
