r"""The plain records with which an encrypted log begins. They are appended as one batch to an empty log.

| key | purpose |
|---|---|
| `\0Slkv/encryption/` and random digits | names the first key and the topic's tag |
| `\0S` | another owner: earlier releases write nothing, and do not become Ready |
| `\0Slkv/restore` | an unfinished restore: they refuse reads in the write mode `ReadOnly`, which ignores owners |
| `\0L` | a claim whose lease lasts for centuries: the first release, which knows no owners, elects no leader |

Several replicas may append a preamble at once. The first one in the log counts. Its random digits keep compaction from
replacing it with a later one.
"""

import base64
import hashlib
import secrets
from typing import Final, NamedTuple

import msgspec

from sharedlogkv_replica.core.keys import PREAMBLE_PREFIX
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.log.keyring import KeyLabel

FORMAT: Final = 1
TAG_BYTES: Final = 8

GUARDS: Final = (
    Entry(b"\0S", b'{"owner":"an encrypted store of release 0.4.0 or later","topic":"","store":"encrypted"}'),
    Entry(b"\0Slkv/restore", b'{"phase":"awaited","run":"","revision":0,"backupRevision":0,"checksum":""}'),
    Entry(b"\0L", b'{"kind":"claim","producerId":0,"epoch":0,"replica":"","address":"","leaseMs":9000000000000}'),
)
"""The records that keep earlier releases out. Readers recognize them by their bytes, so never change them."""


class Naming(NamedTuple):
    """Determines the Kafka keys of a log's records. It never changes, because compaction needs equal keys.

    Attributes:
        first_key: the key that hashes the names.
        tag: `TAG_BYTES` characters in each Kafka key. So a record is invalid in another topic with the same keys. A
            copy of the whole topic keeps its tag.
    """

    first_key: KeyLabel
    tag: bytes


class _Marker(msgspec.Struct):
    """The value of the first record. A later format may have other fields."""

    format: int
    name: str = ""
    id: str = ""
    tag: str = ""


def choose_naming(first_key: KeyLabel, log_id: str) -> Naming:
    """Return the naming of a new log. All replicas choose the same tag."""
    return Naming(first_key, base64.b64encode(hashlib.sha256(log_id.encode()).digest())[:TAG_BYTES])


def build_preamble(naming: Naming) -> list[Entry]:
    """Return the first batch of a log."""
    marker = _Marker(FORMAT, naming.first_key.name, naming.first_key.id, naming.tag.decode())
    return [Entry(PREAMBLE_PREFIX + secrets.token_hex(8).encode(), msgspec.json.encode(marker)), *GUARDS]


def parse_naming(value: bytes | None) -> Naming | None:
    """Return the naming in a record below `PREAMBLE_PREFIX`; None if the record is malformed.

    Raises:
        LogRefused: the log has a later format.
    """
    marker = _decode_marker(value)
    if marker is None:
        return None
    if marker.format != FORMAT:
        raise LogRefused(f"the topic is encrypted in the format {marker.format}; use the release that has written it")
    return Naming(KeyLabel(marker.name, marker.id), marker.tag.encode())


def is_preamble(key: bytes, value: bytes | None) -> bool:
    """Return whether a record has the form of a preamble's record."""
    return _decode_marker(value) is not None if key.startswith(PREAMBLE_PREFIX) else Entry(key, value) in GUARDS


def _decode_marker(value: bytes | None) -> _Marker | None:
    try:
        marker = msgspec.json.decode(value or b"", type=_Marker)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        return None
    # An empty tag would admit the records of all topics, and a long one would break the bound of a record's size.
    return marker if marker.format != FORMAT or len(marker.tag.encode()) == TAG_BYTES else None
