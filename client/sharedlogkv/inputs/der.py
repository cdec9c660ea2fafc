"""Splits certificates in the binary format DER (X.690; RFC 5280, section 4.1). OpenSSL judges their content.

The client does not depend on `cryptography`, which also refuses some old CAs that OpenSSL and Java accept.
"""

from typing import Final, NamedTuple

_CERTIFICATE_TAGS: Final = [0x30, 0x30, 0x03]
"""The signed fields, the algorithm and the signature. PKCS#12 stores and private keys have other parts."""

_VERSION_TAG: Final = 0xA0


class Identity(NamedTuple):
    """The fields by which certificates form a chain, each as DER."""

    issuer: bytes
    subject: bytes
    public_key: bytes


def parse_identity(certificate: bytes) -> Identity | None:
    """Return the identity of a certificate, or None if the bytes are not exactly one certificate."""
    parts = _split_sequence(certificate)
    if [part[0] for part in parts] != _CERTIFICATE_TAGS:
        return None
    match [field for field in _split_sequence(parts[0]) if field[0] != _VERSION_TAG]:
        case [_serial_number, _algorithm, issuer, _validity, subject, public_key, *_]:
            return Identity(issuer, subject, public_key)
        case _:
            return None


def _split_sequence(data: bytes) -> list[bytes]:
    """Return the elements of a SEQUENCE, or no elements if `data` is anything else."""
    position, end = _locate_content(data, 0)
    if not data.startswith(b"\x30") or end != len(data):
        return []
    elements = []
    while position < end:
        start, position = position, _locate_content(data, position)[1]
        elements.append(data[start:position])
    return elements if position == end else []


def _locate_content(data: bytes, offset: int) -> tuple[int, int]:
    """Return the start and the end of the content of the element at `offset`."""
    start, length = offset + 2, int.from_bytes(data[offset + 1 : offset + 2])
    if length >= 0x80:  # the number of bytes that hold the length
        start += length - 0x80
        length = int.from_bytes(data[offset + 2 : start])
    return start, start + length
