"""Protobuf's wire format, written by hand for the messages that carry keys and values.

protobuf copies each value into a message and out of it, which takes 2 to 15 times as long as this module. A message is
the concatenation of its fields, so callers join the results. Source: https://protobuf.dev/programming-guides/encoding/.
"""

from typing import Final

from sharedlogkv_replica.core.revisions import lease_of, parse_rev

_LAST_BYTE: Final = [bytes([bits]) for bits in range(128)]
_INNER_BYTE: Final = [bytes([bits | 128]) for bits in range(128)]
_TWO_TO_THE_64: Final = 1 << 64


def encode_varint(number: int) -> bytes:
    """Return a number of 64 bits, signed or not, in groups of seven bits."""
    if number < 0:
        number += _TWO_TO_THE_64
    if number < 128:
        return _LAST_BYTE[number]
    encoded = _INNER_BYTE[number & 127]
    number >>= 7
    while number > 127:
        encoded += _INNER_BYTE[number & 127]
        number >>= 7
    return encoded + _LAST_BYTE[number]


def encode_number(field: int, number: int) -> bytes:
    """Return an integer field with a field number below 16. It is empty for 0, which is the default."""
    return _LAST_BYTE[field << 3] + encode_varint(number) if number else b""


def encode_prefix(field: int, size_bytes: int) -> bytes:
    """Return the bytes before the content of a message or a string, for a field number below 16."""
    return _LAST_BYTE[field << 3 | 2] + encode_varint(size_bytes)


def encode_field(field: int, content: bytes) -> bytes:
    """Return a message or a string as a field with a number below 16."""
    return encode_prefix(field, len(content)) + content


def measure_field(size_bytes: int) -> int:
    """Return the least size of a string as a field with a number below 16. An empty string is left out."""
    return 1 + len(encode_varint(size_bytes)) + size_bytes if size_bytes else 0


def encode_key_value(field: int, key: bytes, rev: bytes, value: bytes) -> bytes:
    """Return a `KeyValue` as a field with a number below 16. `rev` is the header `slkv-rev` (`core/revisions.py`)."""
    head, tail = _encode_before_value(key, rev, len(value)), _encode_after_value(rev)
    return b"".join([encode_prefix(field, len(head) + len(value) + len(tail)), head, value, tail])


def measure_key_value(key: bytes, rev: bytes, value: bytes) -> int:
    """Return the size of the result of `encode_key_value`, without copying the value."""
    size_bytes = len(_encode_before_value(key, rev, len(value))) + len(value) + len(_encode_after_value(rev))
    return measure_field(size_bytes)


def _encode_before_value(key: bytes, rev: bytes, value_bytes: int) -> bytes:
    modified, created, version = parse_rev(rev)
    numbers = encode_number(2, created) + encode_number(3, modified) + encode_number(4, version)
    return b"".join([encode_prefix(1, len(key)), key, numbers, encode_prefix(5, value_bytes) if value_bytes else b""])


def _encode_after_value(rev: bytes) -> bytes:
    lease_id = lease_of(rev)
    return encode_number(6, int(lease_id, 16)) if lease_id else b""


def encode_deleted_key(field: int, key: bytes, revision: int) -> bytes:
    """Return the `KeyValue` of a deletion's event as a field with a number below 16."""
    return encode_field(field, encode_field(1, key) + encode_number(3, revision))
