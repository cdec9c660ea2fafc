"""The plan of a rescue, as text and as JSON."""

import json

from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.rescue.observation import Observation, ReplicaCopy
from sharedlogkv.cli.plugin.rescue.plan import RescuePlan
from sharedlogkv.cli.terminal.text import escape_text, format_count, format_table


def format_plan(plan: RescuePlan, seen: Observation) -> list[str]:
    """Return the lines that the user confirms."""
    rows = [_format_row(each, seen.statuses[each.pod]) for each in seen.copies if plan.switches]
    table = [*format_table([("REPLICA", "REVISION", "KEYS", "DATA", "WARNINGS"), *rows]), ""] if rows else []
    steps = [f"{number}. {step}" for number, step in enumerate(_list_steps(plan), start=1)]
    return [*table, *map(escape_text, [*steps, "", *_list_effects(plan, seen)])]


def build_plan_json(plan: RescuePlan) -> Manifest:
    """Return the plan for programs."""
    return {
        "file": plan.file.path,
        "revision": plan.source.revision,
        "bootstrapServers": plan.destination.servers,
        "topic": plan.destination.topic,
        "changes": plan.changes,
        "risks": list(plan.risks),
    }


def _format_row(copy: ReplicaCopy, status: Manifest) -> tuple[object, ...]:
    warnings = ", ".join(each["reason"] for each in status["warnings"])
    return copy.pod, copy.revision, f"{copy.keys:,}", "complete" if copy.is_complete else "incomplete", warnings or None


def _list_steps(plan: RescuePlan) -> list[str]:
    source, path, (servers, topic) = plan.source, plan.file.path, plan.destination
    if isinstance(source, ReplicaCopy):
        saving = (
            f"Save the best replica, now {source.pod} with {format_count(source.keys, 'key')}, to {path}. Verify it."
        )
    else:
        saving = f"Use {path}, which has {format_count(source.expected_keys, 'key')} of revision {source.revision}."
    restoring = f"Restore the file into {topic}. The store then serves under the same address and tokens."
    if not plan.switches:
        return [saving, restoring]
    switching = f"Create the topic {topic} at {servers}, and replace the pods. Then reads fail, and you can't cancel."
    return ["Hold the pods, and stop the writes. Reads go on.", saving, switching, restoring]


def _list_effects(plan: RescuePlan, seen: Observation) -> list[str]:
    effects = ["No topic is deleted. Revisions jump, so watchers list again, and earlier SLKV-Tokens get 410."]
    if plan.changes:
        effects.append(f"The spec changes: {json.dumps(plan.changes)}")
    if "writeMode" in plan.changes:
        effects.append("A restored store needs writeMode Leader, and can't become Leaderless again.")
    if isinstance(plan.source, ReplicaCopy) and not plan.source.follows_log:
        effects.append("The log can't be read, so a write that no running replica has applied is lost.")
    if any(status.get("foreignRecords") for status in seen.statuses.values()):
        effects.append("Another program has written to the topic. Stop it first, because the rescue can't.")
    return [*effects, *(f"Warning: {risk}." for risk in plan.risks)]
