"""Tells for each record of a scan whether the scan has also seen the record that it replaces.

Compaction leaves only a gap in the offsets, which does not tell whose record is gone. But a leader's header `slkv-rev`
counts the writes of its key, so it names its predecessor (`core/revisions.py`). A record without this header tells
nothing. It has its predecessor if the scan has an earlier value of the key, because Kafka's cleaner removes the records
of a key in their order.
"""

import collections
import enum
from typing import Final, final

from sharedlogkv_replica.core.revisions import FOREIGN_REV, parse_rev

_HASH_BYTES: Final = 8
_BUCKETS: Final = 4096
_NO_ORIGIN: Final = bytes(_HASH_BYTES)


class Predecessor(enum.Enum):
    """The state of a key before a record."""

    KNOWN = enum.auto()
    MISSING = enum.auto()
    UNKNOWN = enum.auto()
    """The scan has no earlier value, and the record does not tell whether there was one."""


@final
class Predecessors:
    """The last record of each key that exists at the position of a scan.

    A key takes 16 bytes: its hash, and a hash of its creation and its number of writes. A dict would take ten times as
    much, for which there is no room beside the map.
    """

    def __init__(self) -> None:
        self._buckets = collections.defaultdict[int, bytearray](bytearray)

    def __contains__(self, key: bytes) -> bool:
        return _hash(key) in self._buckets[hash(key) % _BUCKETS]

    def has_record(self, key: bytes, rev: bytes) -> bool:
        """Return whether the last record of a key may be the one with the header `rev`."""
        origins = (b"",) if rev == FOREIGN_REV else (_hash(parse_rev(rev)[1:]), _NO_ORIGIN)
        return any(_hash(key) + origin in self._buckets[hash(key) % _BUCKETS] for origin in origins)

    def add(self, key: bytes, rev: bytes, *, deletes: bool, is_numbered: bool) -> Predecessor:
        """Note the next record of a key. `is_numbered` is True if a leader has built `rev` from the key's last one."""
        _, created, writes = parse_rev(rev)
        origin = _NO_ORIGIN if rev == FOREIGN_REV else _hash((created, writes))
        previous = self._replace(key, None if deletes else origin)
        if not is_numbered or previous == _NO_ORIGIN or (deletes and rev.isdigit()):
            return Predecessor.UNKNOWN if previous is None else Predecessor.KNOWN
        earlier_writes = writes if deletes else writes - 1
        expected = _hash((created, earlier_writes)) if earlier_writes else None
        return Predecessor.KNOWN if previous == expected else Predecessor.MISSING

    def _replace(self, key: bytes, origin: bytes | None) -> bytes | None:
        """Set or remove the entry of a key, and return its former origin."""
        bucket, name, previous = self._buckets[hash(key) % _BUCKETS], _hash(key), None
        if (at := bucket.find(name)) >= 0:
            previous = bytes(bucket[at + _HASH_BYTES : at + 2 * _HASH_BYTES])
            del bucket[at : at + 2 * _HASH_BYTES]
        if origin is not None:
            bucket += name + origin
        return previous


def _hash(value: object) -> bytes:
    return hash(value).to_bytes(_HASH_BYTES, "big", signed=True)
