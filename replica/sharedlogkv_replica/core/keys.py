r"""The keys that users may have, and the keys that are reserved for the store's own records.

A key is *reserved* if it begins with a zero byte and a capital letter, and the rest is printable ASCII or white space.
All other keys that begin with a zero byte belong to users, because the serializers for Integer, Long and schema
registries make such keys. Few of them collide with reserved keys:

| serializer | keys that are reserved |
|---|---|
| Avro, Protobuf or JSON with a schema registry | none, if the schema id is below 2^30 |
| Long | none below 2^54 |
| Integer | 324 numbers from 5,245,193 to 5,257,529 |

For Integer, keys of four bytes are not reserved. The exception is `\0P` with a number, which names a producer id.
Earlier releases accept signs and white space in this number.

A new kind of record must have a key that begins with `EXTENSION_PREFIX`. Replicas that don't know the kind ignore it.
"""

import re
from typing import Final

from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES, LEASE_ID_DIGITS
from sharedlogkv_replica.errors import InvalidKey, ReservedKey

EXTENSION_PREFIX: Final = b"\x00Slkv/"

PREAMBLE_PREFIX: Final = b"\x00Slkv/encryption/"
ENCRYPTED_PREFIX: Final = b"\x00Slkv/e/"
ANNOUNCEMENT_PREFIX: Final = b"\x00Slkv/key/"
"""The keys of an encrypted log's first record, its encrypted records, and its later keys (`log/encrypted/`)."""

SNAPSHOT_PREFIX: Final = b"\x00Slkv/snapshot/"
"""The keys of a snapshot in the log (`core/snapshot/records.py`)."""

_RESERVED: Final = re.compile(rb"\x00(?:[A-Z](?:[\s!-~]?|[\s!-~]{3,})|P[-+\s0-9]{2})")
_OWN_LETTER_KEYS: Final = frozenset({b"\0B", b"\0L", b"\0N", b"\0S", b"\0T", b"\0U"})
_LEASE_KEY: Final = re.compile(rb"\x00E[0-9a-f]{%d}" % LEASE_ID_DIGITS)
_PRODUCER_KEY: Final = re.compile(rb"\x00P[0-9]+")


def is_reserved(key: bytes) -> bool:
    """Return whether only the store's own records may have this key."""
    return bool(key) and not key[0] and (_is_letter_key(key) or _RESERVED.fullmatch(key) is not None)


def _is_letter_key(key: bytes) -> bool:
    """Return whether a capital letter ends a key of two bytes. Each batch has such a key, and this check is quick."""
    return len(key) == 2 and 0x41 <= key[1] <= 0x5A


def is_user_key(key: bytes) -> bool:
    """Return whether the map may have this key. This runs for every record."""
    return 0 < len(key) <= KEY_LIMIT_BYTES and (key[0] != 0 or not is_reserved(key))


def is_own_record(key: bytes, value: bytes | None) -> bool:
    """Return whether a record with a reserved key has a form that replicas of any release write."""
    if key in _OWN_LETTER_KEYS or _LEASE_KEY.fullmatch(key):
        return not value or value.startswith(b"{")
    if _PRODUCER_KEY.fullmatch(key):
        return value is None or value.startswith(b'{"producerId":')
    return key.startswith(EXTENSION_PREFIX)


def check_key(key: bytes) -> bytes:
    """Return `key` if users may have such a key.

    Raises:
        InvalidKey: the key is empty, too long or reserved.
    """
    if not key:
        raise InvalidKey("the key is empty")
    if len(key) > KEY_LIMIT_BYTES:
        raise InvalidKey(f"the key has {len(key)} bytes; at most {KEY_LIMIT_BYTES} are possible")
    if is_reserved(key):
        raise ReservedKey("keys of a zero byte, a capital letter and text are the store's own; choose another key")
    return key


def check_prefix(prefix: bytes) -> bytes:
    """Return `prefix`, which may be empty or reserved. Raises `InvalidKey` if it is longer than every key."""
    if len(prefix) > KEY_LIMIT_BYTES:
        raise InvalidKey(f"the prefix has {len(prefix)} bytes; at most {KEY_LIMIT_BYTES} are possible")
    return prefix


class LeftOutRecords:
    """Counts the records of other programs that the map leaves out because of their keys."""

    def __init__(self) -> None:
        self._counts: dict[str, int] = {}  # by kind

    def __len__(self) -> int:
        return sum(self._counts.values())

    def add(self, key: bytes | None) -> None:
        """Count a record that has no user key, and is not one of the store's own."""
        if key is None:
            kind = "without a key"
        elif not key:
            kind = "with an empty key"
        elif len(key) > KEY_LIMIT_BYTES:
            kind = f"with a key of more than {KEY_LIMIT_BYTES} bytes"
        else:
            kind = "with a reserved key (a zero byte, a capital letter, and text)"
        self._counts[kind] = self._counts.get(kind, 0) + 1

    @property
    def problem(self) -> str:
        """The numbers by kind, and the remedy; empty if no record was left out."""
        if not self._counts:
            return ""
        kinds = ", ".join(f"{count} {kind}" for kind, count in sorted(self._counts.items()))
        return (
            f"the store does not serve {len(self)} of the topic's records: {kinds}; have their producer write them "
            "with other keys"
        )
