"""The command `history`."""

import itertools
import json
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Final

from sharedlogkv.cli import results
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.excerpts import format_values, format_visibly
from sharedlogkv.cli.options.changes import HistoryArguments
from sharedlogkv.cli.past.reading import describe_hole, open_past, refuse_hole
from sharedlogkv.cli.points import Point, describe_moment
from sharedlogkv.cli.reads import advise_in_outage, has_key, widen_folder
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import MISSING, format_row, measure_columns
from sharedlogkv.client import Change, Event, Store
from sharedlogkv.client.model import to_bytes
from sharedlogkv.client.past.changes import Changes

_TITLES: Final = ("REVISION", "TIME", "USER", "EVENT", "KEY")
_WRITE_CHARACTERS: Final = 64 << 10


async def show_history(store: Store, arguments: HistoryArguments) -> None:
    """Run `slkv history`."""
    with advise_in_outage(arguments.consistency):
        scope = await widen_folder(store, arguments.scope, arguments.consistency)
    with advise_in_outage(arguments.consistency), open_past(store, scope, arguments.consistency) as past:
        changes = await past.read_changes(
            after=arguments.after,
            until=arguments.until,
            user=arguments.user,
            newest=arguments.limit,
            with_neighbours=arguments.output != "json",
        )
        if changes.is_reversed:
            raise CommandFailed("--from is later than --to; swap them", ExitStatus.USAGE)
        if arguments.output == "json":
            _write(_format_json(changes))
        elif changes.table:
            _write(f"{line}\n" for line in _format_table(changes))
        if not changes.table:
            streams.note(await _describe_none(store, scope, arguments, changes))
        if not changes.is_exact:
            streams.note(results.MERGED_REVISIONS)
        if arguments.after is not None:
            refuse_hole(changes.hole)
        elif changes.hole is not None:
            streams.note(describe_hole(changes.hole))


def _write(texts: Iterable[str]) -> None:
    pending, size = list[str](), 0
    for text in texts:
        pending.append(text)
        if (size := size + len(text)) >= _WRITE_CHARACTERS:
            streams.write("".join(pending).encode())
            pending, size = [], 0
    streams.write("".join(pending).encode())


def _format_json(changes: Changes) -> Iterator[str]:
    """Yield the parts of one document."""
    is_complete = json.dumps(changes.hole is None and changes.is_exact)
    yield f'{{"from":{changes.after},"revision":{changes.revision},"complete":{is_complete},"changes":['
    for index, change in enumerate(changes):
        yield ("," if index else "") + json.dumps(results.build_change(change), separators=(",", ":"))
    yield "]}\n"


def _format_table(changes: Changes) -> Iterator[str]:
    """Yield a row for each event. A column is left out if no row has a time, or a user."""
    known = measure_columns(cells for _, _, cells in _read_rows(changes))
    widths = [max(width, len(title)) for width, title in zip(known, _TITLES, strict=True) if width]
    yield format_row([*itertools.compress(_TITLES, known), "VALUE"], [*widths, 0])
    for change, event, cells in _read_rows(changes):
        shown = [cell or MISSING for cell in itertools.compress(cells, known)]
        yield format_row([*shown, _format_value(changes, change, event)], [*widths, 0])


def _read_rows(changes: Changes) -> Iterator[tuple[Change, Event, list[str]]]:
    """Yield each event with its cells, except the value."""
    for change in changes:
        origin = results.format_origin(change)
        for event in change.events:
            kind = "delete" if event.item is None else "put"
            yield change, event, [str(change.revision), *origin, kind, format_visibly(to_bytes(event.key))]


def _format_value(changes: Changes, change: Change, event: Event) -> str:
    """Return the value of an event. A long one shows where it differs from its key's neighbouring values."""
    if event.item is None:
        return ""
    before, after = changes.table.find_neighbours(to_bytes(event.key), change.revision)
    texts = format_values([value for value in (before, event.item.value, after) if value is not None])
    return texts[before is not None] + results.format_lease_suffix(event.item)


async def _describe_none(store: Store, scope: Scope, arguments: HistoryArguments, changes: Changes) -> str:
    """Return the message that there is no change to show, and the likely reason."""
    if not changes.has_any and not await has_key(store, scope, arguments.consistency):
        return scope.describe_no_match("now, and no change was found" if scope.name else "")
    words = [f"no changes of {scope.describe()}" if scope.name else "no changes"]
    words += [] if arguments.user is None else [f"by the user '{arguments.user}'"]
    bounds = {"after": arguments.after, "up to": arguments.until}
    words += [f"{word} {_describe(point)}" for word, point in bounds.items() if point is not None]
    if arguments.user is None or not changes.has_any:
        return " ".join(words)
    names = ", ".join(f"'{name}'" for name in sorted(changes.users))
    return " ".join(words) + (f"; users with changes include {names}" if names else "; no change names a user")


def _describe(point: Point) -> str:
    return f"revision {point}" if isinstance(point, int) else describe_moment(point, now=datetime.now(UTC))
