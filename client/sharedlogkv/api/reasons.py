"""The reasons of conditions and of the replicas' warnings. One row has all the facts about a reason.

To add a reason, add a row to `Reason` and the code that reports it. Then run `make generate`, which updates the
runbook, the reference and Argo CD's health check. A program must accept unknown reasons from a newer release.
"""

from enum import Enum, Flag, StrEnum, auto
from typing import Any, Final, NamedTuple, Self


class Kind(Enum):
    """The situation that a reason describes. Its event is a Warning, unless the kind is `NORMAL` or `CHANGE`."""

    NORMAL = "The store is as its owner wants it."
    CHANGE = "A change is in progress."
    RISK = "The store works, but something needs attention."
    LOG = "A replica warns of a problem in the log."
    LOAD = "The load is too high."
    WAIT = "The store waits for another system."
    STALL = "A person must act."


class Mark(Flag):
    """A property of a reason that some rule depends on."""

    NONE = 0
    LOSS = auto()  # the condition `LastCopy` can have it
    RETRY = auto()  # the operator tries again with a back-off
    USABLE = auto()  # `TopicReady` stays True; the kind `LOG` implies this
    UNOBSERVED = auto()  # it describes the operator's own situation, and says nothing about the store
    NO_LOGIN = auto()  # the operator can't log in to Kafka, so the state of the topic is unknown
    IMAGE = auto()  # a faulty image can cause it, so it fails an upgrade
    NO_START = auto()  # the replicas can't start, so `kubectl slkv resume` stops waiting
    LIMIT = auto()  # the store is intact, but at a limit
    LACKS_KEYS = auto()  # a backup from the replica that reports it may lack keys
    SILENT = auto()  # it has no event


class Table(Enum):
    """A table of docs/operations.md, by the name in its marker."""

    LOSSES = "losses"
    RISKS = "risks"
    REPLICAS = "replicas"
    KAFKA = "Kafka"
    BACKUPS = "backups"
    RESOURCE = "resource"


class Outage(NamedTuple):
    """The requests that fail while `Available` is False, and the state of the store."""

    requests: str
    state: str


_UNRANKED: Final = 1000


class Row(NamedTuple):
    """The facts about one reason.

    Attributes:
        word: the reason, as conditions and `/status` have it.
        kind: the situation.
        marks: further properties.
        rank: the order of the reasons that replicas report. The lowest is the gravest, and hides the others.
        table: the runbook's table for the advice; None if the runbook has a section with the reason's name.
        advice: what to do, as Markdown with links relative to docs/operations.md. `kubectl slkv status` prints it.
        command: a command that fixes the problem, or shows details. It never deletes data.
        runbook: the page and the section with more details; None for the reason's own entry in the runbook.
        outage: set if `Available` can be False with this reason.
        grace_seconds: set for a `CHANGE` that becomes a fault after this time without progress.
    """

    word: str
    kind: Kind
    marks: Mark = Mark.NONE
    rank: int = _UNRANKED
    table: Table | None = None
    advice: str = ""
    command: str | None = None
    runbook: str | None = None
    outage: Outage | None = None
    grace_seconds: int | None = None


# In commands, {kubectl} and {options} have the user's options and the store's namespace. {cluster} has no namespace.
EDIT: Final = "{kubectl} edit slkv {name}"
RESCUE: Final = "kubectl slkv rescue {name} {options}"
LIST_OPERATORS: Final = "{cluster} get pods --all-namespaces --selector app.kubernetes.io/name=sharedlogkv-operator"
LOGS: Final = "kubectl slkv logs {name} {options} --tail 20"
_PODS: Final = "{kubectl} get pods --selector sharedlog.dev/store={name} --watch"
_POLICIES: Final = "{kubectl} get networkpolicies"


class Reason(StrEnum):
    """The cause of a condition's status, as one word for programs. A member compares equal to this word."""

    def __new__(cls, word: str, *_: object) -> Self:
        """Create a member. `Enum` passes the fields of its row."""
        member = str.__new__(cls, word)
        member._value_ = word
        return member

    def __init__(self, *fields: Any) -> None:
        self.row = Row(*fields)

    # fmt: off
    # Nothing to do.
    SERVING = Row("Serving", Kind.NORMAL)
    TOPIC_BOUND = Row("TopicBound", Kind.NORMAL, Mark.USABLE)
    SETTLED = Row("Settled", Kind.NORMAL)
    NOT_STALLED = Row("NotStalled", Kind.NORMAL)
    ELECTED = Row("Elected", Kind.NORMAL)
    BACKUP_SUCCEEDED = Row("BackupSucceeded", Kind.NORMAL)
    BACKUP_PENDING = Row("BackupPending", Kind.NORMAL, Mark.SILENT)

    # Lost data.
    TOPIC_LOST = Row("TopicLost", Kind.STALL, Mark.LOSS | Mark.NO_START | Mark.LACKS_KEYS, rank=10, table=Table.LOSSES,
        advice="The topic is gone, or `kafka.bootstrapServers` is wrong. Only `eventual` reads work. If no pod has the "
               "data, restore a backup.",
        outage=Outage("writes, consistent reads", "The topic is gone or replaced."))
    TOPIC_REPLACED = Row("TopicReplaced", Kind.STALL, Mark.NO_START, table=Table.LOSSES,
        advice="Another topic has the name. If it is a copy, you can [take it over](moving.md#take-over-a-topic).")
    BEGINNING_LOST = Row("BeginningLost", Kind.STALL, Mark.LOSS | Mark.NO_START | Mark.LACKS_KEYS, rank=20,
        table=Table.LOSSES,
        advice="Stop what deletes the oldest records, usually [a change of `cleanup.policy`](#settingsreverted). "
               "Accept the loss only if no pod has the keys.")
    LOG_DAMAGED = Row("LogDamaged", Kind.STALL, Mark.LOSS | Mark.LACKS_KEYS, rank=30, table=Table.LOSSES,
        advice="Records are missing. Bring back the current disk, or let a broker with an intact copy lead. With "
               "`ForgedRecords`, neither helps. Accept the loss only if no pod has the keys.")
    ENCRYPTION_KEY_MISSING = Row("EncryptionKeyMissing", Kind.STALL, Mark.LOSS, rank=40, table=Table.LOSSES,
        advice="Put the key into the Secret. If it is lost, name a new key, and rescue the store.")
    RECORD_DISPLACED = Row("RecordDisplaced", Kind.STALL, Mark.LOSS, rank=45, table=Table.LOSSES,
        advice="Remove other programs' Write ACLs. A leader repairs the topic. Without one, rescue the store.")
    LOSS_SUSPECTED = Row("LossSuspected", Kind.RISK, Mark.LOSS, table=Table.LOSSES,
        advice="The pods in the message name no cause, or do not answer. Read their logs.", command=LOGS)

    # Risks to the data.
    FOREIGN_RECORDS = Row("ForeignRecords", Kind.RISK, Mark.USABLE, table=Table.RISKS,
        advice="[Another program](topic-format.md#foreign-records) may have overwritten conditional writes. Remove its "
               "Write ACL. Restart the replicas to clear the reason.", command="kubectl slkv restart {name} {options}")
    FORGED_RECORDS = Row("ForgedRecords", Kind.LOG, rank=140, table=Table.RISKS,
        advice="Remove other programs' Write ACLs. The replicas' logs have the offsets. Without `LastCopy`, restart "
               "them to clear the reason.")
    NEW_TOPIC_NEEDED = Row("NewTopicNeeded", Kind.RISK, table=Table.RISKS,
        advice="A [move](moving.md#move-to-another-topic) applies `spec.encryption`.", command=RESCUE)
    SETTINGS_REVERTED = Row("SettingsReverted", Kind.RISK, Mark.USABLE, table=Table.RISKS,
        advice="**Kafka may delete data.** List [all settings](kafka.md#settings) in the tool that reverts them, such "
               "as Strimzi or Terraform.")
    DELETIONS_MAY_BE_MISSING = Row("DeletionsMayBeMissing", Kind.LOG, rank=70, table=Table.RISKS,
        advice="Deleted keys may be back. Raise `delete.retention.ms` well above the time in the message, then delete "
               "the pod. For a `ReadOnly` store, use `kafka-configs.sh`.")
    # `RecordLost` and `DeletionsMayBeMissing` can cause `MapDiffers`, so they rank before it.
    MAP_DIFFERS = Row("MapDiffers", Kind.LOG, Mark.LACKS_KEYS, rank=80, table=Table.RISKS,
        advice="A replica may answer wrongly until it has read the topic again. If the reason stays, follow its "
               "message. If it recurs on one node, check the node's memory.", command=LOGS)
    PARTITIONS_ADDED = Row("PartitionsAdded", Kind.RISK, Mark.USABLE, table=Table.RISKS,
        advice="Keep producers on partition 0. **Keep the resource**, because a new one can't adopt the topic. To get "
               "one partition, [move the store](moving.md#move-to-another-topic).")
    RECORDS_LEFT_OUT = Row("RecordsLeftOut", Kind.LOG, rank=150, table=Table.RISKS,
        advice="Let the topic's producer use [valid keys](topic-format.md#reserved-keys), and partition 0.")
    DATA_LOSS_NOT_ALLOWED = Row("DataLossNotAllowed", Kind.STALL, table=Table.RISKS,
        advice="Use another `topic.name`. **Allow the loss only if no other program needs the topic's records.**")
    SETTINGS_DECLARED = Row("SettingsDeclared", Kind.RISK, table=Table.RISKS,
        advice="**A wrong value in `topic.declaredConfig` can lose data.** Have the provider confirm it.")
    ACCESS_OPEN = Row("AccessOpen", Kind.RISK, table=Table.RISKS,
        advice="**Every client may read and write all keys.** If this is not intended, [turn access control "
               "on](access.md#open-a-store).")

    # The replicas.
    STORE_NEARLY_FULL = Row("StoreNearlyFull", Kind.RISK, table=Table.REPLICAS,
        advice="Delete keys, raise the [memory limit](production.md#memory) and `maxBytes`, or set "
               "`autoscaling.maxMemory`. A `ReadOnly` store refuses nothing at its limit, and may run out of memory "
               "instead.", command=EDIT)
    STORE_FULL = Row("StoreFull", Kind.STALL, Mark.LIMIT, rank=210, table=Table.REPLICAS,
        advice="Delete keys until more than 5% is free. Or raise the [memory limit](production.md#memory), and "
               "`maxBytes` or `autoscaling.maxMemory` if they are set. Reads, deletions, backups and rollouts still "
               "work.", command=EDIT,
        outage=Outage("writes that add data", "The size limit is reached, or the memory is used up."))
    AT_MAX_MEMORY = Row("AtMaxMemory", Kind.RISK, table=Table.REPLICAS,
        advice="Raise `autoscaling.maxMemory`, or delete keys, before the store is full.", command=EDIT)
    MEMORY_UNAVAILABLE = Row("MemoryUnavailable", Kind.RISK, table=Table.REPLICAS,
        advice="Add a node with room for the larger pod, or raise the quota in the message. The old pods serve "
               "meanwhile.", command=_PODS)
    OVERLOADED = Row("Overloaded", Kind.LOAD, Mark.LIMIT, rank=230, table=Table.REPLICAS,
        advice="Add replicas, or [autoscale](production.md#autoscaling). For refused reads, more CPU helps too; for "
               "refused connections, more memory.", command=EDIT,
        outage=Outage("some", "Every replica refuses reads or connections."))
    IDEMPOTENCY_WINDOW_FULL = Row("IdempotencyWindowFull", Kind.LOAD, Mark.LIMIT, rank=220, table=Table.REPLICAS,
        advice="Raise the [memory limit](production.md#memory), or send fewer writes with an `Idempotency-Key`. Old "
               "keys expire by themselves.", command=EDIT,
        outage=Outage("writes with an `Idempotency-Key`", "The leader can remember no further key."))
    MEMORY_TOO_LOW = Row("MemoryTooLow", Kind.STALL, Mark.IMAGE | Mark.NO_START, table=Table.REPLICAS,
        advice="Raise `resources.limits.memory` or `autoscaling.maxMemory` to the amount in the message. Lowering "
               "`maxBytes` does not help a replica to start. If other replicas serve, you can delete keys instead, and "
               "then the pod.", command=EDIT)
    MAX_BYTES_ABOVE_MEMORY = Row("MaxBytesAboveMemory", Kind.RISK, table=Table.REPLICAS,
        advice="Raise `resources.limits.memory` to the amount in the message, or lower `maxBytes`.", command=EDIT)
    ROLLING_OUT = Row("RollingOut", Kind.CHANGE, table=Table.REPLICAS,
        advice="Wait until the replicas are replaced.", command=_PODS)
    SCALING_DOWN = Row("ScalingDown", Kind.CHANGE, table=Table.REPLICAS,
        advice="Wait until the surplus pods have stopped.", command=_PODS)
    ROLLOUT_STALLED = Row("RolloutStalled", Kind.STALL, Mark.IMAGE | Mark.NO_START, table=Table.REPLICAS,
        advice="Solve [the problem in the message](#replicasnotready). The rollout then continues by itself.",
        command=LOGS)
    UPGRADE_PENDING = Row("UpgradePending", Kind.NORMAL, table=Table.REPLICAS,
        advice="Wait for the store's [turn](production.md#how-stores-roll-out). If the message names Kafka, check "
               "`spec.kafka` and the partition's leader.")
    UPGRADE_FAILED = Row("UpgradeFailed", Kind.RISK, table=Table.REPLICAS,
        advice="Run `helm rollback`, or correct the image. If only the store in the message is at fault, label it "
               "`sharedlog.dev/canary=ignore`, and another store tries the upgrade.")
    WRITE_MODE_CHANGING = Row("WriteModeChanging", Kind.CHANGE, table=Table.REPLICAS,
        advice="Wait until the old pods have stopped. If a pod's node is gone, delete the Node.", command=_PODS,
        outage=Outage("writes", "The replicas are read-only between two write modes."))
    LEADER_UNKNOWN = Row("LeaderUnknown", Kind.CHANGE, Mark.SILENT, table=Table.REPLICAS,
        advice="Let the operator reach port 9090 of the replicas. Writes may still work.", command=_POLICIES)
    ETCD_UNSUPPORTED = Row("EtcdUnsupported", Kind.STALL, Mark.IMAGE, table=Table.REPLICAS,
        advice="The image is too old. Remove or update `spec.image`.", command=EDIT)
    SETTINGS_UNSUPPORTED = Row("SettingsUnsupported", Kind.STALL, Mark.IMAGE, table=Table.REPLICAS,
        advice="The image is too old. Remove or update `spec.image`.", command=EDIT)
    QUOTAS_NOT_ENFORCED = Row("QuotasNotEnforced", Kind.RISK, rank=240, table=Table.REPLICAS,
        advice="The leader is too old for quotas. Complete the rollout, or let an upgraded pod lead: `kubectl slkv "
               "promote NAME POD`.")
    UNKNOWN_WARNING = Row("UnknownWarning", Kind.RISK, rank=250, table=Table.REPLICAS,
        advice="Follow the message. The replica is newer than the operator, so the runbook of its release has the "
               "details.", command=LOGS)

    # Kafka.
    LOG_UNAVAILABLE = Row("LogUnavailable", Kind.WAIT, Mark.IMAGE, rank=190, table=Table.KAFKA,
        advice="**Do not restart the pods.** Check Kafka, the partition's leader, and the pods' network.", command=LOGS,
        outage=Outage("writes, consistent reads", "No replica reaches Kafka."))
    KAFKA_UNAVAILABLE = Row("KafkaUnavailable", Kind.WAIT, Mark.RETRY | Mark.UNOBSERVED, table=Table.KAFKA,
        advice="The operator gets no answer. Check `kafka.bootstrapServers`, DNS, NetworkPolicies, and that both sides "
               "use TLS or neither.", command=EDIT)
    TOKEN_UNAVAILABLE = Row("TokenUnavailable", Kind.LOG, rank=110, table=Table.KAFKA,
        advice="**Do not restart the pods.** Let them reach the token service before their token expires.")
    KAFKA_ACCESS_DENIED = Row("KafkaAccessDenied", Kind.STALL, Mark.RETRY, table=Table.KAFKA,
        advice="Grant the [ACL](kafka.md#acls) with the command in the message.")
    LEADERSHIP_REFUSED = Row("LeadershipRefused", Kind.STALL, Mark.RETRY | Mark.IMAGE | Mark.NO_START,
        table=Table.KAFKA,
        advice="Grant the ACL in the message. If the broker [does not fence](kafka.md), only `ReadOnly` is safe.",
        outage=Outage("writes", "Kafka refuses a leader, as without an ACL."))
    WRITES_REFUSED = Row("WritesRefused", Kind.STALL, Mark.RETRY | Mark.IMAGE, rank=50, table=Table.KAFKA,
        advice="Grant the ACL in the message. If the broker [does not fence](kafka.md), only `ReadOnly` is safe.",
        outage=Outage("writes", "Kafka refuses the records of a `Leaderless` store."))
    WRITES_UNFENCED = Row("WritesUnfenced", Kind.LOG, rank=160, table=Table.KAFKA,
        advice="A late write can replace a newer one. Move to a Kafka that [fences](kafka.md).")
    WRITES_FAILING = Row("WritesFailing", Kind.WAIT, Mark.IMAGE, rank=200, table=Table.KAFKA,
        advice="Solve the problem in the message. Usually the partition has fewer in-sync brokers than "
               "`min.insync.replicas`. The reason ends within a minute of the last failed write.", command=LOGS,
        outage=Outage("writes", "Writes time out or exceed a Kafka quota, or a replica has left the topic."))
    WRITES_THROTTLED = Row("WritesThrottled", Kind.LOG, rank=130, table=Table.KAFKA,
        advice="Write less, or raise `producer_byte_rate`. All stores share one client id, unless `podTemplate.env` "
               "sets `SLKV_REPLICA_KAFKA_CLIENT_ID`.")
    KAFKA_REFUSED = Row("KafkaRefused", Kind.STALL, Mark.RETRY, table=Table.KAFKA,
        advice="Usually `topic.config` breaks a policy of the brokers. Correct it.", command=EDIT)
    KAFKA_UNSUPPORTED = Row("KafkaUnsupported", Kind.STALL, table=Table.KAFKA,
        advice="Follow the message. If the store runs, set `spec.image` to its pods' image before any other change, "
               "and [move it](moving.md#move-to-another-topic).")
    SETTINGS_MISSING = Row("SettingsMissing", Kind.RISK, table=Table.KAFKA,
        advice="The guarantees hold. To accept Kafka's value, put it into `topic.config`.")
    TOPIC_ABSENT = Row("TopicAbsent", Kind.WAIT, Mark.RETRY, table=Table.KAFKA,
        advice="Check `topic.name`, or let the topic's producer create it.")
    TOPIC_INCOMPATIBLE = Row("TopicIncompatible", Kind.STALL, table=Table.KAFKA,
        advice="Correct the topic's settings as the message says, if its other users agree. Or use another topic.")
    TOPIC_DRIFTED = Row("TopicDrifted", Kind.RISK, Mark.USABLE, table=Table.KAFKA,
        advice="Run the command in the message, or copy the topic's settings to `spec.topic.config`.")
    REPLICATION_FACTOR_LOW = Row("ReplicationFactorLow", Kind.RISK, Mark.USABLE, table=Table.KAFKA,
        advice="Add copies with the command in the message, or lower `spec.topic.replicationFactor`.")
    TOPIC_NOT_ALLOWED = Row("TopicNotAllowed", Kind.STALL, table=Table.KAFKA,
        advice="Follow the message. **Running replicas keep their access** until you remove their ACLs. The operator "
               "does not check their topic meanwhile.")
    NOT_ENOUGH_BROKERS = Row("NotEnoughBrokers", Kind.STALL, Mark.RETRY, table=Table.KAFKA,
        advice="Start more brokers, or lower `replicationFactor` and `minInSyncReplicas`.", command=EDIT)
    TOPIC_NOT_ADOPTED = Row("TopicNotAdopted", Kind.STALL, Mark.RETRY, table=Table.KAFKA,
        advice="Use another topic, or set `spec.topic.adoptionPolicy` to `IfCompatible`.")
    TOPIC_CLAIMED = Row("TopicClaimed", Kind.STALL, Mark.RETRY, table=Table.KAFKA,
        advice="Use another topic, or wait until the resource or the pod in the message is gone.")

    # Backups, restores and rescues.
    BACKUP_FAILED = Row("BackupFailed", Kind.RISK, table=Table.BACKUPS,
        advice="Solve the problem in the message, and take a backup. For *DeadlineExceeded*, raise "
               "`backup.timeoutSeconds`. For a quota, set `jobTemplate.resources`. For *invalid choice*, update "
               "`spec.image`.", command="kubectl slkv backup {name} {options}")
    BACKUP_OVERDUE = Row("BackupOverdue", Kind.RISK, table=Table.BACKUPS,
        advice="Find out why the CronJob has not started or ended a Job. Then take a backup.",
        command="{kubectl} describe cronjob {name}")
    BACKUP_NOT_SCHEDULED = Row("BackupNotScheduled", Kind.RISK, table=Table.BACKUPS,
        advice="Correct `spec.backup`. An earlier CronJob may go on.", command=EDIT)
    RESTORING = Row("Restoring", Kind.CHANGE, table=Table.BACKUPS,
        advice="Wait for the Job `NAME-restore`. If `slkv restore` was interrupted, run it again.", command=_PODS,
        outage=Outage("all", "A restore is awaited, runs, or has failed."))
    MOVING = Row("Moving", Kind.CHANGE, table=Table.BACKUPS,
        advice="Wait for [the move](moving.md#move-to-another-topic). `status.move` has its step.")
    MOVE_FAILED = Row("MoveFailed", Kind.STALL, table=Table.BACKUPS,
        advice="Solve the problem in the message; the operator keeps trying. Before the switch, you can revert.",
        command=EDIT)
    RESCUE_WITHHELD = Row("RescueWithheld", Kind.RISK, table=Table.BACKUPS,
        advice="Check the cause in the message. Then [ask for the rescue](backup.md#rescue-a-store).", command=RESCUE)
    MANIFEST_OUTDATED = Row("ManifestOutdated", Kind.RISK, table=Table.BACKUPS,
        advice="Commit the fields in the message. **Until then, keep the old topic.**")
    TOPIC_LEFT = Row("TopicLeft", Kind.STALL, Mark.NO_START, table=Table.BACKUPS,
        advice="Name the successor in the spec. If it is gone, [take over](moving.md#take-over-a-topic) the old topic.",
        command=EDIT, outage=Outage("all", "The store has moved to another topic."))
    RESCUING = Row("Rescuing", Kind.CHANGE, table=Table.BACKUPS,
        advice="Wait for the rescue in place. If it was interrupted, run it again.", command=RESCUE)
    WRITES_STOPPED = Row("WritesStopped", Kind.STALL, rank=180, table=Table.BACKUPS,
        advice="Wait for the move. Otherwise finish the rescue, or add `--cancel`.", command=RESCUE,
        outage=Outage("writes", "A move or a rescue has stopped the writes."))
    RESTORE_FAILED = Row("RestoreFailed", Kind.STALL, table=Table.BACKUPS,
        advice="Solve the problem in the message. To try again at once, run `kubectl delete job NAME-restore`. For a "
               "clone, check the source's `networkPolicy.clients`.", command=EDIT)
    RESTORE_UNSUPPORTED = Row("RestoreUnsupported", Kind.STALL, table=Table.BACKUPS,
        advice="Nothing was restored, because the image is too old. Follow the message.")

    # The resource and its children.
    ENCRYPTION_KEY_PENDING = Row("EncryptionKeyPending", Kind.CHANGE, rank=245, table=Table.RESOURCE,
        advice="Wait until all pods have the new key.", command=_PODS)
    TOPIC_ENCRYPTED = Row("TopicEncrypted", Kind.STALL, table=Table.RESOURCE,
        advice="Set `spec.encryption`.", command=EDIT)
    TOPIC_NOT_ENCRYPTED = Row("TopicNotEncrypted", Kind.STALL, table=Table.RESOURCE,
        advice="Start without `spec.encryption`, then add it.", command=EDIT)
    PROGRESSING = Row("Progressing", Kind.CHANGE, Mark.UNOBSERVED | Mark.SILENT, table=Table.RESOURCE,
        advice="Wait. If nothing changes within a minute, check that [the operator](#the-operator) runs.",
        command=LIST_OPERATORS)
    SUSPENDED = Row("Suspended", Kind.NORMAL, table=Table.RESOURCE,
        advice="The store is suspended. Start it when you need it.", command="kubectl slkv resume {name} {options}",
        outage=Outage("all", "`spec.suspend` has stopped the replicas."))
    PAUSED = Row("Paused", Kind.NORMAL, table=Table.RESOURCE,
        advice="The operator changes nothing until you remove the annotation.",
        command="{kubectl} annotate slkv {name} sharedlog.dev/paused-",
        runbook="docs/operations.md#paused-planning")
    PLANNING = Row("Planning", Kind.NORMAL, table=Table.RESOURCE,
        advice="Read the plan. To carry it out, remove the annotation.",
        command="{kubectl} annotate slkv {name} sharedlog.dev/plan-",
        runbook="docs/operations.md#paused-planning")
    SPEC_INVALID = Row("SpecInvalid", Kind.STALL, table=Table.RESOURCE,
        advice="Change the value in the message, or install the CRD of the operator's release.")
    SECRET_INVALID = Row("SecretInvalid", Kind.STALL, Mark.RETRY | Mark.NO_LOGIN, table=Table.RESOURCE,
        advice="Create or correct the Secret, or name its entries in `spec.kafka`. Certificates and keys must be "
               "[PEM](limits.md#saved-files), without a passphrase.", command="{kubectl} get secrets")
    ACCESS_INVALID = Row("AccessInvalid", Kind.STALL, table=Table.RESOURCE,
        advice="Correct the credential or the Secret in the message. All other credentials work.")
    CERTIFICATE_INVALID = Row("CertificateInvalid", Kind.STALL, table=Table.RESOURCE,
        advice="Replace the certificate or its CA as the message says. Until then, clients can't connect.",
        outage=Outage("all", "Clients reject the certificate."))
    CREDENTIALS_INVALID = Row("CredentialsInvalid", Kind.STALL, table=Table.RESOURCE,
        advice="Correct the Secret as the message says. Until then, its clients can't log in.",
        outage=Outage("all", "The credentials in the store's own Secrets do not work."))
    CERTIFICATE_EXPIRING = Row("CertificateExpiring", Kind.RISK, table=Table.RESOURCE,
        advice="Renew the certificate in the message.")
    SERVICE_NAME_MISSING = Row("ServiceNameMissing", Kind.RISK, table=Table.RESOURCE,
        advice="Clients work. Those that use the Service's name must trust `ca.crt` of the store's Secrets.")
    SERVICE_UNUSABLE = Row("ServiceUnusable", Kind.WAIT, table=Table.RESOURCE,
        advice="Let the operator write the Service: solve the problem that `Ready` names, or end the pause.",
        command="{kubectl} describe service {name}",
        outage=Outage("all", "The Service is missing, or does not lead to the replicas."))
    CHILD_TERMINATING = Row("ChildTerminating", Kind.CHANGE, table=Table.RESOURCE,
        advice="Wait. If the object stays, remove the other program's finalizer.")
    CHILD_REFUSED = Row("ChildRefused", Kind.STALL, Mark.RETRY, table=Table.RESOURCE,
        advice="Satisfy the quota or the policy in the message. `inheritedMetadata` adds labels and annotations.")
    KUBE_UNAVAILABLE = Row("KubeUnavailable", Kind.WAIT, Mark.RETRY | Mark.UNOBSERVED, table=Table.RESOURCE,
        advice="Check the API server, its webhooks and the operator's permissions. Remove deleted namespaces from "
               "`watchNamespaces`.")
    SERVICE_ACCOUNT_INVALID = Row("ServiceAccountInvalid", Kind.STALL, Mark.RETRY | Mark.NO_LOGIN, table=Table.RESOURCE,
        advice="Create or annotate the service account as the message says.", command="{kubectl} get serviceaccounts")
    CHILD_CONFLICT = Row("ChildConflict", Kind.STALL, table=Table.RESOURCE,
        advice="Delete or rename the object in the message, or give the store another name.")
    ENCRYPTION_REMOVED = Row("EncryptionRemoved", Kind.RISK, table=Table.RESOURCE,
        advice="If this is a mistake, set `spec.encryption`, [move](moving.md#move-to-another-topic) the store, and "
        "delete the plain topic. Otherwise the condition stays, and does no harm.")
    DEPRECATED_FIELDS = Row("DeprecatedFields", Kind.RISK, table=Table.RESOURCE,
        advice="Replace the fields as the message says.", command=EDIT)
    RELEASE_MISMATCH = Row("ReleaseMismatch", Kind.RISK, table=Table.RESOURCE,
        advice="Give the operator and the CRD the same release, or remove the fields in the message.")
    INTERNAL_ERROR = Row("InternalError", Kind.STALL, Mark.UNOBSERVED, table=Table.RESOURCE,
        advice="Report the traceback in the operator's log. The replicas are not affected.", command=LIST_OPERATORS)

    # The runbook has a section for each of these.
    # `WritesLost` stays for a day, so its rank must not hide an acute problem.
    WRITES_LOST = Row("WritesLost", Kind.LOG, Mark.LACKS_KEYS, rank=120,
        advice="Find out which writes the topic has lost, and why. Write them again, or restore a backup.")
    RECORD_LOST = Row("RecordLost", Kind.LOG, Mark.LACKS_KEYS, rank=60,
        advice="Repair the broker's copy of the partition. Only then restart the pod in the message.")
    COPY_INCOMPLETE = Row("CopyIncomplete", Kind.LOG, rank=100,
        advice="Let the tool that copies the topic continue until the copy is complete.")
    FOREIGN_TRANSACTION = Row("ForeignTransaction", Kind.LOG, rank=90,
        advice="End the other program's open transaction on the topic, or wait for its timeout.",
        outage=Outage("writes, consistent reads", "Another program's transaction holds up the topic."))
    REPLICAS_NOT_READY = Row("ReplicasNotReady", Kind.CHANGE, grace_seconds=120,  # a pod may need a node and its image
        advice="Wait for the replicas. If one does not start, its state or its log has the cause.", command=LOGS,
        outage=Outage("all", "No replica is ready. `Ready` has the cause."))
    NO_LEADER = Row("NoLeader", Kind.CHANGE, Mark.IMAGE, grace_seconds=30,
        advice="Wait for the election. The message says why the last claim has failed.", command=LOGS,
        outage=Outage("writes", "No replica can become the leader, as with too few in-sync brokers."))
    LEADER_UNREACHABLE = Row("LeaderUnreachable", Kind.WAIT, Mark.IMAGE, rank=170,
        advice="Allow the pods to reach each other on port 8081.", command=_POLICIES,
        outage=Outage("writes", "A replica can't reach the leader."))
    KAFKA_LOGIN_FAILED = Row("KafkaLoginFailed", Kind.STALL, Mark.RETRY | Mark.NO_LOGIN,
        advice="Correct the login in spec.kafka, or let the token service in the message trust it.")
    TOPIC_OWNED_ELSEWHERE = Row("TopicOwnedElsewhere", Kind.STALL, Mark.NO_START,
        advice="Use another topic, or stop the other store and take the topic over.",
        runbook="docs/moving.md#take-over-a-topic",
        outage=Outage("writes", "The topic belongs to another store."))
    DELETING = Row("Deleting", Kind.CHANGE,
        advice="Wait for the deletion. If it takes more than two minutes, check the operator.", command=LIST_OPERATORS)
    # fmt: on


class ScalingReason(Enum):
    """Reasons of the scaling conditions, in addition to the autoscaler's rules and limits."""

    EFFECTIVE = "Effective"
    PAUSED = "ScalingPaused"
    REFUSED = "ScalingRefused"
    WITHIN_LIMITS = "WithinLimits"


BY_RANK: Final = tuple(sorted(Reason, key=lambda reason: reason.row.rank))
"""All reasons, the gravest first."""


def select(*properties: Kind | Mark) -> tuple[Reason, ...]:
    """Return the reasons with one of these kinds or marks, the gravest first."""
    return tuple(reason for reason in BY_RANK if {reason.row.kind, *reason.row.marks}.intersection(properties))


STALLED: Final = frozenset(select(Kind.STALL))
"""Problems that need a person. They make the condition `Stalled` True."""

LOSSES: Final = select(Mark.LOSS)
"""The reasons of the condition `LastCopy`, the gravest first. A change to a graver reason counts as another loss."""

LOG_WARNINGS: Final = select(Kind.LOG)
"""Problems of the log, the gravest first."""

WARNING_REASONS: Final = tuple(reason for reason in BY_RANK if reason.row.rank != _UNRANKED)
"""The reasons that replicas report, the gravest first."""

GRACE_SECONDS: Final[dict[str, int]] = {each: each.row.grace_seconds for each in Reason if each.row.grace_seconds}
"""The reasons that a healthy store passes through, with the time after which they are a fault."""

OUTAGES: Final = {reason: reason.row.outage for reason in Reason if reason.row.outage}
"""The reasons with which `Available` is False."""
