"""The mix of settings, clients and faults that a seed draws.

A seed enables only some clients and faults, because rare orders of events hide among too many kinds (Groce et al.,
"Swarm Testing", 2012). The mix does not depend on the replica's code.
"""

import enum
import random
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Final, Self, TypeVar

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.replication.commit.snapshot_publisher import SnapshotPace
from tests.chaos.replicas import ETCD_PORT
from tests.simulation.clients.etcd import PROGRESS_SECONDS
from tests.simulation.donor_faults import DONOR_FAULTS
from tests.simulation.encryption_faults import ENCRYPTION_FAULTS
from tests.simulation.faults import FAULTS, MAP_FAULTS, Breakage, fall_behind_compaction, kill
from tests.simulation.snapshot_faults import SNAPSHOT_FAULTS

T = TypeVar("T")


class Feature(enum.StrEnum):
    """Clients that a store with a leader may have."""

    TRANSACTIONS = "transactions"
    LOCKS = "locks"
    LONG_LEASES = "long leases"
    QUIET_RANGES = "quiet ranges"
    RETRIES = "retries"
    USERS = "users"
    QUOTAS = "quotas"
    LARGE_VALUES = "large values"


class Closure(enum.StrEnum):
    """The way in which a store comes to need credentials. `LATE` is an `AuthEnable` right before the first loss."""

    NONE = "open"
    FILE = "access file"
    AUTH_ENABLE = "AuthEnable"
    LATE = "late AuthEnable"


class Loss(enum.StrEnum):
    """The ways in which the log loses records."""

    TAIL = "lost tail"
    HEARTBEATS = "lost heartbeats"
    OLD_DISK = "old disk"
    COMPACTED_TAIL = "lost tail after compaction"
    BEGINNING = "lost beginning"
    MIDDLE = "lost middle"
    BAD_COPY = "bad copy"
    DELETED = "deleted topic"
    RECREATED = "recreated topic"
    EMPTIED = "emptied topic"


_MODE_WEIGHTS: Final = {WriteMode.LEADER: 17, WriteMode.LEADERLESS: 2, WriteMode.READ_ONLY: 1}
_LOSSES: Final = (*Loss, Loss.TAIL, Loss.TAIL, Loss.TAIL, Loss.BEGINNING, Loss.MIDDLE)
_LOSSES_WITHOUT_LEADER: Final = (Loss.BEGINNING, Loss.DELETED, Loss.RECREATED)
"""Without a leader's digests and claims, the other losses may stay unnoticed."""
_SURVIVED_LOSSES: Final = (Loss.TAIL, Loss.HEARTBEATS, Loss.OLD_DISK, Loss.COMPACTED_TAIL, Loss.BAD_COPY)
"""These end without a restart of all replicas."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """Settings of the store, the network, the clients and the faults.

    Attributes:
        write_mode: write mode of the replicas.
        features: the optional clients.
        closure: whether and how the store is closed.
        faults: the enabled faults.
        losses: the losses, in their order.
        replicas: number of replicas.
        lease_seconds: the leader's long lease.
        write_timeout_seconds: longest time that a write waits.
        history_bytes: size limit of each replica's history.
        compaction_lag_seconds: the topic's `min.compaction.lag.ms`.
        tombstone_seconds: the topic's `delete.retention.ms`.
        delay_seconds: mean time of a packet on its way.
        slowdown: factor for the pauses of the clients, compared to the chaos run.
        fault_seconds: time with faults in each round.
        nemeses: number of faults at the same time.
        append_seconds: median time that the broker needs to write a batch.
        is_old_broker: True if the broker says that it may show records that are not durable, as Kafka before 3.7.
        is_encrypted: True if the replicas encrypt the topic.
        far_seconds: additional time of each packet to or from the broker.
        has_one_keeper: True if one process lives through all losses, and is misled after each.
        snapshot_pace: the limits of the snapshots in the log. With the default, a run has none.
    """

    write_mode: WriteMode
    features: tuple[Feature, ...]
    closure: Closure
    faults: tuple[Breakage, ...] = field(repr=False)
    losses: tuple[Loss, ...]
    replicas: int
    lease_seconds: float
    write_timeout_seconds: float
    history_bytes: int
    compaction_lag_seconds: float
    tombstone_seconds: float
    delay_seconds: float
    slowdown: float
    fault_seconds: float
    nemeses: int
    append_seconds: float
    is_old_broker: bool
    is_encrypted: bool
    far_seconds: float
    has_one_keeper: bool
    snapshot_pace: SnapshotPace = field(default_factory=SnapshotPace)

    @classmethod
    def choose(cls, chance: random.Random) -> Self:
        """Return random settings. Add a new draw at the end, so that each seed keeps its other settings."""

        def some(choices: Iterable[T], share: float) -> tuple[T, ...]:
            return tuple(each for each in choices if chance.random() < share)

        [write_mode] = chance.choices(list(_MODE_WEIGHTS), list(_MODE_WEIGHTS.values()))
        has_leader, replicas = write_mode is WriteMode.LEADER, chance.choice((1, 2, 2, 2, 2, 3, 3, 3, 3, 4))
        features = some(Feature, 0.7) if has_leader else ()
        losses = chance.choices(
            _LOSSES if has_leader else _LOSSES_WITHOUT_LEADER, k=chance.choice((0, 0, 0, 1, 1, 2, 2, 3))
        )
        closures = [Closure.NONE, Closure.FILE]
        if Feature.USERS in features:
            closures = [Closure.FILE, Closure.AUTH_ENABLE, *[Closure.LATE] * bool(losses)]
        has_time = not losses or chance.random() < 0.2
        fitting = [fault for fault in FAULTS if has_time or fault is not fall_behind_compaction]
        faults = some(fitting, chance.choice((0.25, 0.6))) or (kill,)
        if has_leader and replicas > 1:
            faults += some(DONOR_FAULTS, 0.6) + some(MAP_FAULTS, 0.25)
        lease_seconds, write_timeout_seconds = chance.choice((1, 3, 3, 10)), chance.choice((1, 5, 5))
        is_patient = lease_seconds >= 3 and write_timeout_seconds >= 5
        is_slow = chance.random() < 0.2 and is_patient
        has_one_keeper = has_leader and len(losses) > 1 and chance.random() < 0.4
        if has_one_keeper:
            losses = chance.choices(_SURVIVED_LOSSES, k=3)
        settings = cls(
            write_mode=write_mode,
            features=features,
            closure=chance.choice(closures),
            faults=faults,
            losses=tuple(losses),
            replicas=replicas,
            lease_seconds=lease_seconds,
            write_timeout_seconds=write_timeout_seconds,
            history_bytes=chance.choice((64 << 10, 64 << 10, 1 << 20, 16 << 20)),
            compaction_lag_seconds=chance.choice((30, 30, 30, 600)),
            tombstone_seconds=chance.choice((15, 600, 600)),
            delay_seconds=chance.choice((0.0002, 0.001, 0.001, 0.005)),
            slowdown=chance.choice((6, 16, 16, 32)),
            fault_seconds=8 if losses else 45,
            nemeses=chance.choice((1, 2, 2, 3)),
            append_seconds=0.3 if is_slow else 0.0,
            is_old_broker=chance.random() < 0.2,
            is_encrypted=chance.random() < 0.25 and write_mode is not WriteMode.READ_ONLY,
            far_seconds=chance.choice((0, 0, 0, 0.03, 0.1)) if is_patient and not is_slow else 0,
            has_one_keeper=has_one_keeper,
        )
        if settings.is_encrypted:
            faults += some(ENCRYPTION_FAULTS[: None if has_leader else -1], 0.8)
        if has_leader and chance.random() < 0.6:
            pace = SnapshotPace(chance.choice((3, 30)), chance.choice((2000, 30_000)), chance.choice((2, 20)), 1000)
            return replace(settings, faults=faults + some(SNAPSHOT_FAULTS, 0.6), snapshot_pace=pace)
        return replace(settings, faults=faults)

    @property
    def has_leader(self) -> bool:
        """True in the write mode `Leader`."""
        return self.write_mode is WriteMode.LEADER

    @property
    def summary(self) -> str:
        """The kind of the store, its clients and its losses."""
        kind = f"{self.replicas} x {self.write_mode.value}{', encrypted' if self.is_encrypted else ''}"
        kind += ", far log" * bool(self.far_seconds) + ", one keeper" * self.has_one_keeper
        return ", ".join((kind, self.closure, *self.features, *self.losses))

    @property
    def options(self) -> dict[str, object]:
        """The flags of a replica, without their dashes."""
        options: dict[str, object] = {
            "write-mode": self.write_mode.value,
            "lease-seconds": self.lease_seconds,
            "write-timeout-seconds": self.write_timeout_seconds,
            "history-bytes": self.history_bytes,
        }
        if self.has_leader:
            options |= {"etcd-port": ETCD_PORT, "etcd-progress-seconds": PROGRESS_SECONDS}
        if Feature.USERS in self.features:
            options["etcd-user-management"] = "true"
        return options
