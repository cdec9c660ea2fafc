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
from typing import TYPE_CHECKING, Final, TypeAlias, final

from xxhash import xxh32_intdigest

from sharedlogkv_replica.core.packed_origins import TIME_BYTES, PackedOrigin
from sharedlogkv_replica.core.records import USER_LIMIT_BYTES
from sharedlogkv_replica.core.storage.entry_hash import JOINED_VALUE_BYTES, add_hashes, hash_entry, hash_joined
from sharedlogkv_replica.core.storage.garbage import Garbage, untrack
from sharedlogkv_replica.core.storage.user_table import NO_USER, UserTable

if TYPE_CHECKING:
    from mypy_extensions import i64  # see `bounds.py`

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
_REV_MASK: Final = _IS_LARGE - 1
_NUMBER_BYTES: Final = 4

_xxh32: Final = xxh32_intdigest  # compiled code looks up an imported name at each call


def tag_of(key: bytes) -> int:
    """Return the tag of a key. It needs no secret, because equal tags only make a lookup compare one block's keys."""
    return _xxh32(key) & 0xFF


def _read_pair(data: bytes, at: "i64") -> "i64":
    """Return the number in two bytes."""
    high: i64 = data[at + 1]
    return high << 8 | data[at]


def size_at(data: bytes, at: int) -> int:
    """Return the size of the entry whose slot begins at `at`."""
    return data[at + 1] + data[at + 2] * 256


def key_at(data: bytes, at: int) -> bytes:
    """Return the key of the entry that begins at `at`."""
    return data[at + _KEY_AT : at + _KEY_AT + data[at + 3] + data[at + 4] * 256]


def check_entry(data: bytes, at: "i64") -> tuple[bytes, bytes]:
    """Return key and header of the entry that begins at `at`. Raises `ValueError` if its tag would hide the key."""
    rev_at = at + _KEY_AT + _read_pair(data, at + 3)
    key = data[int(at + _KEY_AT) : int(rev_at)]
    if data[at] != tag_of(key):
        raise ValueError("an entry has a wrong tag")
    return key, data[int(rev_at) : int(rev_at + (data[at + 5] & _REV_MASK))]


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
        fields = tag_of(key) | size << 8 | len(key) << 24 | rev_field << 40
        time: bytes = origin
        if len(origin) > TIME_BYTES:
            fields, time = fields | self.users.hold(origin[TIME_BYTES:]) << 48, origin[:TIME_BYTES]
        head = fields.to_bytes(_TIME_AT, "little")
        return b"%b%b%b%b%b" % (head, time, key, rev, value)  # compiled, this beats `join`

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

    def count_data_bytes(self, data: bytes, at: "i64") -> "i64":
        """Return the size of key and value of the entry that begins at `at`."""
        rev_field: i64 = data[at + 5]
        size = _read_pair(data, at + 1) - _KEY_AT - (rev_field & _REV_MASK)
        return size if rev_field < _IS_LARGE else size - _NUMBER_BYTES + len(self._values[_number_at(data, at)])

    def sum_hashes(self, data: bytes, at: "i64") -> int:
        """Return the sum of `hash_entry` over the entries from `at` on. A small value needs no decoding for this."""
        hashes: list[object] = []
        while at < len(data):
            rev_field: i64 = data[at + 5]
            key_bytes, size = _read_pair(data, at + 3), _read_pair(data, at + 1)
            if rev_field < _IS_LARGE and size - _KEY_AT - key_bytes - rev_field <= JOINED_VALUE_BYTES:
                hashes.append(hash_joined(data[int(at + _KEY_AT) : int(at + size)], key_bytes, rev_field))
            else:
                rev, value = self.decode(data, at)
                hashes.append(hash_entry(key_at(data, at), rev, value))
            at += size
        return add_hashes(hashes)

    def adopt(self, data: bytes, at: "i64", large_values: list[bytes], users: list[bytes] | None) -> bytes:
        """Hold the large values and users of another map's entries. Return `data`, or a copy with new numbers.

        Args:
            data: ends with the entries.
            at: where they begin.
            large_values: a stack, from which each entry with a large value takes this value.
            users: a stack, from which each entry takes its user; None if no entry has a user.

        Raises:
            IndexError, ValueError: the sizes of the entries are wrong, or they have other large values or users.
        """
        changed: bytearray | None = None
        while at < len(data):
            rev_field: i64 = data[at + 5]
            end = at + _read_pair(data, at + 1)
            value_bytes = end - (at + _KEY_AT + _read_pair(data, at + 3) + (rev_field & _REV_MASK))
            if end > len(data) or value_bytes < 0 or value_bytes > INLINE_VALUE_BYTES:
                raise ValueError("the sizes of an entry do not fit")
            if rev_field >= _IS_LARGE:
                value = large_values.pop()
                if value_bytes != _NUMBER_BYTES or len(value) <= INLINE_VALUE_BYTES:
                    raise ValueError("an entry has no large value")
                changed = changed or bytearray(data)
                changed[end - _NUMBER_BYTES : end] = self._hold(value).to_bytes(_NUMBER_BYTES, "little")
            number = NO_USER if users is None else self._adopt_user(users.pop())
            if number != _read_pair(data, at + _USER_AT):
                changed = changed or bytearray(data)
                changed[at + _USER_AT], changed[at + _USER_AT + 1] = number & 0xFF, number >> 8
            at = end
        return data if changed is None else bytes(changed)

    def _adopt_user(self, name: bytes) -> int:
        if len(name) > USER_LIMIT_BYTES:
            raise ValueError("the name of a user is too long")
        return self.users.hold(name)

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
