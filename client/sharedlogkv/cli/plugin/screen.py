"""Formats the output of `kubectl slkv status`."""

import dataclasses
import textwrap
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any, Final

import msgspec

from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.status import StartStatus
from sharedlogkv.cli.plugin.advice import Step
from sharedlogkv.cli.plugin.report import Backup, Condition, Quota, Replica, Report, ResourceEvent, describe_move
from sharedlogkv.cli.terminal.text import (
    MISSING,
    escape_text,
    format_count,
    format_duration,
    format_lag,
    format_size,
    format_table,
    shorten,
)

_INDENT: Final = "  "
_MIN_MESSAGE_COLUMNS: Final = 40
_QUOTAS_SHOWN: Final = 10
_MAX_PREFIX_COLUMNS: Final = 80
_SUMMARY_CONDITIONS: Final = ("Reconciling", "Stalled")
"""These conditions repeat `Ready`. They are shown without a message, and only while they are True."""


def format_screen(report: Report, steps: Sequence[Step], *, now: datetime, columns: int) -> list[str]:
    """Return the lines of the screen for a terminal with this number of columns."""
    sections = {
        "Conditions": _format_conditions(report.conditions, now, columns),
        "Plan": [escape_text(change) for change in report.plan],
        "Replicas": []
        if report.replicas is None
        else _format_replicas(report.replicas, report.conditions, now, columns),
        "Starts": _format_starts(report.replicas or (), columns),
        "Quotas": _format_quotas(report.quotas[:_QUOTAS_SHOWN], report.quota_count),
        "Last events": [] if report.events is None else _format_events(report.events, now, columns),
        "Not shown": [line for gap in report.gaps for line in _wrap(gap, columns)],
        "What to do next": list(_format_steps(report, steps)),
    }
    lines = format_table(list(_list_facts(report, now)))
    for title, section in sections.items():
        if section:
            lines += ["", title, *(_INDENT + line for line in section)]
    return lines


def build_document(report: Report, steps: Sequence[Step]) -> dict[str, Any]:
    """Return the content of the screen as a JSON object."""
    return {**msgspec.to_builtins(report), "nextSteps": [dataclasses.asdict(step) for step in steps]}


def _list_facts(report: Report, now: datetime) -> Iterator[tuple[str, str | None]]:
    yield "Store", f"{report.namespace}/{report.name}, write mode {report.write_mode}, age {_age(report.created, now)}"
    yield "Status", _summarize(report)
    yield "Endpoint", report.endpoint
    if report.etcd_endpoint is not None:
        yield "etcd API", report.etcd_endpoint
    if report.write_mode == "Leader":
        yield "Leader", _describe_leader(report)
    topic = report.topic
    binding = "not bound yet" if topic.id is None else f"{(topic.origin or 'Adopted').lower()}, id {topic.id}"
    yield "Topic", f"{topic.name} ({binding})"
    if (encryption := report.encryption) is not None:
        needed = ", ".join(map(str, encryption.needed_keys)) or "not known yet"
        yield "Encryption", f"key {encryption.key} of the Secret {encryption.secret_name}; needed keys: {needed}"
    yield "Kafka", topic.bootstrap_servers
    if report.move is not msgspec.UNSET:
        yield "Move", describe_move(report.move)
    if (data := report.data) is not None:
        size = f"{format_size(data.size_bytes)} of {format_size(data.max_bytes)}"
        yield "Data", f"{format_count(data.keys, 'key')}, {size}, revision {data.revision}"
    if (memory := report.memory) is not None:
        maximum = "" if memory.maximum is None else f", at most {memory.maximum}"
        yield "Memory", f"grown to {memory.limit} for each replica{maximum}"
    if report.find_condition("BackedUp") is not None:
        yield "Backup", _describe_backup(report.last_backup, now)


def _describe_backup(backup: Backup | None, now: datetime) -> str:
    if backup is None:
        return "none yet"
    age = f"{_age(backup.time, now)} ago"
    if backup.size_bytes is None:
        return age
    return f"{age}, {format_size(backup.size_bytes)}, revision {backup.revision}, {backup.location}"


def _describe_leader(report: Report) -> str:
    if report.leader is not None:
        return f"{report.leader.name}, term {report.leader.term}"
    may_serve = report.replicas is None or any(replica.ready for replica in report.replicas)
    return "unknown" if may_serve and report.data is None else "none"


def _summarize(report: Report) -> str:
    ready = report.find_condition("Ready")
    if report.deleting:
        return "Being deleted"
    if ready is None:
        return "Not reconciled: the operator has not seen this store yet"
    if not report.reconciled:
        return "Not reconciled: the conditions describe an earlier spec"
    if ready.reason == Reason.SUSPENDED:
        return "Suspended: no replica runs"
    summary = {"True": "Ready", "False": "Not ready"}.get(ready.status, "Unknown")
    replicas = "" if report.replica_summary is None else f", {report.replica_summary} replicas ready"
    return f"{summary} ({ready.reason}){replicas}"


def _format_conditions(conditions: Sequence[Condition], now: datetime, columns: int) -> list[str]:
    """Return the table of the conditions. A long message gets its own line, uncut: it may contain a command."""
    shown = [each for each in conditions if each.type not in _SUMMARY_CONDITIONS or each.status == "True"]
    if not shown:
        return ["none"]
    # "|" marks the start of the message, so that `format_table` keeps the padding before it.
    rows = [(each.type, each.status, each.reason, _age(each.since, now), "|") for each in shown]
    heading, *starts = format_table([("TYPE", "STATUS", "REASON", "AGE", "MESSAGE"), *rows])
    lines, seen_messages = [heading], set()
    for condition, start in zip(shown, starts, strict=True):
        is_repeated = condition.message in seen_messages or condition.type in _SUMMARY_CONDITIONS
        seen_messages.add(condition.message)
        line = start.removesuffix("|") + ("" if is_repeated else escape_text(condition.message))
        if is_repeated or len(_INDENT + line) <= columns:
            lines.append(line.rstrip())
        else:
            lines += [start.removesuffix("|").rstrip(), _INDENT + escape_text(condition.message)]
    return lines


def _format_replicas(
    replicas: Sequence[Replica], conditions: Sequence[Condition], now: datetime, columns: int
) -> list[str]:
    if not replicas:
        return ["none"]
    heading = ("POD", "READY", "STATE", "ROLE", "REVISION", "LAG", "MEMORY", "RESTARTS", "AGE", "NODE")
    rows = [
        (
            replica.name,
            "yes" if replica.ready else "no",
            replica.state,
            None if replica.role == "none" else replica.role,
            replica.revision,
            format_lag(replica.lag_seconds),
            _format_memory(replica),
            replica.restarts,
            _age(replica.created, now),
            replica.node,
        )
        for replica in replicas
    ]
    messages = {replica.name: text for replica in replicas if (text := _describe_problems(replica, conditions))}
    return [*format_table([heading, *rows]), *_format_notes(messages, columns)]


def _describe_problems(replica: Replica, conditions: Sequence[Condition]) -> str:
    """Return the replica's messages that no condition has."""
    texts = [replica.message, *(f"{each.reason}: {each.message}" for each in replica.warnings)]
    return "; ".join(
        text for text in dict.fromkeys(texts) if text and not any(text in each.message for each in conditions)
    )


def _format_starts(replicas: Sequence[Replica], columns: int) -> list[str]:
    started = [(replica, replica.start) for replica in replicas if replica.start is not None]
    if not started:
        return []
    rows = [
        (replica.name, _name_source(start), _format_phase(start), f"{start.seconds:.1f}s", replica.digest)
        for replica, start in started
    ]
    reasons = {each.name: f"fell back: {start.fallback_reason}" for each, start in started if start.fallback_reason}
    return [*format_table([("POD", "FROM", "PHASE", "TIME", "DIGEST"), *rows]), *_format_notes(reasons, columns)]


def _name_source(start: StartStatus) -> str:
    return start.donor if start.is_from_peer and start.donor else start.source


def _format_phase(start: StartStatus) -> str:
    if start.is_done or start.progress is None:
        return start.phase
    return f"{start.phase} {int(100 * start.progress)}%"


def _format_notes(messages_by_pod: Mapping[str, str], columns: int) -> list[str]:
    """Return the lines below a table of pods. Pods with the same message share a note."""
    pods_by_message: dict[str, list[str]] = {}
    for pod, message in messages_by_pod.items():
        pods_by_message.setdefault(message, []).append(pod)
    notes = [f"{', '.join(pods)}: {message}" for message, pods in pods_by_message.items()]
    return [line for note in notes for line in _wrap(note, columns)]


def _format_memory(replica: Replica) -> str:
    used = MISSING if replica.memory_bytes is None else format_size(replica.memory_bytes)
    return used if replica.memory_limit is None else f"{used}/{replica.memory_limit}"


def _format_quotas(quotas: Sequence[Quota], count: int) -> list[str]:
    if not quotas:
        return []
    rows = [
        (_name_quota(each), format_size(each.used_bytes), format_size(each.max_bytes), f"{int(100 * each.used_ratio)}%")
        for each in quotas
    ]
    lines = format_table([("PREFIX", "USED", "LIMIT", "USED%"), *rows])
    if count > len(quotas):
        lines.append(f"and {count - len(quotas):,} more; the metrics have all")
    return lines


def _name_quota(quota: Quota) -> str:
    name = quota.prefix or '""'
    return shorten(name if quota.range_end is None else f"[{name}, {quota.range_end})", _MAX_PREFIX_COLUMNS)


def _format_events(events: Sequence[ResourceEvent], now: datetime, columns: int) -> list[str]:
    if not events:
        return ["none"]
    rows = [
        (_age(each.time, now), each.type, each.reason + (f" (x{each.count})" if each.count > 1 else ""), each.message)
        for each in events
    ]
    lines = format_table([("AGE", "TYPE", "REASON", "MESSAGE"), *rows])
    limit = max(columns - len(_INDENT), lines[0].index("MESSAGE") + _MIN_MESSAGE_COLUMNS)
    return [shorten(line, limit) for line in lines]


def _format_steps(report: Report, steps: Sequence[Step]) -> Iterator[str]:
    if not steps:
        ready = report.find_condition("Ready")
        yield "Nothing: the store is ready." if ready and ready.status == "True" else "Read the message of Ready."
    for step in steps:
        yield f"- {escape_text(step.text)}"
        if step.command is not None:
            yield f"{_INDENT}Run: {escape_text(step.command)}"
        if step.runbook is not None:
            yield f"{_INDENT}See: {step.runbook}"


def _wrap(text: str, columns: int) -> list[str]:
    width = max(columns - len(_INDENT), _MIN_MESSAGE_COLUMNS)
    return textwrap.wrap(
        escape_text(text), width, subsequent_indent=_INDENT, break_long_words=False, break_on_hyphens=False
    )


def _age(time: datetime, now: datetime) -> str:
    return format_duration((now - time).total_seconds())
