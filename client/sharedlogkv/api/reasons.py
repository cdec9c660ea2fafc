"""The reasons of all conditions. docs/operations.md explains each, with its remedy."""

from enum import Enum
from typing import Final


class Reason(Enum):
    """The cause of a condition's status, as one word for programs. The reference shows the comment of each group."""

    # The store works. Some of these reasons warn of a risk.
    SERVING = "Serving"
    STORE_NEARLY_FULL = "StoreNearlyFull"
    UPGRADE_PENDING = "UpgradePending"
    TOPIC_BOUND = "TopicBound"
    REPLICATION_FACTOR_LOW = "ReplicationFactorLow"
    TOPIC_DRIFTED = "TopicDrifted"
    SETTINGS_REVERTED = "SettingsReverted"
    PARTITIONS_ADDED = "PartitionsAdded"
    FOREIGN_RECORDS = "ForeignRecords"
    SETTLED = "Settled"
    NOT_STALLED = "NotStalled"
    SUSPENDED = "Suspended"
    PAUSED = "Paused"
    PLANNING = "Planning"
    ELECTED = "Elected"
    ACCESS_OPEN = "AccessOpen"
    DEPRECATED_FIELDS = "DeprecatedFields"
    RELEASE_MISMATCH = "ReleaseMismatch"
    MAX_BYTES_ABOVE_MEMORY = "MaxBytesAboveMemory"
    SETTINGS_MISSING = "SettingsMissing"
    SETTINGS_DECLARED = "SettingsDeclared"
    UPGRADE_FAILED = "UpgradeFailed"
    AT_MAX_MEMORY = "AtMaxMemory"
    MEMORY_UNAVAILABLE = "MemoryUnavailable"
    CERTIFICATE_EXPIRING = "CertificateExpiring"
    SERVICE_NAME_MISSING = "ServiceNameMissing"
    NEW_TOPIC_NEEDED = "NewTopicNeeded"

    # The state of the backups. It does not affect `Ready`.
    BACKUP_SUCCEEDED = "BackupSucceeded"
    BACKUP_PENDING = "BackupPending"
    BACKUP_FAILED = "BackupFailed"
    BACKUP_OVERDUE = "BackupOverdue"
    BACKUP_NOT_SCHEDULED = "BackupNotScheduled"

    # A replica warns of a problem in the log.
    RECORD_LOST = "RecordLost"
    DELETIONS_MAY_BE_MISSING = "DeletionsMayBeMissing"
    MAP_DIFFERS = "MapDiffers"
    LOSS_SUSPECTED = "LossSuspected"
    FOREIGN_TRANSACTION = "ForeignTransaction"
    COPY_INCOMPLETE = "CopyIncomplete"
    WRITES_LOST = "WritesLost"
    TOKEN_UNAVAILABLE = "TokenUnavailable"
    WRITES_THROTTLED = "WritesThrottled"
    WRITES_UNFENCED = "WritesUnfenced"
    RECORDS_LEFT_OUT = "RecordsLeftOut"
    FORGED_RECORDS = "ForgedRecords"

    # A replica warns of another problem.
    QUOTAS_NOT_ENFORCED = "QuotasNotEnforced"
    UNKNOWN_WARNING = "UnknownWarning"

    # The load is too high.
    OVERLOADED = "Overloaded"
    IDEMPOTENCY_WINDOW_FULL = "IdempotencyWindowFull"

    # A change is in progress.
    PROGRESSING = "Progressing"
    ROLLING_OUT = "RollingOut"
    SCALING_DOWN = "ScalingDown"
    REPLICAS_NOT_READY = "ReplicasNotReady"
    WRITE_MODE_CHANGING = "WriteModeChanging"
    ENCRYPTION_KEY_PENDING = "EncryptionKeyPending"
    RESTORING = "Restoring"
    RESCUING = "Rescuing"
    NO_LEADER = "NoLeader"
    LEADER_UNKNOWN = "LeaderUnknown"
    CHILD_TERMINATING = "ChildTerminating"
    DELETING = "Deleting"

    # The store waits for another system.
    KAFKA_UNAVAILABLE = "KafkaUnavailable"
    KUBE_UNAVAILABLE = "KubeUnavailable"
    LOG_UNAVAILABLE = "LogUnavailable"
    WRITES_FAILING = "WritesFailing"
    SERVICE_UNUSABLE = "ServiceUnusable"
    LEADER_UNREACHABLE = "LeaderUnreachable"
    TOPIC_ABSENT = "TopicAbsent"

    # A person must act.
    SPEC_INVALID = "SpecInvalid"
    SECRET_INVALID = "SecretInvalid"
    SERVICE_ACCOUNT_INVALID = "ServiceAccountInvalid"
    ACCESS_INVALID = "AccessInvalid"
    CERTIFICATE_INVALID = "CertificateInvalid"
    CREDENTIALS_INVALID = "CredentialsInvalid"
    STORE_FULL = "StoreFull"
    KAFKA_LOGIN_FAILED = "KafkaLoginFailed"
    KAFKA_ACCESS_DENIED = "KafkaAccessDenied"
    KAFKA_REFUSED = "KafkaRefused"
    KAFKA_UNSUPPORTED = "KafkaUnsupported"
    NOT_ENOUGH_BROKERS = "NotEnoughBrokers"
    TOPIC_INCOMPATIBLE = "TopicIncompatible"
    TOPIC_NOT_ALLOWED = "TopicNotAllowed"
    TOPIC_NOT_ADOPTED = "TopicNotAdopted"
    DATA_LOSS_NOT_ALLOWED = "DataLossNotAllowed"
    TOPIC_CLAIMED = "TopicClaimed"
    TOPIC_LOST = "TopicLost"
    BEGINNING_LOST = "BeginningLost"
    LOG_DAMAGED = "LogDamaged"
    WRITES_STOPPED = "WritesStopped"
    TOPIC_REPLACED = "TopicReplaced"
    TOPIC_OWNED_ELSEWHERE = "TopicOwnedElsewhere"
    TOPIC_ENCRYPTED = "TopicEncrypted"
    TOPIC_NOT_ENCRYPTED = "TopicNotEncrypted"
    ENCRYPTION_KEY_MISSING = "EncryptionKeyMissing"
    LEADERSHIP_REFUSED = "LeadershipRefused"
    WRITES_REFUSED = "WritesRefused"
    ROLLOUT_STALLED = "RolloutStalled"
    MEMORY_TOO_LOW = "MemoryTooLow"
    ETCD_UNSUPPORTED = "EtcdUnsupported"
    SETTINGS_UNSUPPORTED = "SettingsUnsupported"
    RESTORE_FAILED = "RestoreFailed"
    RESTORE_UNSUPPORTED = "RestoreUnsupported"
    CHILD_CONFLICT = "ChildConflict"
    CHILD_REFUSED = "ChildRefused"
    INTERNAL_ERROR = "InternalError"


class ScalingReason(Enum):
    """Reasons of the scaling conditions, in addition to the autoscaler's rules and limits."""

    EFFECTIVE = "Effective"
    PAUSED = "ScalingPaused"
    REFUSED = "ScalingRefused"
    WITHIN_LIMITS = "WithinLimits"


STALLED: Final = frozenset(
    {
        Reason.SPEC_INVALID,
        Reason.SECRET_INVALID,
        Reason.SERVICE_ACCOUNT_INVALID,
        Reason.ACCESS_INVALID,
        Reason.CERTIFICATE_INVALID,
        Reason.CREDENTIALS_INVALID,
        Reason.STORE_FULL,
        Reason.KAFKA_LOGIN_FAILED,
        Reason.KAFKA_ACCESS_DENIED,
        Reason.KAFKA_REFUSED,
        Reason.KAFKA_UNSUPPORTED,
        Reason.NOT_ENOUGH_BROKERS,
        Reason.TOPIC_INCOMPATIBLE,
        Reason.TOPIC_NOT_ALLOWED,
        Reason.TOPIC_NOT_ADOPTED,
        Reason.DATA_LOSS_NOT_ALLOWED,
        Reason.TOPIC_CLAIMED,
        Reason.TOPIC_LOST,
        Reason.BEGINNING_LOST,
        Reason.LOG_DAMAGED,
        Reason.WRITES_STOPPED,
        Reason.TOPIC_REPLACED,
        Reason.TOPIC_OWNED_ELSEWHERE,
        Reason.TOPIC_ENCRYPTED,
        Reason.TOPIC_NOT_ENCRYPTED,
        Reason.ENCRYPTION_KEY_MISSING,
        Reason.LEADERSHIP_REFUSED,
        Reason.WRITES_REFUSED,
        Reason.ROLLOUT_STALLED,
        Reason.MEMORY_TOO_LOW,
        Reason.ETCD_UNSUPPORTED,
        Reason.SETTINGS_UNSUPPORTED,
        Reason.RESTORE_FAILED,
        Reason.RESTORE_UNSUPPORTED,
        Reason.CHILD_CONFLICT,
        Reason.CHILD_REFUSED,
        Reason.INTERNAL_ERROR,
    }
)
"""Problems that need a person. They make the condition `Stalled` True."""

LOSSES: Final = (
    Reason.TOPIC_LOST,
    Reason.BEGINNING_LOST,
    Reason.LOG_DAMAGED,
    Reason.ENCRYPTION_KEY_MISSING,
    Reason.LOSS_SUSPECTED,
)
"""The reasons of the condition `LastCopy`, the gravest first. A change to a graver reason counts as another loss."""
