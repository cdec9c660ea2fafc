"""The hashes that a digest adds up (`core/digests.py`). Unlike `hash()`, they are the same in every process.

Replicas of different releases compare these sums. So a change here needs a higher `DIGEST_VERSION`.
"""

from typing import Any, Final, final

from xxhash import xxh3_64_intdigest

HASH_MASK: Final = (1 << 60) - 1
"""Hashes and their sums have 60 bits, because compiled code allocates an object for an integer of more than 62."""

JOINED_VALUE_BYTES: Final = 512  # copying a longer value takes more time than a second call

_xxh3: Final = xxh3_64_intdigest  # compiled code looks up an imported name at each call
_xxh3_object: Final[Any] = xxh3_64_intdigest  # compiled code does not convert its result


def hash_entry(key: bytes, rev: bytes, value: bytes) -> int:
    """Return the hash of a key with its header `slkv-rev` and its value. This runs for every record."""
    if len(value) <= JOINED_VALUE_BYTES:
        return _xxh3(b"%b%b%b" % (key, rev, value), len(key) << 8 | len(rev)) & HASH_MASK
    return _xxh3(value, _xxh3(key + rev, len(key) << 8 | len(rev))) & HASH_MASK


def hash_joined(joined: bytes, key_bytes: int, rev_bytes: int) -> object:
    """Return `hash_entry` of a joined key, header and value of up to `JOINED_VALUE_BYTES`, before `HASH_MASK`.

    The result is for `add_hashes`. As an `int`, compiled code would convert it twice.
    """
    return _xxh3_object(joined, key_bytes << 8 | rev_bytes)


def add_hashes(hashes: list[Any]) -> int:
    """Return the sum of results of `hash_entry` and `hash_joined`."""
    total: int = sum(hashes)
    return total & HASH_MASK


@final
class RunningSum:
    """The sum of the hashes of a collection's entries, modulo 2^60. The order of the changes does not matter.

    A *recount* computes the sum again from the entries, in the order of their keys, while the collection changes.
    Changes behind its cursor count for both sums. So the two are equal once the cursor has passed all keys.

    Attributes:
        total: the sum.
        cursor: the recount has the keys below this one. Empty while there is no recount.
        recounted: the sum of these keys.
    """

    __slots__ = ("cursor", "recounted", "total")

    def __init__(self) -> None:
        self.total = 0
        self.cursor = b""
        self.recounted = 0

    def add(self, key: bytes, change: int) -> None:
        """Add the hash of a key's new entry, less the hash of its previous entry."""
        self.total = (self.total + change) & HASH_MASK
        if self.cursor and key < self.cursor:
            self.recounted = (self.recounted + change) & HASH_MASK

    def end_recount(self) -> None:
        """Forget the recount."""
        self.cursor, self.recounted = b"", 0

    def clear(self) -> None:
        """Note that the collection is empty."""
        self.total = 0
        self.end_recount()
