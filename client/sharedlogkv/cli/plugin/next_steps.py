"""Chooses the advice that fits the state of a store. `api/reasons.py` and `advice.py` have the texts."""

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from sharedlogkv.api.names import NEARLY_FULL_RATIO
from sharedlogkv.api.reasons import EDIT, LIST_OPERATORS, RESCUE, Reason
from sharedlogkv.cli.plugin.advice import CREATION_STEPS, POD_STEPS, SCALING_STEPS, STEPS, Step
from sharedlogkv.cli.plugin.report import Report

RUNBOOK: Final = "docs/operations.md"

_LAST_COPY: Final = Step(
    "Do not restart the pods: they may have the only copy of some data. Save it.", RESCUE, f"{RUNBOOK}#the-last-copy"
)

_QUOTA: Final = Step(
    f"A quota has reached {NEARLY_FULL_RATIO:.0%}. At 100%, writes fail. Delete keys of its "
    "prefix, or raise it in spec.access.quotas. No replica restarts.",
    EDIT,
    f"{RUNBOOK}#sharedlogkvquotanearlyfull",
)

_WAITING_REASONS: Final = (Reason.REPLICAS_NOT_READY, Reason.ROLLING_OUT, Reason.ROLLOUT_STALLED, Reason.SCALING_DOWN)

_ROLLOUT_STEPS: Final = (POD_STEPS["Unschedulable"], CREATION_STEPS["quota"])
"""These steps advise a change of `spec.rollout`, which the operator overrides while it raises the memory."""

_FIRST_CONDITIONS: Final = ("Ready", "TopicReady", "Paused", "Available", "BackedUp")
_REPEATING_CONDITIONS: Final = (
    "Reconciling",
    "Stalled",
    "LastCopy",
    "ScalingActive",
    "ScalingLimited",
    "ScalingEffective",
)
"""These conditions repeat another one, or have a rule of their own."""

_HEALTHY_REASONS: Final = frozenset(reason for reason in Reason if not reason.row.advice)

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
        Step(
            _strip_markdown(step.text).replace("NAME", report.name),
            step.command and step.command.format(**names),
            step.runbook,
        )
        for step in dict.fromkeys(_find_steps(report))
    ]


def _strip_markdown(text: str) -> str:
    return re.sub(r"\[([^]]+)\]\([^)]+\)", r"\1", text).replace("*", "")


def _find_steps(report: Report) -> Iterator[Step]:
    pod_steps = [POD_STEPS[replica.state] for replica in report.replicas or () if replica.state in POD_STEPS]
    pod_steps += _find_creation_steps(report)
    if (last_copy := report.find_condition("LastCopy")) is not None:
        if last_copy.reason == Reason.ENCRYPTION_KEY_MISSING:  # The key's return makes a rescue needless.
            yield _link_runbook(last_copy.reason)
        backup = replace(_LAST_COPY, command="kubectl slkv backup {name} FILE --consistency eventual {options}")
        yield backup if report.write_mode == "ReadOnly" else _LAST_COPY
    for reason in _find_reasons(report):
        if not (pod_steps and reason in _WAITING_REASONS):  # Waiting would not help.
            yield _link_runbook(reason)
    if any(condition.reason == Reason.MEMORY_UNAVAILABLE for condition in report.conditions):
        pod_steps = [step for step in pod_steps if step not in _ROLLOUT_STEPS]
    yield from (replace(step, runbook=f"{RUNBOOK}#replicasnotready") for step in pod_steps)
    if any(replica.digest == "differs" for replica in report.replicas or ()):  # The conditions may not show it yet.
        yield _link_runbook(Reason.MAP_DIFFERS)
    for replica in report.replicas or ():  # A condition has only one reason, and the operator may be down.
        yield from (_link_runbook(warning.reason) for warning in replica.warnings)
    if _is_ready_outdated(report):
        text = "A replica or the leader is missing. If Ready does not show this soon, check that the operator runs."
        yield Step(text, LIST_OPERATORS, f"{RUNBOOK}#the-operator")
    if any(quota.used_ratio >= NEARLY_FULL_RATIO for quota in report.quotas):
        yield _QUOTA
    if report.last_backup is not None and report.last_backup.warnings:
        yield Step(
            "The last backup has a warning. BackedUp shows it.", None, f"{RUNBOOK}#backupsucceeded-backuppending"
        )
    for condition in report.conditions:
        if (condition.type, condition.status) in _SCALING_PROBLEMS and condition.reason not in STEPS:
            advice = SCALING_STEPS.get(condition.reason, Step("Read the message.")).text
            yield Step(
                f"Scaling is restricted ({condition.reason}). {advice}", None, f"{RUNBOOK}#when-replicas-are-scaled"
            )


def _link_runbook(reason: str) -> Step:
    if reason not in STEPS:
        return Step(f"Read the message of {reason}. This release of the plugin has no advice for it.")
    return replace(STEPS[reason], runbook=STEPS[reason].runbook or f"{RUNBOOK}#{reason.lower()}")


def _find_creation_steps(report: Report) -> list[Step]:
    """Return the step for pods that do not exist. The operator quotes the cause in `Ready`."""
    ready = report.find_condition("Ready")
    _, found, error = (ready.message if ready and report.reconciled else "").partition("FailedCreate: ")
    cause = error.partition("; ")[0]
    return [step for pattern, step in CREATION_STEPS.items() if re.search(pattern, cause)][:1] if found else []


def _is_ready_outdated(report: Report) -> bool:
    """Return True if `Ready` says that the store serves, but a replica or the leader is missing."""
    ready = report.find_condition("Ready")
    if ready is None or ready.reason != Reason.SERVING or not report.reconciled or report.replicas is None:
        return False
    reported_ready = int((report.replica_summary or "0").partition("/")[0])
    lacks_leader = report.write_mode == "Leader" and report.leader is None and report.data is not None
    return lacks_leader or sum(replica.ready for replica in report.replicas) < reported_ready


def _find_reasons(report: Report) -> Iterator[str]:
    """Yield the reasons that need advice. Consequences of another problem are left out."""
    if report.deleting:
        yield Reason.DELETING
        return
    if not report.reconciled:
        yield Reason.PROGRESSING
        return
    # In a store that is not ready, these reasons only follow from the problem that `Ready` names.
    consequences = (Reason.PROGRESSING, Reason.REPLICAS_NOT_READY, Reason.LEADER_UNKNOWN, Reason.RESTORING)
    ready = report.find_condition("Ready")
    is_ready = ready is not None and ready.status == "True"
    others = [each.type for each in report.conditions if each.type not in _FIRST_CONDITIONS + _REPEATING_CONDITIONS]
    for type_ in (*_FIRST_CONDITIONS, *others):
        condition = report.find_condition(type_)
        if condition is None or condition.reason in _HEALTHY_REASONS or (type_ == "LeaderElected" and not is_ready):
            continue
        if condition is ready or condition.reason not in consequences or is_ready:
            yield condition.reason
    is_held = report.find_condition("LastCopy") or (ready and ready.reason in (Reason.BEGINNING_LOST, Reason.RESCUING))
    if report.suspended and not is_held:  # The replicas still run then.
        yield Reason.SUSPENDED
