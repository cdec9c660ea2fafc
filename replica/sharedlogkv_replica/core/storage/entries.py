"""An *entry* is a key with its header `slkv-rev`, its value and its origin, as a string of bytes.

| bytes | content |
|---|---|
| 1 | *tag*: eight bits of the key's hash, which are the same in every process |
| 2 | size of the entry |
| 2 | size of the key |
| 1 | size of the header, plus 128 if the value is large |
| 2 | number of the user (`user_table.py`) |
| 6 | time of the change (`core/packed_origins.py`) |
| | key, header and value |

Sizes and numbers are little-endian. A *large* value stays an object of its own, which the history and responses share.
Its entry has a number in its place.

Snapshots contain entries, so a change of these bytes needs a higher `LAYOUT_VERSION` (`core/snapshot/layout.py`).
"""

from array import array
from typing import Final, TypeAlias, final

from xxhash import xxh32_intdigest

from sharedlogkv_replica.core.packed_origins import TIME_BYTES, PackedOrigin
from sharedlogkv_replica.core.records import USER_LIMIT_BYTES
from sharedlogkv_replica.core.storage.entry_hash import JOINED_VALUE_BYTES, hash_entry, hash_joined
from sharedlogkv_replica.core.storage.garbage import Garbage, untrack
from sharedlogkv_replica.core.storage.user_table import UserTable

Versioned: TypeAlias = tuple[bytes, bytes]
"""Header `slkv-rev` and value of a key (`core/revisions.py`). The version of a key is the revision in this header."""

WithOrigin: TypeAlias = tuple[bytes, bytes, PackedOrigin]
"""Header, value and origin of a key. Most reads need no origin, and save the time to decode it."""

INLINE_VALUE_BYTES: Final = 512
"""A longer value is large."""

SLOT_BYTES: Final = 3
"""Tag and size, with which an entry begins."""

_USER_AT: Final = 6
_TIME_AT: Final = 8
_KEY_AT: Final = _TIME_AT + TIME_BYTES
_IS_LARGE: Final = 128
_NUMBER_BYTES: Final = 4

_xxh32: Final = xxh32_intdigest  # compiled code looks up an imported name at each call


def tag_of(key: bytes) -> int:
    """Return the tag of a key. It needs no secret, because equal tags only make a lookup compare one block's keys."""
    return _xxh32(key) & 0xFF


def size_at(data: bytes, at: int) -> int:
    """Return the size of the entry whose slot begins at `at`."""
    return data[at + 1] + data[at + 2] * 256


def key_at(data: bytes, at: int) -> bytes:
    """Return the key of the entry that begins at `at`."""
    return data[at + _KEY_AT : at + _KEY_AT + data[at + 3] + data[at + 4] * 256]


def check_entry(data: bytes, at: int) -> tuple[bytes, bytes]:
    """Return key and header of the entry that begins at `at`. Raises `ValueError` if its tag would hide the key."""
    key = key_at(data, at)
    if data[at] != tag_of(key):
        raise ValueError("an entry has a wrong tag")
    rev_at = at + _KEY_AT + len(key)
    return key, data[rev_at : rev_at + data[at + 5] % _IS_LARGE]


@final
class EntryCodec:
    """Encodes and decodes the entries of one map, and holds their large values and the names of their users.

    Attributes:
        users: the names.
    """

    def __init__(self) -> None:
        self._values = _create_values()
        self._free_numbers = array("I")
        self.users = UserTable()

    def count_large(self) -> int:
        """Return the number of large values."""
        return len(self._values) - len(self._free_numbers)

    def encode(self, key: bytes, rev: bytes, value: bytes, origin: PackedOrigin) -> bytes:
        """Return a new entry. `key` has at most `KEY_LIMIT_BYTES`, and `rev` has less than 128 bytes."""
        rev_field = len(rev)
        if len(value) > INLINE_VALUE_BYTES:
            rev_field += _IS_LARGE
            value = self._hold(value).to_bytes(_NUMBER_BYTES, "little")
        size = _KEY_AT + len(key) + len(rev) + len(value)
        fields = tag_of(key) | size << 8 | len(key) << 24 | rev_field << 40 | self.users.hold(origin[TIME_BYTES:]) << 48
        head = fields.to_bytes(_TIME_AT, "little")
        return b"%b%b%b%b%b" % (head, origin[:TIME_BYTES], key, rev, value)  # compiled, this beats `join`

    def decode(self, data: bytes, at: int) -> Versioned:
        """Return header and value of the entry that begins at `at`."""
        rev_at, rev_field = at + _KEY_AT + data[at + 3] + data[at + 4] * 256, data[at + 5]
        if rev_field < _IS_LARGE:
            return data[rev_at : rev_at + rev_field], data[rev_at + rev_field : at + size_at(data, at)]
        return data[rev_at : rev_at + rev_field - _IS_LARGE], self._values[_number_at(data, at)]

    def decode_with_origin(self, data: bytes, at: int) -> WithOrigin:
        """Return header, value and origin of the entry that begins at `at`."""
        rev, value = self.decode(data, at)
        return rev, value, PackedOrigin(data[at + _TIME_AT : at + _KEY_AT] + self.find_user(data, at))

    def find_user(self, data: bytes, at: int) -> bytes:
        """Return the user of the entry that begins at `at`; empty if it is unknown."""
        return self.users.get(_user_number_at(data, at))

    def find_large(self, data: bytes, at: int) -> bytes | None:
        """Return the value of the entry that begins at `at`, if it is large."""
        return None if data[at + 5] < _IS_LARGE else self._values[_number_at(data, at)]

    def count_data_bytes(self, data: bytes, at: int) -> int:
        """Return the size of key and value of the entry that begins at `at`."""
        size, large = size_at(data, at) - _KEY_AT - data[at + 5] % _IS_LARGE, self.find_large(data, at)
        return size if large is None else size - _NUMBER_BYTES + len(large)

    def hash(self, data: bytes, at: int = 0) -> int:
        """Return the `hash_entry` of the entry that begins at `at`. A small value needs no decoding for this."""
        key_bytes, rev_field, size = data[at + 3] + data[at + 4] * 256, data[at + 5], size_at(data, at)
        if rev_field < _IS_LARGE and size - _KEY_AT - key_bytes - rev_field <= JOINED_VALUE_BYTES:
            return hash_joined(data[at + _KEY_AT : at + size], key_bytes, rev_field)
        rev, value = self.decode(data, at)
        return hash_entry(key_at(data, at), rev, value)

    def adopt(self, data: bytes, large_values: list[bytes], users: list[bytes]) -> bytes:
        """Hold the large values and users of the joined entries of another map. Return the entries with new numbers.

        Args:
            data: the entries.
            large_values: the values of the entries that have a large one.
            users: the user of each entry.

        Raises:
            IndexError, ValueError: the sizes of the entries are wrong, or they have other large values or users.
        """
        adopted = bytearray(data)
        at = count = large_count = 0
        while at < len(data):
            is_large, end = data[at + 5] >= _IS_LARGE, at + size_at(data, at)
            value_bytes = end - (at + _KEY_AT + data[at + 3] + data[at + 4] * 256 + data[at + 5] % _IS_LARGE)
            if end > len(data) or not 0 <= value_bytes <= INLINE_VALUE_BYTES:
                raise ValueError("the sizes of an entry do not fit")
            if is_large:
                value = large_values[large_count]
                if value_bytes != _NUMBER_BYTES or len(value) <= INLINE_VALUE_BYTES:
                    raise ValueError("an entry has no large value")
                adopted[end - _NUMBER_BYTES : end] = self._hold(value).to_bytes(_NUMBER_BYTES, "little")
                large_count += 1
            if len(users[count]) > USER_LIMIT_BYTES:
                raise ValueError("the name of a user is too long")
            number = self.users.hold(users[count])
            if number != _user_number_at(data, at):
                adopted[at + _USER_AT], adopted[at + _USER_AT + 1] = number & 0xFF, number >> 8
            at, count = end, count + 1
        if large_count != len(large_values) or count != len(users):
            raise ValueError("a large value or a user has no entry")
        return bytes(adopted)

    def release(self, data: bytes, at: int) -> WithOrigin:
        """Decode an entry for the last time, because it is replaced or deleted."""
        found = self.decode_with_origin(data, at)
        self.users.release(_user_number_at(data, at))
        if data[at + 5] >= _IS_LARGE:
            number = _number_at(data, at)
            self._values[number] = b""
            self._free_numbers.append(number)
        return found

    def clear(self, garbage: Garbage) -> None:
        """Release all entries, and leave the large values to `garbage`."""
        garbage.add([self._values])
        self._values, self._free_numbers, self.users = _create_values(), array("I"), UserTable()

    def _hold(self, value: bytes) -> int:
        if self._free_numbers:
            number = self._free_numbers.pop()
            self._values[number] = value
            return number
        self._values.append(value)
        return len(self._values) - 1


def _user_number_at(data: bytes, at: int) -> int:
    return data[at + _USER_AT] + data[at + _USER_AT + 1] * 256


def _number_at(data: bytes, at: int) -> int:
    end = at + size_at(data, at)
    return data[end - 4] | data[end - 3] << 8 | data[end - 2] << 16 | data[end - 1] << 24


def _create_values() -> list[bytes]:
    values: list[bytes] = []
    untrack(values)
    return values
