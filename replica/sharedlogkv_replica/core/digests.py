"""The digest: sums of hashes over a replica's state. The leader writes its own into batch headers. See ADR 31.

A digest covers only what the log determines: the last record of each key. So it does not depend on when a replica has
read the log, or on how far the log was compacted then.

It describes the leader's state when it planned the batch. Another writer's record may come before the batch, and a copy
of the topic may have other offsets. So the digest names its log and its position, and counts only there.

Earlier releases ignore the field. A digest of another version, or of an unknown form, is ignored as well.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from sharedlogkv_replica.core.records import Position

DIGEST_VERSION: Final = 1
"""Raise it whenever the same log leads to other sums: if a hash changes, or a rule for applying records."""


class Sums(NamedTuple):
    """Sums of hashes (`core/storage/entry_hash.py`) over the parts of a state.

    Attributes:
        keys: each key with its header `slkv-rev` and its value.
        leases: each granted lease.
        records: the store's own records, which include the accounts (`core/storage/own_records.py`).
    """

    keys: int
    leases: int
    records: int


class RequestSum(NamedTuple):
    """The leader's recent request ids. Only a replica that starts from a peer compares them.

    Attributes:
        second: the log's time, as the leader knows it. It is the next mark (`core/writes/idempotency.py`).
        since: the sum covers the requests from this mark on.
        requests: their number.
        total: the sum of their hashes.
    """

    second: int
    since: int
    requests: int
    total: int


class Donor(NamedTuple):
    """A replica from which a new one can start. `address` is the `host:port` of its peers' port."""

    name: str
    address: str


class SnapshotNote(NamedTuple):
    """The state of the snapshots in the log, which each leader passes on. The fields never fall, and 0 means none.

    Attributes:
        offset: the first record of the newest whole snapshot.
        loaded_at: the position at which a replica has last started from a snapshot in the log.
        audited_at: the position at which the last audit after such a start began.
    """

    offset: int = 0
    loaded_at: int = 0
    audited_at: int = 0

    @property
    def awaits_audit(self) -> bool:
        """True if a start has skipped records that no audit has read since."""
        return self.loaded_at > self.audited_at

    def merge(self, other: "SnapshotNote") -> "SnapshotNote":
        """Return the knowledge of both notes."""
        return SnapshotNote(*map(max, self, other))


NO_SNAPSHOT: Final = SnapshotNote()


@dataclass(frozen=True, slots=True)
class Digest:
    """The leader's state before a batch.

    Attributes:
        log_id: id of the log to which the batch was appended.
        position: position of the leader's map.
        sums: the sums at this position.
        donors: replicas that can send a snapshot, the best one first.
        request_sum: the request ids at this position.
        first_offset: the leader's accepted beginning of the log. A map with another one rightly has other keys.
        snapshot_note: tells a cold start where to begin.
    """

    log_id: str
    position: Position
    sums: Sums
    donors: tuple[Donor, ...] = ()
    request_sum: RequestSum | None = None
    first_offset: int = 0
    snapshot_note: SnapshotNote = NO_SNAPSHOT

    def describes(self, log_id: str | None, offset: int) -> bool:
        """Return whether the digest counts in a header at this offset of this log."""
        return self.position == offset and self.log_id == log_id


def encode_digest(digest: Digest) -> dict[str, object]:
    """Return the field `digest` of a batch header."""
    fields: dict[str, object] = {
        "version": DIGEST_VERSION,
        "topic": digest.log_id,
        "position": digest.position,
        "sums": list(digest.sums),
    }
    if digest.first_offset:
        fields["firstOffset"] = digest.first_offset
    if digest.donors:
        fields["donors"] = [list(donor) for donor in digest.donors]
    if digest.request_sum is not None:
        fields["requests"] = list(digest.request_sum)
    if digest.snapshot_note != NO_SNAPSHOT:
        fields["snapshot"] = list(digest.snapshot_note)
    return fields


def decode_digest(fields: object) -> Digest | None:
    """Decode the field `digest` of a batch header. Return None if it has another version or an unknown form."""
    if not isinstance(fields, dict) or fields.get("version") != DIGEST_VERSION:
        return None
    try:
        return _decode_fields(fields)
    except (KeyError, TypeError, ValueError):
        return None


def _decode_fields(fields: Mapping[str, object]) -> Digest:
    keys, leases, records = _items(fields["sums"])
    position = Position(_integer(fields["position"]))
    return Digest(
        log_id=str(fields["topic"]),
        position=position,
        sums=Sums(_integer(keys), _integer(leases), _integer(records)),
        donors=tuple(_decode_donor(each) for each in _items(fields.get("donors", []))),
        request_sum=_decode_request_sum(fields["requests"]) if "requests" in fields else None,
        first_offset=_integer(fields.get("firstOffset", 0)),
        snapshot_note=_decode_snapshot_note(fields["snapshot"], position) if "snapshot" in fields else NO_SNAPSHOT,
    )


def _decode_snapshot_note(item: object, position: int) -> SnapshotNote:
    offset, loaded_at, audited_at = [_integer(each) for each in _items(item)[:3]]
    note = SnapshotNote(offset, loaded_at, audited_at)
    return note if 0 <= min(note) <= max(note) <= position else NO_SNAPSHOT


def _decode_request_sum(item: object) -> RequestSum:
    second, since, requests, total = [_integer(each) for each in _items(item)]
    if not 0 <= second < 1 << 62:
        raise ValueError(f"{second} is no time")
    return RequestSum(second, since, requests, total)


def _decode_donor(item: object) -> Donor:
    name, address = _items(item)
    return Donor(str(name), str(address))


def _items(value: object) -> list[object]:
    if not isinstance(value, list):
        raise TypeError(f"{value!r} is no list")
    return value


def _integer(value: object) -> int:
    if not isinstance(value, int):
        raise TypeError(f"{value!r} is no integer")
    return value
