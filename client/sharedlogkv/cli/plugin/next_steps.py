"""Says what to do about the state of a store. The advice is a short form of the runbook in docs/operations.md."""

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from sharedlogkv.cli.plugin.report import Report

RUNBOOK: Final = "docs/operations.md"


@dataclass(frozen=True, slots=True)
class Step:
    """Advice for one problem.

    Attributes:
        text: what to do.
        command: a command that fixes the problem, or shows details. It never deletes data.
        runbook: the section of the runbook.
    """

    text: str
    command: str | None = None
    runbook: str | None = None


# In the commands, {kubectl} has the user's options and the store's namespace. {cluster} has no namespace.
_REPLICAS: Final = "--selector app.kubernetes.io/component=replica,sharedlog.dev/store={name}"
"""The label of the store alone also selects the pods of its Jobs."""

_LOGS: Final = "{kubectl} logs " + _REPLICAS + " --prefix --tail 20"
_PODS: Final = "{kubectl} get pods --selector sharedlog.dev/store={name} --watch"
_EDIT: Final = "{kubectl} edit slkv {name}"
_BACK_UP: Final = "kubectl slkv backup {name} {options}"
_RESCUE: Final = "kubectl slkv rescue {name} {options}"
_OPERATOR: Final = "{cluster} get pods --all-namespaces --selector app.kubernetes.io/name=sharedlogkv-operator"
_TAKE_OVER: Final = "docs/moving.md#take-over-a-topic"
_SCALING: Final = f"{RUNBOOK}#when-replicas-are-scaled"
_PAUSING: Final = f"{RUNBOOK}#paused-planning"

STEPS: Final = {
    "StoreNearlyFull": Step("Delete keys, or raise the replicas' memory limit and spec.maxBytes.", _EDIT),
    "UpgradePending": Step("If the message names Kafka, check spec.kafka. Otherwise wait for the turn."),
    "Progressing": Step("Wait for the operator. If nothing changes within a minute, check that it runs.", _OPERATOR),
    "RollingOut": Step("Wait until the replicas are replaced or removed.", _PODS),
    "ReplicasNotReady": Step(
        "Wait for the replicas. If one does not start, its state or its log has the cause.", _LOGS
    ),
    "NoLeader": Step("Wait for the election. The message says why the last claim has failed.", _LOGS),
    "LeaderUnknown": Step("Allow the operator to reach port 9090 of the replicas.", "{kubectl} get networkpolicies"),
    "LeaderUnreachable": Step("Allow the pods to reach each other on port 8081.", "{kubectl} get networkpolicies"),
    "LogUnavailable": Step("Repair Kafka, or the pods' connection to it. Do not restart the pods.", _LOGS),
    "LeadershipRefused": Step("Grant the ACL in the message. If the broker does not fence, use another Kafka."),
    "WritesRefused": Step("Grant the ACL in the message. If the broker does not fence, use another Kafka."),
    "ForeignRecords": Step("Find the other program that writes to the topic, and remove its permission."),
    "RecordLost": Step("Repair the broker's copy of the partition. Only then restart the pod in the message."),
    "DeletionsMayBeMissing": Step("Raise the topic's delete.retention.ms. Then restart the pod in the message."),
    "MapDiffers": Step("Keep the replicas' logs. The wrong replica reads the topic again by itself.", _LOGS),
    "ForeignTransaction": Step("End the other program's open transaction on the topic, or wait for its timeout."),
    "CopyIncomplete": Step("Let the tool that copies the topic continue until the copy is complete."),
    "WritesLost": Step("Find out which writes the topic has lost, and why. Write them again, or restore a backup."),
    "WritesThrottled": Step("Raise the producer quota of the store's Kafka user or client id, or write less."),
    "TokenUnavailable": Step("Repair the source of access tokens that the message names. No pod needs a restart."),
    "RecordsLeftOut": Step("Check that no client needs the records in the message. The store serves all other keys."),
    "BeginningLost": Step("Stop what deletes the topic's records. Accept the loss only if no pod has the keys."),
    "LogDamaged": Step("Check the brokers' copies of the topic. Accept the loss only if no pod has the keys."),
    "LossSuspected": Step("Find the cause in the logs of the pods in the message.", _LOGS),
    "Rescuing": Step("Wait for the rescue. If it was interrupted, run it again.", _RESCUE),
    "WritesStopped": Step("Finish the rescue, or add --cancel to resume the writes.", _RESCUE),
    "WriteModeChanging": Step("Wait until all pods of the old write mode have stopped.", _PODS),
    "Suspended": Step(
        "The store is suspended. Start it when you need it.",
        """{kubectl} patch slkv {name} --type merge --patch '{{"spec":{{"suspend":false}}}}'""",
    ),
    "Paused": Step(
        "The operator changes nothing until you remove the annotation.",
        "{kubectl} annotate slkv {name} sharedlog.dev/paused-",
        _PAUSING,
    ),
    "Planning": Step(
        "Read the plan. To carry it out, remove the annotation.",
        "{kubectl} annotate slkv {name} sharedlog.dev/plan-",
        _PAUSING,
    ),
    "ChildTerminating": Step("Wait until the children of the former store are gone, or remove their finalizers."),
    "Deleting": Step("Wait for the deletion. If it takes more than two minutes, check the operator.", _OPERATOR),
    "KafkaUnavailable": Step(
        "Check that Kafka and its token service run, and that spec.kafka has its address and its protocol.", _EDIT
    ),
    "KubeUnavailable": Step("Check the API server, its admission webhooks and the operator's permissions."),
    "TopicAbsent": Step("Let the program that writes the topic create it, or check spec.topic.name."),
    "ReplicationFactorLow": Step("Add copies with the command in the message, or lower spec.topic.replicationFactor."),
    "TopicDrifted": Step("Run the command in the message, or copy the topic's settings to spec.topic.config."),
    "SettingsReverted": Step("Give the other program, usually Strimzi's KafkaTopic, all settings of the topic."),
    "PartitionsAdded": Step(
        "Keep all producers off the new partitions. Keep this resource: a new store can't adopt this topic."
    ),
    "SpecInvalid": Step("Install the CustomResourceDefinition of the operator's version."),
    "SecretInvalid": Step("Create or correct the Secret in the message.", "{kubectl} get secrets"),
    "ServiceAccountInvalid": Step(
        "Create or annotate the service account as the message says.", "{kubectl} get serviceaccounts"
    ),
    "AccessInvalid": Step("Correct the credential or the Secret in the message. All other credentials work."),
    "KafkaLoginFailed": Step("Correct the login in spec.kafka, or let the token service in the message trust it."),
    "KafkaAccessDenied": Step("Grant the right in the message as an administrator of Kafka."),
    "KafkaRefused": Step("Solve the problem in Kafka's error. Usually spec.topic.config must change.", _EDIT),
    "KafkaUnsupported": Step("Follow the message, or use another Kafka. Do not restart running pods."),
    "NotEnoughBrokers": Step("Start more brokers, or lower replicationFactor and minInSyncReplicas.", _EDIT),
    "TopicIncompatible": Step("Correct the topic's settings as the message says, or use another topic."),
    "TopicNotAllowed": Step("Create the store again with an allowed topic name, or allow the prefix in the chart."),
    "TopicNotAdopted": Step("Use another topic, or set spec.topic.adoptionPolicy to IfCompatible."),
    "DataLossNotAllowed": Step("Use another topic. Allow data loss only if no other program needs its records."),
    "TopicClaimed": Step("Use another topic, or wait until the resource or the pod in the message is gone."),
    "TopicLost": Step("Check that spec.kafka names the right Kafka. If no pod has the data, restore a backup."),
    "TopicReplaced": Step("If the topic is a copy of the former one, take it over. Otherwise find who replaced it."),
    "TopicOwnedElsewhere": Step(
        "Use another topic, or stop the other store and take the topic over.", None, _TAKE_OVER
    ),
    "RolloutStalled": Step("Solve the problem in the message. The rollout then continues by itself.", _LOGS),
    "MemoryTooLow": Step("Raise spec.resources.limits.memory to the amount in the message.", _EDIT),
    "EtcdUnsupported": Step("Remove spec.image, or set it to the operator's version.", _EDIT),
    "SettingsUnsupported": Step("Remove spec.image, or set it to the operator's version.", _EDIT),
    "Restoring": Step("Wait for the restore. If somebody has interrupted `slkv restore`, run it again.", _PODS),
    "RestoreFailed": Step(
        "Solve the problem in the message, or correct spec.bootstrap. The restore is repeated.", _EDIT
    ),
    "RestoreUnsupported": Step("Remove spec.bootstrap, or create the store again on a new topic, without spec.image."),
    "BackupFailed": Step("Solve the problem in the message. Then take a backup.", _BACK_UP),
    "BackupOverdue": Step(
        "Find out why no Job has started or ended. Then take a backup.", "{kubectl} describe cronjob {name}"
    ),
    "BackupNotScheduled": Step("Solve the problem in the message. Usually spec.backup must change.", _EDIT),
    "ChildConflict": Step("Delete or rename the object in the message, or give the store another name."),
    "ChildRefused": Step("Solve the problem in the API server's error: a quota, a policy, or a field of the spec."),
    "InternalError": Step("Report this bug with the traceback from the operator's log.", _OPERATOR),
}
"""The advice for each reason of a condition. Without `runbook`, the section has the name of the reason."""

_LAST_COPY: Final = Step(
    "Do not restart the pods: they may have the only copy of some data. Save it.", _RESCUE, f"{RUNBOOK}#the-last-copy"
)

_IMAGE: Final = Step(
    "A pod can't pull its image. Correct the image's name, or spec.podTemplate.imagePullSecrets.", _EDIT
)
_POD_STEPS: Final = {
    "ErrImagePull": _IMAGE,
    "ImagePullBackOff": _IMAGE,
    "Unschedulable": Step(
        "No node suits a pod. Lower spec.resources, relax spec.podTemplate, or add nodes. If only an additional pod "
        "has no room, set spec.rollout to maxSurge 0 and maxUnavailable 1.",
        _EDIT,
    ),
    "OOMKilled": Step("A replica ran out of memory. Raise spec.resources.limits.memory.", _EDIT),
    "CrashLoopBackOff": Step("A replica ends after each start. Its log has the cause.", f"{_LOGS} --previous"),
    "CreateContainerConfigError": Step("A pod lacks a Secret or a setting. Correct what its state names.", _EDIT),
    "InvalidImageName": _IMAGE,
}

_CREATION_STEPS: Final = {
    "quota": Step(
        "A quota refuses a pod. Raise the quota, or fit spec.resources to it. If only an additional pod has no room, "
        "set spec.rollout to maxSurge 0 and maxUnavailable 1.",
        "{kubectl} describe resourcequotas",
    ),
    "(cpu|memory) limit|usage per|limit to request": Step(
        "A LimitRange refuses the pods. Set requests and limits in spec.resources that it allows.",
        "{kubectl} describe limitranges",
    ),
    "": Step("Kubernetes refuses the pods. Correct spec.podTemplate, or the policy in the message.", _EDIT),
}
"""The advice for pods that can't be created, by a pattern in Kubernetes' error. The first match counts."""

_NEARLY_FULL_RATIO: Final = 0.8
_QUOTA: Final = Step(
    f"A quota has reached {_NEARLY_FULL_RATIO:.0%}. At 100%, writes fail. Delete keys of its "
    "prefix, or raise it in spec.access.quotas. No replica restarts.",
    _EDIT,
    f"{RUNBOOK}#sharedlogkvquotanearlyfull",
)

_WAITING_REASONS: Final = ("ReplicasNotReady", "RollingOut", "RolloutStalled")

_SCALING_PROBLEMS: Final = frozenset(
    {("ScalingActive", "False"), ("ScalingLimited", "True"), ("ScalingEffective", "False")}
)


def choose_next_steps(report: Report, *, options: Sequence[str] = ()) -> list[Step]:
    """Return what to do, the most urgent step first. The list is empty for a healthy store.

    Args:
        report: the state of the store.
        options: the options that select the cluster, such as `--context=prod`. The commands repeat them.
    """
    cluster = shlex.join(["kubectl", *options])
    names = {"cluster": cluster, "kubectl": f"{cluster} -n {report.namespace}", "name": report.name}
    names["options"] = shlex.join([*options, "-n", report.namespace])  # kubectl takes none before a plugin's name
    return [
        Step(step.text, step.command and step.command.format(**names), step.runbook)
        for step in dict.fromkeys(_find_steps(report))
    ]


def _find_steps(report: Report) -> Iterator[Step]:
    pod_steps = [_POD_STEPS[replica.state] for replica in report.replicas or () if replica.state in _POD_STEPS]
    pod_steps += _find_creation_steps(report)
    if report.find_condition("LastCopy") is not None:
        backup = replace(_LAST_COPY, command="kubectl slkv backup {name} FILE --consistency eventual {options}")
        yield backup if report.write_mode == "ReadOnly" else _LAST_COPY
    for reason in _find_reasons(report):
        if not (pod_steps and reason in _WAITING_REASONS):  # Waiting would not help.
            yield _link_runbook(reason)
    yield from (replace(step, runbook=f"{RUNBOOK}#replicasnotready") for step in pod_steps)
    if any(replica.digest == "differs" for replica in report.replicas or ()):  # The conditions may not show it yet.
        yield _link_runbook("MapDiffers")
    if _is_ready_outdated(report):
        text = "A replica or the leader is missing. If Ready does not show this soon, check that the operator runs."
        yield Step(text, _OPERATOR, f"{RUNBOOK}#the-operator")
    if any(quota.used_ratio >= _NEARLY_FULL_RATIO for quota in report.quotas):
        yield _QUOTA
    if report.last_backup is not None and report.last_backup.warnings:
        yield Step(
            "The last backup has a warning. BackedUp shows it.", None, f"{RUNBOOK}#backupsucceeded-backuppending"
        )
    for condition in report.conditions:
        if (condition.type, condition.status) in _SCALING_PROBLEMS and condition.reason not in STEPS:
            yield Step(f"Scaling is restricted ({condition.reason}). Look this reason up.", None, _SCALING)


def _link_runbook(reason: str) -> Step:
    return replace(STEPS[reason], runbook=STEPS[reason].runbook or f"{RUNBOOK}#{reason.lower()}")


def _find_creation_steps(report: Report) -> list[Step]:
    """Return the step for pods that do not exist. The operator quotes the cause in `Ready`."""
    ready = report.find_condition("Ready")
    _, found, error = (ready.message if ready and report.reconciled else "").partition("FailedCreate: ")
    cause = error.partition("; ")[0]
    return [step for pattern, step in _CREATION_STEPS.items() if re.search(pattern, cause)][:1] if found else []


def _is_ready_outdated(report: Report) -> bool:
    """Return True if `Ready` says that the store serves, but a replica or the leader is missing."""
    ready = report.find_condition("Ready")
    if ready is None or ready.reason != "Serving" or not report.reconciled or report.replicas is None:
        return False
    reported_ready = int((report.replica_summary or "0").partition("/")[0])
    lacks_leader = report.write_mode == "Leader" and report.leader is None and report.data is not None
    return lacks_leader or sum(replica.ready for replica in report.replicas) < reported_ready


def _find_reasons(report: Report) -> Iterator[str]:
    """Yield the reasons that need advice. Consequences of another problem are left out."""
    if report.deleting:
        yield "Deleting"
        return
    if not report.reconciled:
        yield "Progressing"
        return
    # In a store that is not ready, these reasons only follow from the problem that `Ready` names.
    consequences = ("Progressing", "ReplicasNotReady", "LeaderUnknown", "Restoring")
    ready = report.find_condition("Ready")
    for type_ in ("Ready", "TopicReady", "Paused", "Available", "BackedUp"):
        condition = report.find_condition(type_)
        if condition is None or condition.reason not in STEPS:
            continue
        if condition is ready or condition.reason not in consequences or (ready and ready.status == "True"):
            yield condition.reason
    is_held = report.find_condition("LastCopy") or (ready and ready.reason in ("BeginningLost", "Rescuing"))
    if report.suspended and not is_held:  # The replicas still run then.
        yield "Suspended"
