"""The section `KEYS` of a snapshot (`layout.py`): the keys in byte order, with their headers, values and origins.

A part is a MessagePack array of three items: adjacent blocks (`core/storage/blocks.py`), the large values of their
entries, and the user of each entry. The list of users is empty if the map has none. The numbers of large values and of
users belong to the donor's map, and are replaced.

Earlier releases send and expect *joined entries* in place of the blocks: one string of bytes, always with the users.

**The donor copies nothing.** It reads the live map from a cursor on. Before a key ahead of the cursor changes for the
first time, its previous value is *preserved*. So a snapshot begins in constant time, and takes memory only for these:

    the map at the snapshot    a=1  b=1  c=1       e=1
    the live map               a=2  b=1       d=2  e=2       the cursor is at b
    preserved                            c=1  d=-  e=1       "-" means that the key did not exist
    still to be sent                b=1  c=1       e=1

For a key that did not exist, the next live key is noted, and the cursor jumps there. Otherwise the cursor might never
overtake a client that appends keys quickly.

A backup reads the same state key by key, and moves the cursor itself (`service/kept_revisions.py`).

**The receiver keeps the blocks,** but reads each entry to check it. It derives the sizes, the keys of leases, the use
of quotas, and the digest. A sum from the donor would not show that the donor's blocks are wrong.
"""

import heapq
import itertools
from collections.abc import Iterator, Sequence
from typing import Final, final

import msgspec

from sharedlogkv_replica.core.keys import is_user_key
from sharedlogkv_replica.core.packed_origins import NO_PACKED_ORIGIN
from sharedlogkv_replica.core.records import LogRecord
from sharedlogkv_replica.core.revisions import is_rev, lease_of
from sharedlogkv_replica.core.snapshot.layout import PART_BYTES
from sharedlogkv_replica.core.storage import blocks
from sharedlogkv_replica.core.storage.entries import EntryCodec, WithOrigin, check_entry, key_at, size_at
from sharedlogkv_replica.core.storage.sorted_map import BLOCK_ENTRIES, SortedMap
from sharedlogkv_replica.core.storage.store import KEY_OVERHEAD_BYTES, Store
from sharedlogkv_replica.errors import BadSnapshot

_DECODER: Final = msgspec.msgpack.Decoder(tuple[list[bytes] | bytes, list[bytes], list[bytes]])

_ENTRY_BYTES: Final = 30  # approximate size of an entry, beside its key and value
_PRESERVED_BYTES: Final = 38  # the same for the memory of a preserved key
_ABSENT: Final = b""  # as the header of a preserved key: it did not exist, and its value is the next key, if any

_RELEASED_KEYS: Final = 4000  # in one step; more than a page passes

_BLOCK_WEIGHT: Final = 2048
_PRESERVED_WEIGHT: Final = PART_BYTES // 256
"""A block and a preserved key fill a part as if they had at least this many bytes. So small keys make no part slow."""


@final
class _Part:
    """The part that is being written."""

    __slots__ = ("_codec", "_has_users", "blocks", "large_values", "users", "weight")

    def __init__(self, *, has_users: bool) -> None:
        self._codec: Final = EntryCodec()  # for the preserved keys
        self._has_users: Final = has_users
        self.blocks: Final[list[bytes]] = []
        self.large_values: Final[list[bytes]] = []
        self.users: Final[list[bytes]] = []
        self.weight = 0

    def add_block(self, codec: EntryCodec, block: bytes, first_at: int, end_at: int) -> int:
        """Add entries of a block until large values and users fill the part. Return where the added entries end."""
        at, count, begins_block = first_at, 0, first_at == blocks.first_entry_at(block)
        if begins_block and end_at == len(block) and not (self._has_users or codec.count_large()):
            at = end_at  # no entry has a reference to add
        while at < end_at and self.weight < PART_BYTES:
            self._add_references(codec, block, at)
            at, count = at + size_at(block, at), count + 1
        is_whole = begins_block and at == len(block)
        self.blocks.append(block if is_whole else blocks.cut(block[first_at:at], count, count)[0])
        self.weight += max(_BLOCK_WEIGHT, at - first_at)
        return at

    def add_preserved(self, key: bytes, found: WithOrigin) -> None:
        """Add a preserved key."""
        entry = b"" if found[0] == _ABSENT else self._codec.encode(key, found[0], found[1], found[2])
        if entry:
            self.blocks.append(blocks.pack([entry]))
            self._add_references(self._codec, entry, 0)
        self.weight += max(_PRESERVED_WEIGHT, len(entry))

    def _add_references(self, codec: EntryCodec, data: bytes, at: int) -> None:
        """Add the user and the large value of the entry that begins at `at`."""
        if self._has_users:
            user = codec.find_user(data, at)
            self.users.append(user)
            self.weight += len(user)
        value = codec.find_large(data, at)
        if value is not None:
            self.large_values.append(value)
            self.weight += len(value)


@final
class KeySource:
    """Writes the section. See `Source`. Call `preserve` before each change of the store."""

    def __init__(self, store: Store, *, sends_blocks: bool) -> None:
        self._sends_blocks: Final = sends_blocks
        self.size_bytes: Final = store.data_bytes + _ENTRY_BYTES * len(store)
        self.pinned_bytes = 0
        self._map: Final = store.sorted_map
        self._preserved = SortedMap()
        self._cursor: bytes | None = b""  # the unchanged keys below it are sent; None once all are

    def preserve(self, records: Sequence[LogRecord]) -> None:
        """Keep the present values of the unsent keys that `records` are about to change."""
        cursor = self._cursor
        if cursor is None:
            return
        for _, key, _, _ in records:
            if key is not None and key >= cursor and is_user_key(key) and self._preserved.get(key) is None:
                found = self._map.get_with_origin(key)
                rev, value, origin = found or (_ABSENT, self._map.first_key(key) or b"", NO_PACKED_ORIGIN)
                self._preserved.put(key, rev, value, origin)
                self.pinned_bytes += _PRESERVED_BYTES + len(key) + len(value)

    def next_part(self) -> bytes | None:
        """See `Source`."""
        if self._cursor is None and not self._preserved:
            return None
        user_count = len(self._map.codec.users) + len(self._preserved.codec.users)
        part = _Part(has_users=user_count > 0 or not self._sends_blocks)
        while part.weight < PART_BYTES:
            cursor, changed_key = self._cursor, self._preserved.first_key(b"")
            if cursor is not None and (changed_key is None or cursor < changed_key):
                self._cursor = self._add_unchanged(part, cursor, changed_key)
            elif changed_key is not None:
                self._add_changed(part, changed_key)
            else:
                break
        if self._sends_blocks:
            return msgspec.msgpack.encode((part.blocks, part.large_values, part.users))
        joined = b"".join([block[blocks.first_entry_at(block) :] for block in part.blocks])
        return msgspec.msgpack.encode((joined, part.large_values, part.users))

    def _add_unchanged(self, part: _Part, start: bytes, end: bytes | None) -> bytes | None:
        """Add the live keys of a range. Return the first key for which the part has no room, or else `end`."""
        for block, first_at, end_at in self._map.scan_blocks(start, end):
            if first_at < end_at:
                at = first_at if part.weight >= PART_BYTES else part.add_block(self._map.codec, block, first_at, end_at)
                if at < end_at:
                    return key_at(block, at)
        return end

    def _add_changed(self, part: _Part, key: bytes) -> None:
        """Add a preserved key, and move the cursor beyond it."""
        found = self._release(key)
        rev, value, _ = found
        part.add_preserved(key, found)
        if self._cursor == key:
            self._cursor = (value or None) if rev == _ABSENT else key + b"\x00"

    def _release(self, key: bytes) -> WithOrigin:
        found = self._preserved.pop(key)
        assert found is not None, "the key is preserved"
        self.pinned_bytes -= _PRESERVED_BYTES + len(key) + len(found[1])
        return found

    def scan_visible_with_origins(self, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, WithOrigin | None]]:
        """Yield a range from the cursor on, as `PastView` does. A reader uses this and `advance`, or `next_part`."""
        preserved, live = self._preserved.scan_with_origins(start, end), self._map.scan_with_origins(start, end)
        last_key = b""
        for key, found in heapq.merge(preserved, live, key=lambda entry: entry[0]):  # a preserved key comes first
            if key != last_key:
                yield key, None if found[0] == _ABSENT else found
            last_key = key

    def advance(self, cursor: bytes) -> None:
        """Move the cursor forward, and release preserved keys below it. Later calls release the rest."""
        self._cursor = cursor
        for key in list(itertools.islice(self._preserved.scan_keys(b"", cursor), _RELEASED_KEYS)):
            self._release(key)

    def close(self) -> None:
        """See `Source`."""
        self._preserved, self._cursor, self.pinned_bytes = SortedMap(), None, 0


@final
class KeySink:
    """Loads the section into a store without keys. See `Sink`. `key_count` is the number that the head has named."""

    def __init__(self, store: Store, key_count: int) -> None:
        self._store: Final = store
        self._key_count: Final = key_count
        self._last_key = b""

    def add(self, part: memoryview) -> None:
        """See `Sink`."""
        decoded: tuple[list[bytes] | bytes, list[bytes], list[bytes]] = _DECODER.decode(part)
        # `adopt` pops from both lists, so they are reversed.
        content, large_values, users = decoded[0], decoded[1][::-1], decoded[2][::-1] or None
        members = blocks.cut(content, len(decoded[2]), BLOCK_ENTRIES) if isinstance(content, bytes) else content
        target = self._store.sorted_map
        for number, block in enumerate(members):
            blocks.check_slots(block)
            members[number] = target.codec.adopt(block, blocks.first_entry_at(block), large_values, users)
            self._count_keys(target.codec, members[number])
        if large_values or users:
            raise ValueError("a large value or a user has no entry")
        target.extend(members)
        if len(target) > self._key_count:
            raise BadSnapshot("the snapshot has more keys than it has named")

    def _count_keys(self, codec: EntryCodec, block: bytes) -> None:
        """Check the keys of a block, and count them as `Store.apply` does. This is the hot loop of the start."""
        store, last_key, at = self._store, self._last_key, blocks.first_entry_at(block)
        has_quotas, hashes = bool(store.quotas.all), codec.sum_hashes(block, at)
        while at < len(block):
            key, rev = check_entry(block, at)
            if key <= last_key or not is_user_key(key) or not is_rev(rev):
                raise BadSnapshot("the snapshot has a key that is invalid or out of order, or has an invalid revision")
            size_bytes: int = codec.count_data_bytes(block, at)
            store.data_bytes += size_bytes
            if lease_id := lease_of(rev):
                store.leases.attach(lease_id, key)
            if has_quotas:
                store.quotas.add(key, KEY_OVERHEAD_BYTES + size_bytes)
            last_key = key
            at += size_at(block, at)
        store.key_sum.add(last_key, hashes)
        self._last_key = last_key

    def finish(self) -> None:
        """See `Sink`."""
        if len(self._store) != self._key_count:
            raise BadSnapshot(f"the snapshot has {len(self._store)} keys instead of {self._key_count}")
