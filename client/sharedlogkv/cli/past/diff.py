"""The command `diff`."""

import collections
from datetime import UTC, datetime

from sharedlogkv.cli import results
from sharedlogkv.cli.options.changes import DiffArguments
from sharedlogkv.cli.past.differences import Kind, compare_states
from sharedlogkv.cli.past.reading import open_past
from sharedlogkv.cli.points import describe_point
from sharedlogkv.cli.reads import advise_in_outage, widen_folder
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client import Change, Item, Store


async def show_diff(store: Store, arguments: DiffArguments) -> None:
    """Run `slkv diff`."""
    counts, chosen = collections.Counter[Kind](), arguments.consistency
    scope = await widen_folder(store, arguments.scope, chosen)
    opening = open_past(store, scope, chosen, accepts_doubt=True, accepts_loss=arguments.accept_doubt)
    with advise_in_outage(chosen), opening as past:
        before, after = await past.read_state(arguments.first), await past.read_state(arguments.second)
        (oldest, newest), changes = sorted((before.revision, after.revision)), None
        async for difference in compare_states(before, after):
            counts[difference.kind] += 1
            last: Item | Change | None = difference.after if after.revision == newest else difference.before
            if last is None:  # An item tells its own time and user. Only a deletion needs the history.
                changes = changes or await past.read_changes(after=oldest, until=newest)
                last = changes.table.find_deletion(difference.key)
            if arguments.output == "json":
                streams.write_json(difference.build_json() | results.build_origin(last))
            else:
                origin = ", ".join(filter(None, results.format_origin(last)))
                streams.write_lines([difference.format_line() + (origin and f"   ({origin})")])
    if before.revision > after.revision:
        streams.note("--from is later than --to, so the lines show the changes in reverse")
    if scope.name and not before.keys and not after.keys:
        streams.note(scope.describe_no_match(f"at revision {before.revision} or {after.revision}"))
    for option, point, state in (("--from", arguments.first, before), ("--to", arguments.second, after)):
        if isinstance(point, datetime):
            streams.note(f"{option} is {describe_point(point, state.revision, now=datetime.now(UTC))}")
    summary = f"{counts['created']:,} created, {counts['changed']:,} changed, {counts['deleted']:,} deleted"
    streams.note(f"from revision {before.revision} to {after.revision}: {summary}")
