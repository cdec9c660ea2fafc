"""Checks each answer of a history: its value, and the promise of its token. The rules hold for all consistency levels.

An answer with the token t comes from a map with all revisions up to t. If two writes to a key have revisions up to t,
the answer must not show the older one. So a client that sends the last token always reads its own writes, and never
sees an older state than before (Terry et al., "Session Guarantees for Weakly Consistent Replicated Data", 1994).

The module `linearizability` checks each key on its own. This module also checks linearizable reads across keys: their
tokens must include every acknowledged write to any key, and all that any earlier answer has shown.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Final

from tests.chaos.history import Event, Note, Operation, acknowledged

CLOCK_SLACK_NS: Final = 250_000_000
"""Longest time from a record's timestamp in the log until the client gets the acknowledgement, on a busy machine."""

OUTDATED_END_BEGINS: Final = "  a former leader of the partition may now report an outdated end"
OUTDATED_END_IS_OVER: Final = "  the replicas must now know the partition's new leader"
"""Between these two notes, a `bounded` read may miss the writes since the first note (docs/concepts.md)."""


@dataclass(slots=True)
class _Key:
    """Known versions of one key.

    Attributes:
        versions: versions of puts and deletions, in ascending order.
        values: value of each version; None for a deletion.
        doubtful_deletion_at: start of the first deletion with an unknown outcome, in ns; None without one.
    """

    versions: list[int] = field(default_factory=list)
    values: dict[int, str | None] = field(default_factory=dict)
    doubtful_deletion_at: int | None = None

    def newest(self, token: int) -> int | None:
        """Return the last known version up to `token`."""
        place = bisect_right(self.versions, token)
        return self.versions[place - 1] if place else None


class _Timeline:
    """Revisions, each with the time at which a client has learned of it, in ns."""

    def __init__(self, revisions: Iterable[tuple[int, int]]) -> None:
        ordered = sorted(revisions)
        self._times = [at for at, _ in ordered]
        self._highest = list(accumulate((revision for _, revision in ordered), max, initial=0))

    def highest_before(self, at: int) -> int:
        """Return the highest revision before a time; 0 if there is none."""
        return self._highest[bisect_left(self._times, at)]


def check_answers(history: Sequence[Operation], events: Iterable[Event] = ()) -> list[str]:
    """Return each broken promise as text. `history` must be in the order of the invocations. `events` has the notes."""
    notes = [event for event in events if isinstance(event, Note)]
    begins = [note.at for note in notes if note.text == OUTDATED_END_BEGINS]
    ends = [note.at for note in notes if note.text == OUTDATED_END_IS_OVER]
    return [*_check_values(history), *_check_tokens(history, list(zip(begins, ends, strict=False)))]


def _check_values(history: Sequence[Operation]) -> Iterator[str]:
    """Check that each value comes from a write. Check that each version has one value, and each value one version."""
    puts = {op.invocation.value: op for op in history if op.invocation.kind == "put"}
    version_of: dict[tuple[str, str], int] = {}
    value_of: dict[tuple[str, int], str] = {}
    for op in history:
        key, end = op.invocation.key, op.end
        if end is None or end.event != "ok" or end.version is None or not end.held or op.invocation.kind == "delete":
            continue
        value = end.value if op.invocation.kind == "get" else op.invocation.value
        put = puts.get(value)
        if put is None or put.invocation.key != key:
            yield f"{_name(op)}: no client has written {value!r}"
            continue
        if put.invocation.at > end.at or put.outcome == "fail" or (put.end and not put.end.held):
            yield f"{_name(op)}: {value!r} was not written, or not yet: {_name(put)}"
        if (known := version_of.setdefault((key, value), end.version)) != end.version:
            yield f"{_name(op)}: {value!r} was written twice, as {known} and {end.version}"
        if (other := value_of.setdefault((key, end.version), value)) != value:
            yield f"{_name(op)}: version {end.version} is {other!r} and {value!r}"


def _check_tokens(history: Sequence[Operation], outdated_ends: Sequence[tuple[int, int]]) -> Iterator[str]:
    keys = _gather(history)
    written = _Timeline((op.end.at, version) for version, op in acknowledged(history) if op.end)
    shown = _Timeline((op.end.at, op.end.token) for op in history if op.end and op.end.token is not None)
    for op in history:
        end, invocation = op.end, op.invocation
        if end is None or end.event != "ok" or end.token is None:
            continue
        if end.version is not None and end.version > end.token:
            yield f"{_name(op)}: the answer is newer than its token {end.token}"
        if invocation.kind != "get":
            continue
        if invocation.token is not None and end.token < invocation.token:
            yield f"{_name(op)}: the answer's token {end.token} is older than the one sent"
        current_at = next((begin for begin, over in outdated_ends if begin <= invocation.at < over), invocation.at)
        floor_ns = {
            "linearizable": invocation.at,
            "bounded": current_at - (invocation.max_lag_ms or 0) * 10**6 - CLOCK_SLACK_NS,
        }
        if invocation.level in floor_ns and end.token < (floor := written.highest_before(floor_ns[invocation.level])):
            yield f"{_name(op)}: its token {end.token} lacks {floor}, which was acknowledged before"
        elif invocation.level == "linearizable" and end.token < (floor := shown.highest_before(invocation.at)):
            yield f"{_name(op)}: its token {end.token} lacks {floor}, which another answer has shown before"
        yield from _check_content(op, keys[invocation.key])


def _check_content(op: Operation, key: _Key) -> Iterator[str]:
    """Check that the answer shows the last write up to its token."""
    assert op.end is not None
    assert op.end.token is not None
    newest = key.newest(op.end.token)
    if op.end.version is not None:
        if newest is not None and op.end.version < newest:
            yield f"{_name(op)}: below its token {op.end.token} there is {newest}, so it shows a lost state"
        return
    deleted = key.doubtful_deletion_at is not None and key.doubtful_deletion_at < op.end.at
    if newest is not None and key.values[newest] is not None and not deleted:
        yield f"{_name(op)}: below its token {op.end.token} there is {newest}, and no client has deleted it"


def _gather(history: Sequence[Operation]) -> dict[str, _Key]:
    keys: dict[str, _Key] = {}
    for op in history:
        key, end, invocation = keys.setdefault(op.invocation.key, _Key()), op.end, op.invocation
        if invocation.kind == "delete" and op.outcome == "info" and key.doubtful_deletion_at is None:
            key.doubtful_deletion_at = invocation.at
        if end is None or end.event != "ok" or end.version is None or not end.held:
            continue
        key.values[end.version] = {"put": invocation.value, "get": end.value, "delete": None}[invocation.kind]
    for key in keys.values():
        key.versions = sorted(key.values)
    return keys


def _name(op: Operation) -> str:
    invocation, end = op.invocation, op.end
    what = f"{invocation.level} read" if invocation.kind == "get" else invocation.kind
    became = "unknown" if end is None else f"{end.event}, version {end.version} {end.value}".rstrip()
    where = f"{invocation.key} at {invocation.replica} by client {invocation.process}"
    return f"operation {invocation.operation} ({what} of {where}: {became})"
