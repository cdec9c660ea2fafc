"""The advice for each reason of a condition. `kubectl slkv status` prints it, and the runbook's rows are made from it.

Texts are Markdown, with links relative to docs/operations.md. Run `make generate` after a change.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True)
class Step:
    """Advice for one problem.

    Attributes:
        text: what to do.
        command: a command that fixes the problem, or shows details. It never deletes data.
        runbook: the page and the section with more details. By default, it is the reason's entry in the runbook.
    """

    text: str
    command: str | None = None
    runbook: str | None = None


# In commands, {kubectl} and {options} have the user's options and the store's namespace. {cluster} has no namespace.
EDIT: Final = "{kubectl} edit slkv {name}"
RESCUE: Final = "kubectl slkv rescue {name} {options}"
LIST_OPERATORS: Final = "{cluster} get pods --all-namespaces --selector app.kubernetes.io/name=sharedlogkv-operator"
_LOGS: Final = "kubectl slkv logs {name} {options} --tail 20"
_PODS: Final = "{kubectl} get pods --selector sharedlog.dev/store={name} --watch"
_POLICIES: Final = "{kubectl} get networkpolicies"

_LOSSES: Final = {
    "TopicLost": Step(
        "The topic is gone, or `kafka.bootstrapServers` is wrong. Only `eventual` reads work. If no pod has the data, "
        "restore a backup."
    ),
    "TopicReplaced": Step(
        "Another topic has the name. If it is a copy, you can [take it over](moving.md#take-over-a-topic)."
    ),
    "BeginningLost": Step(
        "Stop what deletes the oldest records, usually [a change of `cleanup.policy`](#settingsreverted). Accept the "
        "loss only if no pod has the keys."
    ),
    "LogDamaged": Step(
        "Records are missing. Bring back the current disk, or let a broker with an intact copy lead. Accept the loss "
        "only if no pod has the keys."
    ),
    "EncryptionKeyMissing": Step("Put the key into the Secret. If it is lost, name a new key, and rescue the store."),
    "LossSuspected": Step("The pods in the message name no cause, or do not answer. Read their logs.", _LOGS),
}

_RISKS: Final = {
    "ForeignRecords": Step(
        "[Another program](topic-format.md#foreign-records) may have overwritten conditional writes. Remove its Write "
        "ACL. Restart the replicas to clear the reason.",
        "kubectl slkv restart {name} {options}",
    ),
    "ForgedRecords": Step("Remove other programs' Write ACLs."),
    "NewTopicNeeded": Step("A [rescue](backup.md#rescue-a-store) applies `spec.encryption`.", RESCUE),
    "SettingsReverted": Step(
        "**Kafka may delete data.** List [all settings](kafka.md#settings) in the tool that reverts them, such as "
        "Strimzi or Terraform."
    ),
    "DeletionsMayBeMissing": Step(
        "Deleted keys may be back. Raise `delete.retention.ms` well above the time in the message, then delete the "
        "pod. For a `ReadOnly` store, use `kafka-configs.sh`."
    ),
    "MapDiffers": Step(
        "A replica may answer wrongly until it has read the topic again. If the reason stays, follow its message. If "
        "it recurs on one node, check the node's memory.",
        _LOGS,
    ),
    "PartitionsAdded": Step(
        "Keep producers on partition 0. **Keep the resource**, because a new one can't adopt the topic. To get one "
        "partition, [rescue the store](backup.md#rescue-a-store) with `--topic`."
    ),
    "RecordsLeftOut": Step(
        "Let the topic's producer use [valid keys](topic-format.md#reserved-keys), and partition 0."
    ),
    "DataLossNotAllowed": Step(
        "Use another `topic.name`. **Allow the loss only if no other program needs the topic's records.**"
    ),
    "SettingsDeclared": Step(
        "**A wrong value in `topic.declaredConfig` can lose data.** Have the provider confirm it."
    ),
    "AccessOpen": Step(
        "**Every client may read and write all keys.** If this is not intended, [turn access control "
        "on](access.md#open-a-store)."
    ),
}

_REPLICAS: Final = {
    "StoreNearlyFull": Step(
        "Delete keys, raise the [memory limit](production.md#memory) and `maxBytes`, or set `autoscaling.maxMemory`. "
        "A `ReadOnly` store refuses nothing at its limit, and may run out of memory instead.",
        EDIT,
    ),
    "StoreFull": Step(
        "Delete keys until more than 5% is free. Or raise the [memory limit](production.md#memory), and `maxBytes` or "
        "`autoscaling.maxMemory` if they are set. Reads, deletions, backups and rollouts still work.",
        EDIT,
    ),
    "AtMaxMemory": Step("Raise `autoscaling.maxMemory`, or delete keys, before the store is full.", EDIT),
    "MemoryUnavailable": Step(
        "Add a node with room for the larger pod, or raise the quota in the message. The old pods serve meanwhile.",
        _PODS,
    ),
    "Overloaded": Step(
        "Add replicas, or [autoscale](production.md#autoscaling). For refused reads, more CPU helps too; for refused "
        "connections, more memory.",
        EDIT,
    ),
    "IdempotencyWindowFull": Step(
        "Raise the [memory limit](production.md#memory), or send fewer writes with an `Idempotency-Key`. Old keys "
        "expire by themselves.",
        EDIT,
    ),
    "MemoryTooLow": Step(
        "Raise `resources.limits.memory` or `autoscaling.maxMemory` to the amount in the message. Lowering `maxBytes` "
        "does not help a replica to start. If other replicas serve, you can delete keys instead, and then the pod.",
        EDIT,
    ),
    "MaxBytesAboveMemory": Step(
        "Raise `resources.limits.memory` to the amount in the message, or lower `maxBytes`.", EDIT
    ),
    "RollingOut": Step("Wait until the replicas are replaced.", _PODS),
    "ScalingDown": Step("Wait until the surplus pods have stopped.", _PODS),
    "RolloutStalled": Step(
        "Solve [the problem in the message](#replicasnotready). The rollout then continues by itself.", _LOGS
    ),
    "UpgradePending": Step(
        "Wait for the store's [turn](production.md#how-stores-roll-out). If the message names Kafka, check "
        "`spec.kafka` and the partition's leader."
    ),
    "UpgradeFailed": Step(
        "Run `helm rollback`, or correct the image. If only the store in the message is at fault, label it "
        "`sharedlog.dev/canary=ignore`, and another store tries the upgrade."
    ),
    "WriteModeChanging": Step("Wait until the old pods have stopped. If a pod's node is gone, delete the Node.", _PODS),
    "LeaderUnknown": Step("Let the operator reach port 9090 of the replicas. Writes may still work.", _POLICIES),
    **dict.fromkeys(
        ("EtcdUnsupported", "SettingsUnsupported"), Step("The image is too old. Remove or update `spec.image`.", EDIT)
    ),
    "QuotasNotEnforced": Step(
        "The leader is too old for quotas. Complete the rollout, or let an upgraded pod lead: `kubectl slkv promote "
        "NAME POD`."
    ),
    "UnknownWarning": Step(
        "Follow the message. The replica is newer than the operator, so the runbook of its release has the details.",
        _LOGS,
    ),
}

_KAFKA: Final = {
    "LogUnavailable": Step(
        "**Do not restart the pods.** Check Kafka, the partition's leader, and the pods' network.", _LOGS
    ),
    "KafkaUnavailable": Step(
        "The operator gets no answer. Check `kafka.bootstrapServers`, DNS, NetworkPolicies, and that both sides use "
        "TLS or neither.",
        EDIT,
    ),
    "TokenUnavailable": Step(
        "**Do not restart the pods.** Let them reach the token service before their token expires."
    ),
    "KafkaAccessDenied": Step("Grant the [ACL](kafka.md#acls) with the command in the message."),
    **dict.fromkeys(
        ("LeadershipRefused", "WritesRefused"),
        Step("Grant the ACL in the message. If the broker [does not fence](kafka.md), only `ReadOnly` is safe."),
    ),
    "WritesUnfenced": Step("A late write can replace a newer one. Move to a Kafka that [fences](kafka.md)."),
    "WritesFailing": Step(
        "Solve the problem in the message. Usually the partition has fewer in-sync brokers than "
        "`min.insync.replicas`. The reason ends within a minute of the last failed write.",
        _LOGS,
    ),
    "WritesThrottled": Step(
        "Write less, or raise `producer_byte_rate`. All stores share one client id, unless `podTemplate.env` sets "
        "`SLKV_REPLICA_KAFKA_CLIENT_ID`."
    ),
    "KafkaRefused": Step("Usually `topic.config` breaks a policy of the brokers. Correct it.", EDIT),
    "KafkaUnsupported": Step(
        "Follow the message. If the store runs, set `spec.image` to its pods' image before any other change, and "
        "[move it](moving.md#move-to-another-kafka)."
    ),
    "SettingsMissing": Step("The guarantees hold. To accept Kafka's value, put it into `topic.config`."),
    "TopicAbsent": Step("Check `topic.name`, or let the topic's producer create it."),
    "TopicIncompatible": Step(
        "Correct the topic's settings as the message says, if its other users agree. Or use another topic."
    ),
    "TopicDrifted": Step("Run the command in the message, or copy the topic's settings to `spec.topic.config`."),
    "ReplicationFactorLow": Step(
        "Add copies with the command in the message, or lower `spec.topic.replicationFactor`."
    ),
    "TopicNotAllowed": Step(
        "Follow the message. **Running replicas keep their access** until you remove their ACLs. The operator does "
        "not check their topic meanwhile."
    ),
    "NotEnoughBrokers": Step("Start more brokers, or lower `replicationFactor` and `minInSyncReplicas`.", EDIT),
    "TopicNotAdopted": Step("Use another topic, or set `spec.topic.adoptionPolicy` to `IfCompatible`."),
    "TopicClaimed": Step("Use another topic, or wait until the resource or the pod in the message is gone."),
}

_BACKUPS: Final = {
    "BackupFailed": Step(
        "Solve the problem in the message, and take a backup. For *DeadlineExceeded*, raise `backup.timeoutSeconds`. "
        "For a quota, set `jobTemplate.resources`. For *invalid choice*, update `spec.image`.",
        "kubectl slkv backup {name} {options}",
    ),
    "BackupOverdue": Step(
        "Find out why the CronJob has not started or ended a Job. Then take a backup.",
        "{kubectl} describe cronjob {name}",
    ),
    "BackupNotScheduled": Step("Correct `spec.backup`. An earlier CronJob may go on.", EDIT),
    "Restoring": Step("Wait for the Job `NAME-restore`. If `slkv restore` was interrupted, run it again.", _PODS),
    "Rescuing": Step("Wait for the rescue. If it was interrupted, run it again.", RESCUE),
    "WritesStopped": Step("Finish the rescue, or add `--cancel` to resume the writes.", RESCUE),
    "RestoreFailed": Step(
        "Solve the problem in the message. To try again at once, run `kubectl delete job NAME-restore`. For a clone, "
        "check the source's `networkPolicy.clients`.",
        EDIT,
    ),
    "RestoreUnsupported": Step("Nothing was restored, because the image is too old. Follow the message."),
}

_RESOURCE: Final = {
    "EncryptionKeyPending": Step("Wait for the pods.", _PODS),
    "TopicEncrypted": Step("Set `spec.encryption`.", EDIT),
    "TopicNotEncrypted": Step("Start without `spec.encryption`, then add it.", EDIT),
    "Progressing": Step(
        "Wait. If nothing changes within a minute, check that [the operator](#the-operator) runs.", LIST_OPERATORS
    ),
    "Suspended": Step("The store is suspended. Start it when you need it.", "kubectl slkv resume {name} {options}"),
    "Paused": Step(
        "The operator changes nothing until you remove the annotation.",
        "{kubectl} annotate slkv {name} sharedlog.dev/paused-",
        runbook="docs/operations.md#paused-planning",
    ),
    "Planning": Step(
        "Read the plan. To carry it out, remove the annotation.",
        "{kubectl} annotate slkv {name} sharedlog.dev/plan-",
        runbook="docs/operations.md#paused-planning",
    ),
    "SpecInvalid": Step("Change the value in the message, or install the CRD of the operator's release."),
    "SecretInvalid": Step(
        "Create or correct the Secret, or name its entries in `spec.kafka`. Certificates and keys must be "
        "[PEM](limits.md#saved-files), without a passphrase.",
        "{kubectl} get secrets",
    ),
    "AccessInvalid": Step("Correct the credential or the Secret in the message. All other credentials work."),
    "CertificateInvalid": Step(
        "Replace the certificate or its CA as the message says. Until then, clients can't connect."
    ),
    "CredentialsInvalid": Step("Correct the Secret as the message says. Until then, its clients can't log in."),
    "CertificateExpiring": Step("Renew the certificate in the message."),
    "ServiceNameMissing": Step(
        "Clients work. Those that use the Service's name must trust `ca.crt` of the store's Secrets."
    ),
    "ServiceUnusable": Step(
        "Let the operator write the Service: solve the problem that `Ready` names, or end the pause.",
        "{kubectl} describe service {name}",
    ),
    "ChildTerminating": Step("Wait. If the object stays, remove the other program's finalizer."),
    "ChildRefused": Step(
        "Satisfy the quota or the policy in the message. `inheritedMetadata` adds labels and annotations."
    ),
    "KubeUnavailable": Step(
        "Check the API server, its webhooks and the operator's permissions. Remove deleted namespaces from "
        "`watchNamespaces`."
    ),
    "ServiceAccountInvalid": Step(
        "Create or annotate the service account as the message says.", "{kubectl} get serviceaccounts"
    ),
    "ChildConflict": Step("Delete or rename the object in the message, or give the store another name."),
    "DeprecatedFields": Step("Replace the fields as the message says.", EDIT),
    "ReleaseMismatch": Step("Give the operator and the CRD the same release, or remove the fields in the message."),
    "InternalError": Step("Report the traceback in the operator's log. The replicas are not affected.", LIST_OPERATORS),
}

SCALING_STEPS: Final = {
    "MetricsUnavailable": Step("Let the operator reach port 9090 of the replicas."),
    **dict.fromkeys(
        ("ApplyStalled", "FetchBound"), Step("Check the brokers and the network. More replicas would not help.")
    ),
    "WriteBound": Step("Give each replica up to one CPU, write less, or split the store."),
    "PinnedLoad": Step("Watches stay where they are. Raise `minReplicas` and restart some clients, or add CPU."),
    "HeavyConnection": Step("Let the client open several connections, or give each replica more CPU."),
    "Ineffective": Step(
        "Clients stay on a busy replica. Let them connect through the Service, and leave `service.moveClients` on."
    ),
    "ZoneBound": Step("Add nodes to the zone, or remove `service.trafficDistribution`."),
    "Straggler": Step("If it recurs, check the replica's node and its CPU limit."),
    **dict.fromkeys(
        ("AtMaximum", "EgressBound"),
        Step("Raise `maxReplicas` or `maxBrokerEgressBytesPerSecond`, if the brokers can send more."),
    ),
    "UnresumableStreams": Step("A scale-down may end watches for good. To accept this, lower `maxReplicas`."),
    "ScalingRefused": Step("Correct the policy in the message, or the operator's permissions."),
    "ScalingPaused": Step("Remove the annotation `sharedlog.dev/pause-scaling`."),
}

_WITH_SECTIONS: Final = {
    "WritesLost": Step("Find out which writes the topic has lost, and why. Write them again, or restore a backup."),
    "RecordLost": Step("Repair the broker's copy of the partition. Only then restart the pod in the message."),
    "CopyIncomplete": Step("Let the tool that copies the topic continue until the copy is complete."),
    "ForeignTransaction": Step("End the other program's open transaction on the topic, or wait for its timeout."),
    "ReplicasNotReady": Step(
        "Wait for the replicas. If one does not start, its state or its log has the cause.", _LOGS
    ),
    "NoLeader": Step("Wait for the election. The message says why the last claim has failed.", _LOGS),
    "LeaderUnreachable": Step("Allow the pods to reach each other on port 8081.", _POLICIES),
    "KafkaLoginFailed": Step("Correct the login in spec.kafka, or let the token service in the message trust it."),
    "TopicOwnedElsewhere": Step(
        "Use another topic, or stop the other store and take the topic over.",
        runbook="docs/moving.md#take-over-a-topic",
    ),
    "Deleting": Step("Wait for the deletion. If it takes more than two minutes, check the operator.", LIST_OPERATORS),
}
"""The runbook explains these reasons at length."""

TABLES: Final[Mapping[str, Mapping[str, Step]]] = {
    "losses": _LOSSES,
    "risks": _RISKS,
    "replicas": _REPLICAS,
    "Kafka": _KAFKA,
    "backups": _BACKUPS,
    "resource": _RESOURCE,
    "scaling": SCALING_STEPS,
}
"""The tables of the runbook, by the name in their markers."""

STEPS: Final = _LOSSES | _RISKS | _REPLICAS | _KAFKA | _BACKUPS | _RESOURCE | _WITH_SECTIONS
"""The advice for each reason that needs some, except for those of scaling."""

_IMAGE: Final = Step(
    "A pod can't pull its image. Correct the image's name, or spec.podTemplate.imagePullSecrets.", EDIT
)
POD_STEPS: Final = {
    "ErrImagePull": _IMAGE,
    "ImagePullBackOff": _IMAGE,
    "Unschedulable": Step(
        "No node suits a pod. Lower spec.resources, relax spec.podTemplate, or add nodes. If only an additional pod "
        "has no room, set spec.rollout to maxSurge 0 and maxUnavailable 1.",
        EDIT,
    ),
    "OOMKilled": Step("A replica ran out of memory. Raise spec.resources.limits.memory.", EDIT),
    "CrashLoopBackOff": Step("A replica ends after each start. Its log has the cause.", f"{_LOGS} --previous"),
    "CreateContainerConfigError": Step("A pod lacks a Secret or a setting. Correct what its state names.", EDIT),
    "InvalidImageName": _IMAGE,
}

CREATION_STEPS: Final = {
    "quota": Step(
        "A quota refuses a pod. Raise the quota, or fit spec.resources to it. If only an additional pod has no room, "
        "set spec.rollout to maxSurge 0 and maxUnavailable 1.",
        "{kubectl} describe resourcequotas",
    ),
    "(cpu|memory) limit|usage per|limit to request": Step(
        "A LimitRange refuses the pods. Set requests and limits in spec.resources that it allows.",
        "{kubectl} describe limitranges",
    ),
    "": Step("Kubernetes refuses the pods. Correct spec.podTemplate, or the policy in the message.", EDIT),
}
"""The advice for pods that can't be created, by a pattern in Kubernetes' error. The first match counts."""
