"""The command `watch`."""

from datetime import datetime

from sharedlogkv.cli import results
from sharedlogkv.cli.options.changes import WatchArguments
from sharedlogkv.cli.past.changes import open_changes
from sharedlogkv.cli.past.watches import open_watch, recall_revision
from sharedlogkv.cli.reads import has_key, require_revision
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client import Consistency, Store


async def watch(store: Store, arguments: WatchArguments) -> None:
    """Run `slkv watch`."""
    scope, after, consistency = arguments.scope, arguments.after, arguments.consistency
    if isinstance(after, datetime):
        after = await _find_start(store, scope, after, consistency)
    await require_revision(store, consistency, after)
    is_matched = not scope.name or await has_key(store, scope, consistency)
    async with open_watch(store, scope, after, consistency=consistency, previous=arguments.previous) as watch:
        if not watch.complete:
            streams.note(results.MERGED_REVISIONS)
        no_match = "" if is_matched else f"; {scope.describe_no_match('now')}"
        streams.note(f"watching after revision {watch.revision}{no_match}")
        count = 0
        async for change in watch:
            document = results.build_change(change, with_previous=arguments.previous)
            results.show(arguments, results.format_change(change), document)
            count += 1
            if count == arguments.count:
                return


async def _find_start(store: Store, scope: Scope, moment: datetime, consistency: Consistency | None) -> int:
    """Return a revision after which the changes of `scope` are those after a moment."""
    if (revision := await recall_revision(store, scope, moment, consistency)) is not None:
        return revision
    async with open_changes(store, scope, after=moment, consistency=consistency) as changes:
        changes.require_complete()
        return changes.after
