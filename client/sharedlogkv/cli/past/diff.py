"""The command `diff`."""

import collections
import contextlib
from datetime import UTC, datetime

from sharedlogkv.cli import results
from sharedlogkv.cli.options.changes import DiffArguments
from sharedlogkv.cli.past.changes import Changes, open_changes
from sharedlogkv.cli.past.differences import CountedState, Difference, Kind, compare_states
from sharedlogkv.cli.past.states import open_states
from sharedlogkv.cli.points import describe_point
from sharedlogkv.cli.reads import widen_folder
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client import Change, Item, Store


async def show_diff(store: Store, arguments: DiffArguments) -> None:
    """Run `slkv diff`."""
    counts, scope = collections.Counter[Kind](), await widen_folder(store, arguments.scope)
    async with contextlib.AsyncExitStack() as stack:
        states = await stack.enter_async_context(
            open_states(store.transport, scope, [arguments.first, arguments.second])
        )
        before, after = map(CountedState, states)
        last_changes = _LastChanges(stack, store, scope, before.revision, after.revision)
        async for difference in compare_states(before, after):
            counts[difference.kind] += 1
            last = await last_changes.find(difference)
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


class _LastChanges:
    """The last change of each key between two revisions. An item tells its own; the history is read for deletions."""

    def __init__(self, stack: contextlib.AsyncExitStack, store: Store, scope: Scope, first: int, second: int) -> None:
        self._stack = stack
        self._is_reversed = first > second
        self._opening = open_changes(
            store, scope, after=min(first, second), until=max(first, second), consistency="eventual"
        )
        self._changes: Changes | None = None

    async def find(self, difference: Difference) -> Item | Change | None:
        if (item := difference.before if self._is_reversed else difference.after) is not None:
            return item
        if self._changes is None:
            self._changes = await self._stack.enter_async_context(self._opening)
        last = self._changes.table.find_last(difference.key)
        return last if last is not None and last.events[0].item is None else None
