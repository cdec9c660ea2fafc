r"""Control records, by which the replicas agree on a leader, and their JSON in the log.

The replica with the newest claim in the log is the leader. The log itself refuses appends of earlier leaders
(`log.fenced_writer.FencedWriter`). Control records have reserved keys. Compaction keeps the newest record of each key,
so a replica that reads the log years later still learns who leads. `BatchHeader` and `OffsetNumbering` share a key. The
newer one tells how the changes are numbered.

| key | record | meaning |
|---|---|---|
| `\0L` | `Claim` | The replica leads from here on. The offset of the claim is the term. |
| `\0L` | `Resignation` | The leader has ended its term, and may name a successor. |
| `\0T` | `BatchHeader` | First record of each batch of a leader: its term, revision and request ids. |
| `\0T` | `OffsetNumbering` | From here on, there is no leader, and offsets number the changes. |
| `\0N` | `LeaderNumbering` | Leaders have begun to number the changes here. |
| `\0P` and a producer id | `ProducerOpened` | A claim uses this producer id. |
| `\0P` and a producer id | `ProducerFenced` (a deletion) | This producer id is fenced: no batch of it follows. |
| `\0S` | `Ownership` | The store in this log belongs to this owner (`core/leadership/ownership.py`). |
| `\0U` | `UnreachableReport` | A follower can't connect to the leader (`core/leadership/reachability.py`). |
| `\0Slkv/compact` | `Compaction` | A client of etcd's API has given up the revisions below this one. |
| `\0Slkv/restore` | `Restore` | How far the restore of a backup has come (`core/writes/restore_planner.py`). |
| `\0Slkv/loss` | `LossReport` | A replica knows that the log has lost records (`core/lost_revisions.py`). |
| `\0Slkv/skip` | `RevisionSkip` | The revisions continue above the lost ones, and the history begins here. |
| `\0Slkv/deletions` | `DeletionSummary` | The deletions so far, for replicas that come after their tombstones. |
| `\0Slkv/difference/` and a name | `DifferenceReport` | This replica's map differs (`core/repair/turns.py`). |
| `\0Slkv/difference/` and a name | `DifferenceEnd` (a deletion) | It no longer differs, or the replica is gone. |
| `\0Slkv/damage` | `LogDamage` | An audit has found that the log lacks records (`core/repair/audit.py`). |
| `\0Slkv/damage` | `DamageEnd` (a deletion) | A later audit has found the log whole. |
| `\0Slkv/accepted` | `LossAcceptance` | A person has given up the records that the log lacks before this one. |
| `\0Slkv/stop` | `WriteStop` | No replica takes writes, because the store moves to another log. |
| `\0Slkv/stop` | `WriteStopEnd` (a deletion) | The replicas take writes again. |
| `\0Slkv/placement` | `Placement` | The zone or the replica in which the leader belongs (`core/placement/`). |
| `\0Slkv/url/` and a URL | `UrlAnnouncement` | A replica serves etcd's API at this URL (`core/announced_urls.py`). |
| `\0Slkv/url/` and a URL | `UrlExpiry` (a deletion) | No replica announces this URL anymore. |

`core/lease/lease_records.py` has the records of leases, and `\0Slkv/lease-clock`.

**Batches.** A batch is one atomic append, so its records follow the batch header without a gap. A batch header without
records is a heartbeat. Every batch shows that the leader is alive. The header is a record of its own, so user records
need no additional fields.

**Fencing.** The log fences the older epochs of one producer id. A new leader may have another producer id. Then the
older ids must be fenced explicitly, and the log records which ids are still open. An id is open from its first claim
until it is fenced. `ProducerOpened` and `ProducerFenced` stand in the same batch as a claim, and before it. So a
replica that has applied a claim knows whether other producer ids are still open. While another id is open, the replica
does not lead under this claim.

**Numbers.** A record with a number that no replica writes is ignored, so that it can't stop a store for good.

**Compaction.** A `Resignation` repeats the claim that it ends, because compaction removes that claim. Batch headers,
and the request ids in them, stay in the log for at least the topic's `min.compaction.lag.ms`. Within this time, a
repeated request is not carried out again.
"""

import enum
import itertools
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, NewType, TypeAlias, final
from urllib.parse import quote, unquote

import msgspec
import orjson

from sharedlogkv.api.status import Successor
from sharedlogkv_replica.core.digests import Digest, decode_digest, encode_digest
from sharedlogkv_replica.core.keys import EXTENSION_PREFIX
from sharedlogkv_replica.core.move_source import MoveSource
from sharedlogkv_replica.core.records import Entry, Offset, Revision, ValueObject

CLAIM_KEY: Final = b"\x00L"
BATCH_HEADER_KEY: Final = b"\x00T"
PRODUCER_KEY_PREFIX: Final = b"\x00P"
NUMBERING_KEY: Final = b"\x00N"
OWNERSHIP_KEY: Final = b"\x00S"
UNREACHABLE_KEY: Final = b"\x00U"
COMPACTION_KEY: Final = EXTENSION_PREFIX + b"compact"
RESTORE_KEY: Final = EXTENSION_PREFIX + b"restore"
LOSS_KEY: Final = EXTENSION_PREFIX + b"loss"
SKIP_KEY: Final = EXTENSION_PREFIX + b"skip"
URL_KEY_PREFIX: Final = EXTENSION_PREFIX + b"url/"
DELETIONS_KEY: Final = EXTENSION_PREFIX + b"deletions"
DIFFERENCE_KEY_PREFIX: Final = EXTENSION_PREFIX + b"difference/"
DAMAGE_KEY: Final = EXTENSION_PREFIX + b"damage"
ACCEPTANCE_KEY: Final = EXTENSION_PREFIX + b"accepted"
STOP_KEY: Final = EXTENSION_PREFIX + b"stop"
PLACEMENT_KEY: Final = EXTENSION_PREFIX + b"placement"

BOOKKEEPING_KEYS: Final = (
    *(CLAIM_KEY, BATCH_HEADER_KEY, PRODUCER_KEY_PREFIX, UNREACHABLE_KEY, PLACEMENT_KEY),
    *(URL_KEY_PREFIX, DELETIONS_KEY, DIFFERENCE_KEY_PREFIX, LOSS_KEY, SKIP_KEY),
)
"""Prefixes of the records by which replicas only coordinate. A map can go on after the log has lost some of them."""

LEADER_VERSION: Final = 7
"""Version of the rules that a leader follows. A claim without a version has version 1."""
ZERO_BYTE_KEYS_VERSION: Final = 2
CHECKPOINTS_VERSION: Final = 2
ETCD_API_VERSION: Final = 3
"""The first versions that know keys with a leading zero byte, checkpoints of leases, and etcd's operations."""
RAISE_REVISION_VERSION: Final = 4
"""The first version that knows the operation `RaiseRevision`."""
RESTORE_VERSION: Final = 5
"""The first version that knows the operations of a restore."""
ACCOUNTS_VERSION: Final = 6
"""The first version that knows users and roles. `core/access/accounts.py` has their records."""
QUOTAS_VERSION: Final = 6
"""The first version that enforces quotas."""
MOVE_VERSION: Final = 7
"""The first version that knows the operations of a move's copy."""

REVISION_LIMIT: Final = 3 << 58
"""Revisions are below this number. It has the 18 digits that the header `slkv-rev` allows, and is below weak ETags."""
UNKNOWN_REVISION: Final = REVISION_LIMIT - 1
_REPORTED_REVISION_LIMIT: Final = 1 << 57  # above each restored revision, and with room for skips
_INTEGER_LIMIT: Final = 1 << 63
_TIME_LIMIT_MS: Final = 1 << 47  # before the year 10000
_LEASE_LIMIT_MS: Final = 60_001  # above the highest `--lease-seconds`
_RECORDS_LIMIT: Final = 1 << 31  # Kafka counts the records of a batch in 32 bits

Term = NewType("Term", int)
"""Number of a leader's term: the offset of its claim. Terms increase along the log, and no two leaders share one."""


@dataclass(frozen=True, slots=True)
class ProducerIdentity:
    """Identity under which a leader appends to the log (Kafka: producer id and epoch, KIP-98).

    Each claim raises the epoch. The producer id changes when its epochs are used up, or when the log has forgotten it.
    """

    producer_id: int
    epoch: int


@dataclass(frozen=True, slots=True)
class Claim:
    """The replica `replica` leads from this record on. The term is the record's offset.

    Attributes:
        producer: identity under which the leader appends.
        replica: the leader's name.
        address: `host:port` at which peers reach the leader; empty if it has none.
        lease_ms: length of the leader's long lease. Each acknowledged batch renews the lease.
        version: see `LEADER_VERSION`.
        read_lease_ms: length of the leader's read lease, at most `lease_ms`. None in the claims of earlier releases,
            whose leaders answer reads under the long lease.
    """

    producer: ProducerIdentity
    replica: str
    address: str
    lease_ms: int
    version: int = LEADER_VERSION
    read_lease_ms: int | None = None

    @property
    def effective_read_lease_ms(self) -> int:
        """Time after each acknowledged batch in which this leader answers linearizable reads from its own map."""
        return self.lease_ms if self.read_lease_ms is None else self.read_lease_ms


class ResignationCause(enum.Enum):
    """The reason why a leader has resigned."""

    UNKNOWN = ""  # another release
    CHOSEN = "chosen"  # a person has asked for the transfer
    ZONE = "zone"  # the successor is in the zone of the partition's broker
    UNREACHABLE = "unreachable"  # most peers could not connect to the leader
    INELIGIBLE = "ineligible"  # it stops, or may no longer lead


_RESIGNATION_CAUSES: Final = {cause.value: cause for cause in ResignationCause}


@dataclass(frozen=True, slots=True)
class Resignation:
    """The leader of `term` appends no more records, and has given up its lease.

    Attributes:
        term: the term that ends.
        claim: the claim that began the term.
        successor: name of the replica that should claim at once; empty if the leader knows none.
        cause: the reason. The election ignores it.
    """

    term: Term
    claim: Claim
    successor: str
    cause: ResignationCause = ResignationCause.UNKNOWN


@dataclass(frozen=True, slots=True)
class Placement:
    """The partition has last settled in `zone`. `chosen` names the leader if a person has chosen it, or is empty."""

    zone: str
    chosen: str


@final
class RecordedRequest(ValueObject):
    """One transaction with a client's request id, as recorded in the batch header.

    Attributes:
        revision: revision of the store after the transaction.
        id: the client's id.
        fingerprint: digest of the whole request. The same id with another fingerprint is a mistake of the client.
        succeeded: True if the conditions of the transaction held.
    """

    __slots__ = ("fingerprint", "id", "revision", "succeeded")

    def __init__(self, revision: Revision, request_id: str, fingerprint: str, succeeded: bool = True) -> None:
        self.revision: Final = revision
        self.id: Final = request_id
        self.fingerprint: Final = fingerprint
        self.succeeded: Final = succeeded

    def parts(self) -> tuple[object, ...]:
        """See `ValueObject`."""
        return self.revision, self.id, self.fingerprint, self.succeeded


@dataclass(frozen=True, slots=True)
class BatchHeader:
    """The first record of each batch of a leader.

    Attributes:
        term: the leader's term.
        batch: number of the batch within the term, from 1 on.
        records: number of records that follow in the batch; 0 for a heartbeat.
        revision: revision of the store after the batch.
        requests: the transactions in the batch whose clients sent a request id.
        standbys: names of the replicas that are eligible to lead next, the best one first. Empty means no change.
        rewrites_below: if the batch rewrites foreign records (`core/storage/foreign_records.py`), the position up to
            which the leader had read the log. Otherwise 0.
        checkpoint_epoch: the leader's epoch if any lease has a checkpoint (`core/lease/checkpoint_epoch.py`). Otherwise
            0.
        repeats: True if the batch may repeat earlier records (`log/displacements.py`). None of them is an event.
        digest: the leader's state before the batch (`core/digests.py`). Most batches under load have none. It
            says nothing about the batch itself, so `==` ignores it.
    """

    term: Term
    batch: int
    records: int
    revision: Revision
    requests: tuple[RecordedRequest, ...] = ()
    standbys: tuple[str, ...] = ()
    rewrites_below: int = 0
    checkpoint_epoch: int = 0
    digest: Digest | None = field(default=None, compare=False)
    repeats: bool = False


@dataclass(frozen=True, slots=True)
class OffsetNumbering:
    """The following changes are numbered by their offsets, until the next claim (`core/revisions.py`)."""


@dataclass(frozen=True, slots=True)
class LeaderNumbering:
    """Marks the first batch of the first leader. Unlike claims and batch headers, this record survives compaction.

    So a new replica can tell the content of an adopted topic from foreign records (`core/storage/foreign_records.py`).
    """


@dataclass(frozen=True, slots=True)
class ProducerOpened:
    """A claim in the same batch uses this producer id. It may append until `ProducerFenced`."""

    producer_id: int


@dataclass(frozen=True, slots=True)
class ProducerFenced:
    """This producer id is fenced. All its batches are before this record."""

    producer_id: int


@dataclass(frozen=True, slots=True)
class Ownership:
    """The store in this log belongs to `owner`.

    Attributes:
        owner: `<cluster>/<namespace>/<name>` of the store's resource; empty if the store has no name.
        log_id: id of the log to which the record was appended. In a copied log, it is not the id of the log itself.
        store_id: id of the store, which changes with each take-over.
        previous_store_id: id of the store that was taken over; empty if there was none, and in earlier releases.
        successor: set if the store has left this log for good.
    """

    owner: str
    log_id: str
    store_id: str
    previous_store_id: str = ""
    successor: Successor | None = None


@dataclass(frozen=True, slots=True)
class UnreachableReport:
    """The follower `replica` reads the heartbeats of `term`, but can't connect to the leader.

    `is_candidate` is True if the leader may name this follower as its successor.
    """

    term: Term
    replica: str
    is_candidate: bool


@dataclass(frozen=True, slots=True)
class Compaction:
    """The result of etcd's `Compact`: that API refuses reads and watches below `revision`. Nothing is removed.

    It is a record of its own, because a leader of an earlier release would drop a field of the batch header.
    """

    revision: Revision


class RestorePhase(enum.Enum):
    """The phases of a restore, in their order."""

    AWAITED = "awaited"
    CLEARING = "clearing"
    LOADING = "loading"
    FINISHED = "finished"


@dataclass(frozen=True, slots=True)
class Restore:
    """The state of a restore. Until it is finished, replicas refuse all other requests for data.

    Attributes:
        phase: how far it has come.
        run: id of the command that carries it out; empty while it is awaited.
        backup_revision: revision of the backup; 0 while it is awaited.
        checksum: identifies the backup.
        revision: revision of the store at this record.
        backup_store: id of the store that the backup names; empty if it names none.
        backup_id: id of the backup; empty if it has none.
        auth_revision: the store's auth revision before the first user or role was loaded; 0 until then.
        source: None unless the restore is the copy of a move. Its `checksum` is then the content that it has opened.
        is_decrypted: True if the log is plain, but the backup or its store was encrypted.
    """

    phase: RestorePhase
    run: str = ""
    backup_revision: int = 0
    checksum: str = ""
    revision: int = 0
    backup_store: str = ""
    backup_id: str = ""
    auth_revision: int = 0
    source: MoveSource | None = None
    is_decrypted: bool = False

    @property
    def is_finished(self) -> bool:
        """True if the store has the whole backup."""
        return self.phase is RestorePhase.FINISHED

    def is_opened_with(self, content: str) -> bool:
        """Return whether a move has opened the store, with a copy of this content."""
        return self.is_finished and self.source is not None and self.checksum == content


@dataclass(frozen=True, slots=True)
class LossReport:
    """Clients may know the revisions up to `revision`, and the log may lack their changes.

    Attributes:
        kept_revision: the lost revisions are above this one. `UNKNOWN_REVISION` before an audit has told it.
        changes: at least so many changes are lost.
    """

    revision: Revision
    kept_revision: int = UNKNOWN_REVISION
    changes: int = 0


@dataclass(frozen=True, slots=True)
class RevisionSkip:
    """The answer to a loss: the store continues at `revision`. `time_ms` is by its writer's clock, since the epoch.

    Attributes:
        changes: see `LossReport`.
        gaps: for this loss and some earlier ones, the last revision before the lost ones, and the first after them.
    """

    revision: Revision
    time_ms: int
    changes: int = 0
    gaps: tuple[tuple[int, int], ...] = ()


DeletedSpan: TypeAlias = tuple[bytes, bytes, Revision, Revision]
"""First and last key of a span (`core/changes/deleted_keys.py`), and its two highest revisions. The second may be 0."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeletionSummary:
    """The deletions up to `revision`, as a leader knows them. `core/changes/deletions.py` explains the other revisions.

    Attributes:
        time_ms: the time by the leader's clock, since the epoch.
        tombstone_ms: the topic's `delete.retention.ms`, as the leader knows it.
        spans: the deleted keys. The JSON has each byte of a key as one character.
    """

    revision: Revision
    beginning: Revision
    known_after: Revision
    replaced_through: Revision
    time_ms: int
    tombstone_ms: int
    spans: tuple[DeletedSpan, ...]


@dataclass(frozen=True, slots=True)
class UrlAnnouncement:
    """A replica of the store `store_id` serves etcd's API at `url`. `is_configured` is True if an option names it."""

    url: str
    store_id: str
    is_configured: bool


@dataclass(frozen=True, slots=True)
class UrlExpiry:
    """No replica announces `url` anymore."""

    url: str


class RepairStage(enum.Enum):
    """The stages of the repair of a map. `core/repair/turns.py` explains them."""

    DIFFERS = "differs"
    REPLAYS = "replays"
    CONFIRMED = "confirmed"
    LACKS = "lacks"
    KEEPS = "keeps"
    AUDITS = "audits"


@dataclass(frozen=True, slots=True)
class DifferenceReport:
    """The map of `replica` differs from the leader's map, or from the log.

    With the stage `CONFIRMED`, `term` names the leader. With `KEEPS`, `address` is the replica's port for peers.
    """

    replica: str
    stage: RepairStage
    term: int = 0
    address: str = ""


@dataclass(frozen=True, slots=True)
class DifferenceEnd:
    """The report of `replica` no longer holds."""

    replica: str


@dataclass(frozen=True, slots=True)
class LogDamage:
    """The log lacks records. The first three fields let the record lapse in a copy, and once a loss is accepted.

    Attributes:
        log_id: id of the damaged log.
        first_offset: the offset at which the writer expects the log to begin.
        accepted_at: offset of the last `LossAcceptance` that the writer knows; 0 if there is none.
        is_total: True if the leader lacks the data too, so that a match with its digests proves nothing.
        lost_end: if the log has gone back, the position that it had reached. Otherwise 0.
    """

    log_id: str
    first_offset: int
    accepted_at: int
    is_total: bool
    lost_end: int = 0


@dataclass(frozen=True, slots=True)
class DamageEnd:
    """The `LogDamage` no longer holds."""


@dataclass(frozen=True, slots=True)
class LossAcceptance:
    """The log `log_id` is the truth again, as it is. Earlier digests no longer count."""

    log_id: str


@dataclass(frozen=True, slots=True)
class WriteStop:
    """The store in the log `log_id` takes no writes. A copy of the log does."""

    log_id: str


@dataclass(frozen=True, slots=True)
class WriteStopEnd:
    """The `WriteStop` no longer holds."""


@dataclass(frozen=True, slots=True)
class AccountsCopyPart:
    """A record of `core/access/copy_records.py`. Any replica may append it, and only the accounts read it."""

    entry: Entry


ControlRecord: TypeAlias = (
    Claim
    | Resignation
    | Placement
    | BatchHeader
    | OffsetNumbering
    | LeaderNumbering
    | ProducerOpened
    | ProducerFenced
    | Ownership
    | UnreachableReport
    | Compaction
    | Restore
    | LossReport
    | RevisionSkip
    | UrlAnnouncement
    | UrlExpiry
    | DeletionSummary
    | DifferenceReport
    | DifferenceEnd
    | LogDamage
    | DamageEnd
    | LossAcceptance
    | WriteStop
    | WriteStopEnd
    | AccountsCopyPart
)


def records_of_claim(claim: Claim, *, open_producer_ids: Collection[int]) -> list[ControlRecord]:
    """Return the records to append for `claim`. The claim is the last one.

    All other open producer ids must be fenced before these records are appended.
    """
    own = claim.producer.producer_id
    fenced: list[ControlRecord] = [ProducerFenced(other) for other in sorted(open_producer_ids) if other != own]
    return [*fenced, claim] if own in open_producer_ids else [*fenced, ProducerOpened(own), claim]


def rules_out_batches(record: ControlRecord, offset: Offset, *, term: Term, producer_id: int) -> bool:
    """Return whether no batch of a certain leader can follow `record`.

    A later claim is not always enough: if it uses another producer id, the leader's own id may still be open.

    Args:
        record: a control record in the log.
        offset: the offset of `record`.
        term: the leader's term.
        producer_id: the leader's producer id.
    """
    match record:
        case Claim(producer=producer):
            return term < offset and producer.producer_id == producer_id
        case ProducerFenced(producer_id=fenced):
            return fenced == producer_id
        case _:
            return False


def encode_control_record(record: ControlRecord) -> Entry:
    """Return the log entry for `record`."""
    match record:
        case Claim():
            return Entry(CLAIM_KEY, orjson.dumps({"kind": "claim", **_claim_fields(record)}))
        case Resignation(term=term, claim=claim, successor=successor):
            fields = {"kind": "resign", "term": term, "successor": successor, **_claim_fields(claim)}
            if record.cause is not ResignationCause.UNKNOWN:
                fields["cause"] = record.cause.value
            return Entry(CLAIM_KEY, orjson.dumps(fields))
        case Placement():
            return Entry(PLACEMENT_KEY, orjson.dumps({"zone": record.zone, "chosen": record.chosen}))
        case BatchHeader(term=term, batch=batch, records=records, revision=revision):
            header_fields: dict[str, object] = {"term": term, "batch": batch, "records": records, "revision": revision}
            if record.requests:
                header_fields["requests"] = [
                    (request.revision, request.id, request.fingerprint, request.succeeded)
                    for request in record.requests
                ]
            if record.standbys:
                header_fields["standbys"] = record.standbys
            if record.rewrites_below:
                header_fields["rewritesBelow"] = record.rewrites_below
            if record.checkpoint_epoch:
                header_fields["checkpointEpoch"] = record.checkpoint_epoch
            if record.repeats:
                header_fields["repeats"] = True
            if record.digest is not None:
                header_fields["digest"] = encode_digest(record.digest)
            return Entry(BATCH_HEADER_KEY, orjson.dumps(header_fields))
        case OffsetNumbering():
            return Entry(BATCH_HEADER_KEY, b"{}")
        case LeaderNumbering():
            return Entry(NUMBERING_KEY, b"{}")
        case ProducerOpened(producer_id=producer_id):
            return Entry(_producer_key(producer_id), orjson.dumps({"producerId": producer_id}))
        case ProducerFenced(producer_id=producer_id):
            return Entry(_producer_key(producer_id), None)
        case Ownership(owner=owner, log_id=log_id, store_id=store_id):
            previous = {"previous": record.previous_store_id} if record.previous_store_id else {}
            left = {"successor": msgspec.to_builtins(record.successor)} if record.successor else {}
            identity = {"owner": owner, "topic": log_id, "store": store_id}
            return Entry(OWNERSHIP_KEY, orjson.dumps({**identity, **previous, **left}))
        case UnreachableReport(term=term, replica=replica, is_candidate=is_candidate):
            return Entry(UNREACHABLE_KEY, orjson.dumps({"term": term, "replica": replica, "candidate": is_candidate}))
        case Compaction(revision=revision):
            return Entry(COMPACTION_KEY, orjson.dumps({"revision": revision}))
        case Restore():
            backup: dict[str, object] = {"backupRevision": record.backup_revision, "checksum": record.checksum}
            state: dict[str, object] = {"phase": record.phase.value, "run": record.run, "revision": record.revision}
            if record.backup_id:
                backup |= {"backupStore": record.backup_store, "backupId": record.backup_id}
            if record.auth_revision:
                state["authRevision"] = record.auth_revision
            if record.source is not None:
                backup["source"] = msgspec.to_builtins(record.source)
            if record.is_decrypted:
                backup["decrypted"] = True
            return Entry(RESTORE_KEY, orjson.dumps(state | backup))
        case UrlAnnouncement(url=url, store_id=store_id, is_configured=is_configured):
            return Entry(_url_key(url), orjson.dumps({"store": store_id, "configured": is_configured}))
        case UrlExpiry(url=url):
            return Entry(_url_key(url), None)
        case DifferenceReport(replica=replica, stage=stage):
            address = {"address": record.address} if record.address else {}
            return Entry(_difference_key(replica), orjson.dumps({"stage": stage.value, "term": record.term, **address}))
        case DifferenceEnd(replica=replica):
            return Entry(_difference_key(replica), None)
        case LogDamage():
            offsets = {"firstOffset": record.first_offset, "acceptedAt": record.accepted_at, "lostEnd": record.lost_end}
            return Entry(DAMAGE_KEY, orjson.dumps({"topic": record.log_id, **offsets, "total": record.is_total}))
        case DamageEnd():
            return Entry(DAMAGE_KEY, None)
        case LossAcceptance(log_id=log_id):
            return Entry(ACCEPTANCE_KEY, orjson.dumps({"topic": log_id}))
        case WriteStop(log_id=log_id):
            return Entry(STOP_KEY, orjson.dumps({"topic": log_id}))
        case WriteStopEnd():
            return Entry(STOP_KEY, None)
        case AccountsCopyPart(entry=entry):
            return entry
        case LossReport(revision=revision):
            kept = {} if record.kept_revision == UNKNOWN_REVISION else {"keptRevision": record.kept_revision}
            return Entry(LOSS_KEY, orjson.dumps({"revision": revision, "changes": record.changes, **kept}))
        case RevisionSkip(revision=revision, time_ms=time_ms):
            skip = {"revision": revision, "timeMs": time_ms, "changes": record.changes, "gaps": record.gaps}
            return Entry(SKIP_KEY, orjson.dumps(skip))
        case DeletionSummary():
            return Entry(DELETIONS_KEY, orjson.dumps(_summary_fields(record)))


def decode_control_record(key: bytes, value: bytes | None) -> ControlRecord | None:
    """Decode a record with a reserved key. Return None if it is not a control record, or has an unknown form."""
    try:
        if key.startswith(PRODUCER_KEY_PREFIX):
            producer_id = _integer(int(key.removeprefix(PRODUCER_KEY_PREFIX)))
            return ProducerFenced(producer_id) if value is None else ProducerOpened(producer_id)
        if value is None:
            return _decode_deletion(key)
        fields = orjson.loads(value)
        if not isinstance(fields, dict):
            return None
        if key == BATCH_HEADER_KEY:
            return _decode_batch_header(fields) if fields else OffsetNumbering()
        if key == CLAIM_KEY and fields["kind"] == "claim":
            return _decode_claim(fields)
        if key == CLAIM_KEY and fields["kind"] == "resign":
            cause = _RESIGNATION_CAUSES.get(str(fields.get("cause")), ResignationCause.UNKNOWN)
            return Resignation(Term(_integer(fields["term"])), _decode_claim(fields), str(fields["successor"]), cause)
        if key == NUMBERING_KEY:
            return LeaderNumbering()
        if key == OWNERSHIP_KEY:
            previous = str(fields.get("previous", ""))
            successor = msgspec.convert(fields["successor"], Successor) if "successor" in fields else None
            return Ownership(str(fields["owner"]), str(fields["topic"]), str(fields["store"]), previous, successor)
        if key == UNREACHABLE_KEY:
            return UnreachableReport(Term(_integer(fields["term"])), str(fields["replica"]), bool(fields["candidate"]))
        return _decode_extension(key, fields)
    except (KeyError, TypeError, ValueError):  # orjson's error is a ValueError
        return None


def term_of(claim_offset: Offset) -> Term:
    """Return the term that began with the claim at `claim_offset`."""
    return Term(claim_offset)


def _producer_key(producer_id: int) -> bytes:
    return PRODUCER_KEY_PREFIX + str(producer_id).encode()


def _url_key(url: str) -> bytes:
    return URL_KEY_PREFIX + quote(url, safe=":/[]").encode()


def _url_of(key: bytes) -> str:
    return unquote(key.removeprefix(URL_KEY_PREFIX).decode())


def _difference_key(replica: str) -> bytes:
    return DIFFERENCE_KEY_PREFIX + quote(replica, safe="").encode()


def _replica_of(key: bytes) -> str:
    replica = unquote(key.removeprefix(DIFFERENCE_KEY_PREFIX).decode())
    if _difference_key(replica) != key:  # no replica could delete this key
        raise ValueError(f"{key!r} is another spelling of a replica's key")
    return replica


def _decode_deletion(key: bytes) -> ControlRecord | None:
    if key.startswith(DIFFERENCE_KEY_PREFIX):
        return DifferenceEnd(_replica_of(key))
    if key == DAMAGE_KEY:
        return DamageEnd()
    if key == STOP_KEY:
        return WriteStopEnd()
    return UrlExpiry(_url_of(key)) if key.startswith(URL_KEY_PREFIX) else None


def _claim_fields(claim: Claim) -> dict[str, object]:
    fields: dict[str, object] = {
        "producerId": claim.producer.producer_id,
        "epoch": claim.producer.epoch,
        "replica": claim.replica,
        "address": claim.address,
        "leaseMs": claim.lease_ms,
        "version": claim.version,
    }
    if claim.read_lease_ms is not None:
        fields["readLeaseMs"] = claim.read_lease_ms
    return fields


def _decode_claim(fields: Mapping[str, object]) -> Claim:
    return Claim(
        producer=ProducerIdentity(_integer(fields["producerId"]), _integer(fields["epoch"])),
        replica=str(fields["replica"]),
        address=str(fields["address"]),
        lease_ms=_integer(fields["leaseMs"], _LEASE_LIMIT_MS),
        version=_integer(fields.get("version", 1)),
        read_lease_ms=_integer(fields["readLeaseMs"], _LEASE_LIMIT_MS) if "readLeaseMs" in fields else None,
    )


def _decode_batch_header(fields: Mapping[str, object]) -> BatchHeader:
    requests = fields.get("requests", [])
    standbys = fields.get("standbys", [])
    if not isinstance(requests, list) or not isinstance(standbys, list):
        raise TypeError("the requests and standbys of a batch header must be lists")
    return BatchHeader(
        term=Term(_integer(fields["term"])),
        batch=_integer(fields["batch"]),
        records=_integer(fields["records"], _RECORDS_LIMIT),
        revision=_revision(fields["revision"]),
        requests=tuple(
            RecordedRequest(_revision(revision), str(name), str(fingerprint), bool(succeeded))
            for revision, name, fingerprint, succeeded in requests
        ),
        standbys=tuple(str(name) for name in standbys),
        rewrites_below=_integer(fields.get("rewritesBelow", 0)),
        checkpoint_epoch=_integer(fields.get("checkpointEpoch", 0)),
        digest=decode_digest(fields["digest"]) if "digest" in fields else None,
        repeats="repeats" in fields,
    )


def _decode_extension(key: bytes, fields: Mapping[str, object]) -> ControlRecord | None:
    if key == COMPACTION_KEY:
        return Compaction(_revision(fields["revision"]))
    if key == RESTORE_KEY:
        return _decode_restore(fields)
    if key.startswith(URL_KEY_PREFIX):
        return UrlAnnouncement(_url_of(key), str(fields["store"]), bool(fields["configured"]))
    if key.startswith(DIFFERENCE_KEY_PREFIX):
        stage, address = RepairStage(str(fields["stage"])), str(fields.get("address", ""))
        return DifferenceReport(_replica_of(key), stage, _integer(fields["term"]), address)
    if key == DAMAGE_KEY:
        first_offset, accepted_at = _integer(fields["firstOffset"]), _integer(fields["acceptedAt"])
        lost_end = _integer(fields.get("lostEnd", 0))
        return LogDamage(str(fields["topic"]), first_offset, accepted_at, bool(fields["total"]), lost_end)
    if key == ACCEPTANCE_KEY:
        return LossAcceptance(str(fields["topic"]))
    if key == STOP_KEY:
        return WriteStop(str(fields["topic"]))
    if key == PLACEMENT_KEY:
        return Placement(str(fields["zone"]), str(fields["chosen"]))
    if key == LOSS_KEY:
        revision = Revision(_integer(fields["revision"], _REPORTED_REVISION_LIMIT))
        kept_revision = _revision(fields.get("keptRevision", UNKNOWN_REVISION))
        return LossReport(revision, kept_revision, _integer(fields.get("changes", 0)))
    if key == SKIP_KEY:
        return _decode_skip(fields)
    if key == DELETIONS_KEY:
        return _decode_summary(fields)
    return None


def _decode_skip(fields: Mapping[str, object]) -> RevisionSkip:
    items = fields.get("gaps", [])
    if not isinstance(items, list):
        raise TypeError("the gaps of a skip must be a list")
    gaps = tuple((_integer(before), _integer(after)) for before, after in items)
    time_ms = _integer(fields["timeMs"], _TIME_LIMIT_MS)
    return RevisionSkip(_revision(fields["revision"]), time_ms, _integer(fields.get("changes", 0)), gaps)


def _summary_fields(summary: DeletionSummary) -> dict[str, object]:
    return {
        "revision": summary.revision,
        "beginning": summary.beginning,
        "knownAfter": summary.known_after,
        "replacedThrough": summary.replaced_through,
        "timeMs": summary.time_ms,
        "tombstoneMs": summary.tombstone_ms,
        "spans": [(span[0].decode("latin-1"), span[1].decode("latin-1"), span[2], span[3]) for span in summary.spans],
    }


def _decode_summary(fields: Mapping[str, object]) -> DeletionSummary:
    items = fields["spans"]
    if not isinstance(items, list):
        raise TypeError("the spans of a summary must be a list")
    spans = tuple(
        (bytes(first, "latin-1"), bytes(last, "latin-1"), _revision(newest), _revision(earlier))
        for first, last, newest, earlier in items
    )
    if any(first > last for first, last, _, _ in spans) or any(a[1] >= b[0] for a, b in itertools.pairwise(spans)):
        raise ValueError("the spans of a summary must ascend")
    return DeletionSummary(
        revision=_revision(fields["revision"]),
        beginning=_revision(fields["beginning"]),
        known_after=_revision(fields["knownAfter"]),
        replaced_through=_revision(fields["replacedThrough"]),
        time_ms=_integer(fields["timeMs"], _TIME_LIMIT_MS),
        tombstone_ms=_integer(fields["tombstoneMs"]),
        spans=spans,
    )


def _decode_restore(fields: Mapping[str, object]) -> Restore:
    return Restore(
        phase=RestorePhase(str(fields["phase"])),
        run=str(fields["run"]),
        backup_revision=_revision(fields["backupRevision"]),
        checksum=str(fields["checksum"]),
        revision=_revision(fields["revision"]),
        backup_store=str(fields.get("backupStore", "")),
        backup_id=str(fields.get("backupId", "")),
        auth_revision=_integer(fields.get("authRevision", 0)),
        source=msgspec.convert(fields.get("source"), MoveSource | None),
        is_decrypted=bool(fields.get("decrypted")),
    )


def _revision(value: object) -> Revision:
    return Revision(_integer(value, REVISION_LIMIT))


def _integer(value: object, limit: int = _INTEGER_LIMIT) -> int:
    if not isinstance(value, int) or isinstance(value, bool) or not 0 <= value < limit:
        raise TypeError(f"{value!r} is no integer from 0 to {limit - 1}")
    return value
