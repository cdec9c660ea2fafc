"""The plan and the result of a rescue, as text and as JSON."""

import json
from collections.abc import Sequence

from sharedlogkv.api.status import ReplicaStatus
from sharedlogkv.cli.backup.summary import Summary
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.rescue.observation import Observation, ReplicaCopy
from sharedlogkv.cli.plugin.rescue.plan import RescuePlan
from sharedlogkv.cli.terminal.text import escape_text, format_count, format_names, format_table


def format_plan(plan: RescuePlan, seen: Observation) -> list[str]:
    """Return the lines that the user confirms."""
    if plan.source is None:
        return [escape_text(f"Follow the running move to the topic {plan.destination.topic}. Nothing is changed.")]
    rows = [_format_row(each, seen.statuses[each.pod]) for each in seen.copies if plan.switches]
    table = [*format_table([("REPLICA", "REVISION", "KEYS", "DATA", "WARNINGS"), *rows]), ""] if rows else []
    steps = [f"{number}. {step}" for number, step in enumerate(_list_steps(plan), start=1)]
    return [*table, *map(escape_text, [*steps, "", *_describe_encryption(plan), *_list_effects(plan, seen)])]


def build_plan_json(plan: RescuePlan) -> Manifest:
    """Return the plan for programs."""
    return {
        "file": plan.file.path or None,
        "revision": plan.source and plan.source.revision,
        "bootstrapServers": plan.destination.servers,
        "topic": plan.destination.topic,
        "changes": plan.request.changes,
        "risks": list(plan.risks),
        "encryption": _describe_encryption(plan),
        "fileSecret": plan.file.secret or None,
        "remainingSteps": list_remaining_steps(plan),
    }


def format_result(plan: RescuePlan, summary: Summary | None, move: Manifest) -> tuple[list[str], Manifest]:
    """Return the result as a line and as JSON. `move` is `status.move`, and `summary` describes the saved file."""
    counts: Manifest = {"keys": None, "leases": None}
    counts |= {kind.replace("items", "keys"): count for kind, count in (summary.totals if summary else {}).items()}
    counts["keys"] = move.get("keys", counts["keys"])
    known = [format_count(count, kind.removesuffix("s")) for kind, count in counts.items() if count is not None]
    content = ", ".join(known[:1] if move else known) or "the data"
    document = {"result": "Rescued", **build_plan_json(plan), "revision": summary and summary.header.revision, **counts}
    document["topic"] = move.get("topic", plan.destination.topic)
    return [escape_text(f"rescued {content} into the topic {document['topic']}")], document


def list_remaining_steps(plan: RescuePlan) -> list[str]:
    """Return the user's work after the rescue."""
    if not plan.file.path:
        return ["delete any old topic when you have checked the store"]
    if not plan.file.secret:
        return [f"{plan.file.path} is not encrypted; delete it and any old topic when you have checked the store"]
    steps = [f"check the store, then delete {plan.file.path} and its key, the Secret {plan.file.secret}"]
    if plan.request.plain_topics:
        topics = " and ".join(plan.request.plain_topics)
        steps.append(f"take a new backup, then delete the old topic {topics}, any earlier one, and all plain backups")
    else:
        steps.append("delete any old topic")
    if plan.request.retired_keys:
        steps.append(f"remove {_name_keys(plan.request.retired_keys)}, unless needed for another store")
    return steps


def _name_keys(entries: Sequence[str]) -> str:
    """Return the words for entries of the form `SECRET/NAME`."""
    return " and ".join("the key '{1}' of the Secret {0}".format(*entry.split("/")) for entry in entries)


def _describe_encryption(plan: RescuePlan) -> list[str]:
    change, lines = plan.encryption, []
    if change.lost:
        lines.append(f"No Secret has {format_names('key', change.lost)} of the old topic, so no new pod can read it.")
    if change.encrypts:
        lines.append(f"The store becomes encrypted, with {_name_keys([change.key])}.")
    elif change.decrypts:
        lines.append("The store becomes PLAIN, because its spec has no encryption. Readers of the topic see all data.")
    elif change.key:
        lines.append(f"The store stays encrypted, and then needs only {_name_keys([change.key])}.")
    if change.retired:
        lines.append(f"This retires {_name_keys(change.retired)}.")
    if plan.file.secret:
        lines.append(f"The file is encrypted. Its key is kept in the Secret {plan.file.secret}.")
    return lines


def _format_row(copy: ReplicaCopy, status: ReplicaStatus) -> tuple[object, ...]:
    warnings = ", ".join(each.reason for each in status.warnings)
    return copy.pod, copy.revision, f"{copy.keys:,}", "complete" if copy.is_complete else "incomplete", warnings or None


def _list_steps(plan: RescuePlan) -> list[str]:
    assert plan.source is not None
    source, path, (servers, topic) = plan.source, plan.file.path, plan.destination
    if isinstance(source, ReplicaCopy):
        saving = (
            f"Save the best replica, now {source.pod} with {format_count(source.keys, 'key')}, to {path}. Verify it."
        )
    else:
        saving = f"Use {path}, which has {format_count(source.expected_keys, 'key')} of revision {source.revision}."
    if not plan.is_in_place:
        starting = f"The operator creates the topic {topic} at {servers}, and starts new pods beside the old ones."
        return [saving, starting, "It stops the writes, copies the data, and switches. Until then you can cancel."]
    restoring = f"Restore the file into {topic}. The store then serves under the same address and tokens."
    if not plan.switches:
        return [saving, restoring]
    switching = f"Create the topic {topic} at {servers}, and replace the pods. Then reads fail, and you can't cancel."
    return ["Hold the pods, and stop the writes. Reads go on.", saving, switching, restoring]


def _list_effects(plan: RescuePlan, seen: Observation) -> list[str]:
    tokens = ", and earlier SLKV-Tokens get 410" if plan.is_in_place else ""
    effects = [f"No topic is deleted. Revisions jump, so watchers list again{tokens}."]
    if plan.patch:
        effects.append(f"The spec changes: {json.dumps(plan.patch)}")
    if any(status.write_mode != "Leader" for status in seen.statuses.values()):
        effects.append("A restored store needs writeMode Leader, and can't become Leaderless again.")
    if isinstance(plan.source, ReplicaCopy) and not plan.source.follows_log:
        effects.append("The log can't be read, so a write that no running replica has applied is lost.")
    if any(status.foreign_records for status in seen.statuses.values()):
        effects.append("Another program has written to the topic. Stop it first, because the rescue can't.")
    if plan.file.secret:  # an interrupted command may never print its last lines
        effects += ["Afterwards:", *(f"- {step}" for step in list_remaining_steps(plan))]
    return [*effects, *(f"Warning: {risk}." for risk in plan.risks)]
