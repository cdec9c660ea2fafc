"""Checks at the end of a run: all replicas, also a new one, have the same map, and no acknowledged write is lost."""

from collections.abc import Collection, Mapping, Sequence

from sharedlogkv_replica.core.keys import is_reserved
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.revisions import revision_of
from tests.chaos.history import Operation, acknowledged

Map = Mapping[str, tuple[int, str]]


def replay(entries: Sequence[Entry]) -> Map:
    """Return the map that a replica must have after these entries, which are the whole log.

    A record without a revision gets one from its offset.
    """
    items: dict[str, tuple[int, str]] = {}
    for offset, entry in enumerate(entries):
        if is_reserved(entry.key):
            continue
        if entry.value is None:
            items.pop(entry.key.decode(), None)
        else:
            version = offset + 1 if entry.rev is None else revision_of(entry.rev)
            items[entry.key.decode()] = (version, entry.value.decode())
    return items


def leased_keys(entries: Sequence[Entry]) -> set[str]:
    """Return the keys whose last record names a lease, which is the fourth word of its header."""
    headers = {entry.key.decode(): entry.rev or b"" for entry in entries}
    return {key for key, rev in headers.items() if len(rev.split()) > 3}


def check_maps(maps: Mapping[str, Map]) -> list[str]:
    """Return each difference between the maps as text. The replicas must have applied the same writes."""
    (first, reference), *others = maps.items()
    found: list[str] = []
    for name, other in others:
        found += [
            f"{key} is {reference.get(key)} at {first} and {other.get(key)} at {name}"
            for key in sorted(reference.keys() | other.keys())
            if reference.get(key) != other.get(key)
        ]
    return found


def check_all_logged(history: Sequence[Operation], values: Collection[str]) -> list[str]:
    """Return each acknowledged put whose value is not among the `values` of the log, as text."""
    return [
        f"{op.invocation.value!r} was acknowledged as {version}, and is not in the log"
        for version, op in acknowledged(history)
        if op.invocation.kind == "put" and op.invocation.value not in values
    ]


def check_nothing_lost(history: Sequence[Operation], final: Map) -> list[str]:
    """Return each lost write as text.

    Each key must have the state of its last acknowledged write, or of a later write with an unknown outcome.
    """
    last: dict[str, tuple[int, Operation]] = {}
    for version, operation in acknowledged(history):
        key = operation.invocation.key
        if key not in last or version > last[key][0]:
            last[key] = version, operation
    doubtful_values = {op.invocation.value for op in history if op.invocation.kind == "put" and op.outcome == "info"}
    doubtful_deletions = {
        op.invocation.key for op in history if op.invocation.kind == "delete" and op.outcome == "info"
    }
    found = []
    for key, (version, operation) in last.items():
        expected = None if operation.invocation.kind == "delete" else (version, operation.invocation.value)
        actual = final.get(key)
        if actual == expected:
            continue
        later = (actual[0] > version and actual[1] in doubtful_values) if actual else key in doubtful_deletions
        if not later:
            found.append(f"{key} is {actual}, but the last acknowledged write was {expected}")
    return found
