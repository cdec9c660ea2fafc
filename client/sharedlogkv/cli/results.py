"""Formats the results of commands: `format_*` returns text for people, and `build_*` returns the HTTP API's JSON."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from sharedlogkv.cli import plain_data
from sharedlogkv.cli.excerpts import format_values, format_visibly
from sharedlogkv.cli.points import format_local, format_moment
from sharedlogkv.cli.records import Arguments
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import escape_bytes, escape_text, format_count, format_size, format_table, shorten
from sharedlogkv.client import Change, Get, Item, LeaseStatus, Operation, OperationResult, Put
from sharedlogkv.client.model import build_member, to_bytes

VALUE_CHARACTERS: Final = 60
"""A table shows this much of a value."""

MERGED_REVISIONS: Final = "the topic's compaction lag is short, so a revision may stand for several changes"


def show(arguments: Arguments, lines: Iterable[str], document: Mapping[str, Any]) -> None:
    """Print a result as lines, or as a document with `--output json`."""
    if arguments.output == "json":
        streams.write_json(plain_data.add_warnings(document))
    else:
        streams.write_lines(lines)


def format_key(key: str | bytes) -> str:
    """Return a key as printable text."""
    return escape_bytes(to_bytes(key))


def format_value(value: bytes) -> str:
    """Return the beginning of a value as printable text."""
    longest_bytes = 4 * (VALUE_CHARACTERS + 1)  # UTF-8 has up to four bytes for a character
    return shorten(escape_bytes(value[:longest_bytes]), VALUE_CHARACTERS)


def format_for_terminal(value: bytes) -> list[str]:
    """Return the lines of a whole value. Tabs and backslashes stay, and other control characters are escaped."""
    lines = value.decode("utf-8", "surrogateescape").removesuffix("\n").split("\n")
    return ["\t".join(map(escape_text, line.split("\t"))) for line in lines]


def format_items(items: Sequence[Item]) -> list[str]:
    """Return a table of items. It has the column LEASE only if an item has a lease."""
    rows: list[list[object]] = [["KEY", "VERSION", "SIZE", "LEASE", "VALUE"]]
    rows += [
        [format_key(item.key), item.version, format_size(len(item.value)), item.lease, format_value(item.value)]
        for item in items
    ]
    if not any(item.lease for item in items):
        rows = [[*row[:3], row[4]] for row in rows]
    return format_table(rows)


def build_item(item: Item, *, with_value: bool = True) -> dict[str, Any]:
    """Return an item in the form of `GET /v1/kv`."""
    value = build_member("value", item.value) if with_value else {}
    numbers = _without_none(version=item.version, lease=item.lease)
    return build_member("key", item.key) | value | numbers | build_origin(item)


def build_origin(written: Item | Change | None) -> dict[str, Any]:
    """Return the members `time` and `user`, as far as they are known."""
    if written is None:
        return {}
    return _without_none(time=written.time and format_moment(written.time, timespec="milliseconds"), user=written.user)


def format_origin(written: Item | Change | None) -> tuple[str, str]:
    """Return the local time and the user as printable text. Each is empty if it is not known."""
    if written is None:
        return "", ""
    return format_local(written.time) if written.time else "", format_visibly(to_bytes(written.user or ""))


def format_lease_suffix(item: Item) -> str:
    """Return the text that follows the value of an item with a lease."""
    return f" (lease {escape_text(item.lease)})" if item.lease else ""


def format_change(change: Change) -> Iterator[str]:
    """Yield a line for each event of a watch. The widths of later keys are unknown, so values are not aligned."""
    start = str(change.revision), *format_origin(change)
    for event in change.events:
        kind, value = ("delete", "") if event.item is None else ("put", format_value(event.item.value))
        previous = "" if event.previous is None else f"(was {format_value(event.previous.value)})"
        if event.previous is not None and event.item is not None:
            old, value = format_values([event.previous.value, event.item.value])
            previous = f"(was {old})"
        yield "   ".join(filter(None, (*start, f"{kind:<6}", format_key(event.key), value, previous)))


def build_change(change: Change, *, with_previous: bool = False) -> dict[str, Any]:
    """Return a change as in a line of a watch. Each event repeats the time and the user."""
    events, origin = [], build_origin(change)
    for event in change.events:
        key = build_member("key", event.key)
        document = {"type": "delete"} | key if event.item is None else {"type": "put"} | build_item(event.item)
        document |= origin
        if with_previous:
            before = event.previous
            document["previous"] = before and (
                build_member("value", before.value) | {"version": before.version} | build_origin(before)
            )
        events.append(document)
    return {"revision": change.revision, **origin, "events": events}


def format_operations(operations: Sequence[Operation], results: Sequence[OperationResult]) -> list[str]:
    """Return a table with a row for each operation of a transaction, and for each item that it has read."""
    rows = [("OPERATION", "KEY", "RESULT")]
    for operation, result in zip(operations, results, strict=True):
        key = format_key(operation.key)
        if isinstance(operation, Put):
            rows.append(("put", key, format_version(result.version, result.lease)))
        elif isinstance(operation, Get):
            rows += [
                ("get", format_key(item.key), f"version {item.version}: {format_value(item.value)}")
                for item in result.items
            ] or [("get", key, "not found")]
        else:
            rows.append(("delete", key, format_deleted(result.deleted)))
    return format_table(rows) if operations else []


def build_operation_result(operation: Operation, result: OperationResult) -> dict[str, Any]:
    """Return a result as in the answer to a transaction."""
    if isinstance(operation, Get):
        return {"items": [build_item(item) for item in result.items]}
    return _without_none(version=result.version, lease=result.lease, deleted=result.deleted)


def format_version(version: int | None, lease: str | None) -> str:
    """Return the result of a put."""
    return f"version {version}" + ("" if lease is None else f", lease {escape_text(lease)}")


def format_deleted(count: int | None) -> str:
    """Return the result of a deletion. The count is None if the store did not report it."""
    return "deleted" if count is None else f"deleted {format_count(count, 'key')}"


def format_lease(lease: LeaseStatus) -> list[str]:
    """Return the facts of a lease, with a line for each key."""
    first, *others = [format_key(key) for key in lease.keys] or ["none"]
    facts = [("Lease", lease.id), ("TTL", f"{lease.ttl_seconds}s"), ("Remaining", f"{lease.remaining_seconds:.0f}s")]
    return format_table([*facts, ("Keys", first), *(("", key) for key in others)])


def build_lease(lease: LeaseStatus) -> dict[str, Any]:
    """Return a lease as in the answer to `GET /v1/leases/ID`."""
    keys = [build_member("key", key) for key in lease.keys]
    return {"id": lease.id, "ttl": lease.ttl_seconds, "remainingSeconds": lease.remaining_seconds, "keys": keys}


def _without_none(**members: object) -> dict[str, Any]:
    return {name: value for name, value in members.items() if value is not None}
