"""The command `watch`."""

from datetime import datetime

from sharedlogkv.cli import results
from sharedlogkv.cli.options.changes import WatchArguments
from sharedlogkv.cli.past.reading import open_past, refuse_hole
from sharedlogkv.cli.reads import advise_in_outage, has_key
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client import Store
from sharedlogkv.client.consistency import require_revision


async def watch(store: Store, arguments: WatchArguments) -> None:
    """Run `slkv watch`."""
    scope, after, consistency = arguments.scope, arguments.after, arguments.consistency
    with advise_in_outage(consistency), open_past(store, scope, consistency) as past:
        if isinstance(after, datetime):
            after, hole = await past.find_revision(after)
            refuse_hole(hole)
        await require_revision(store, consistency, after)
        is_matched = not scope.name or await has_key(store, scope, consistency)
        async with past.sources.open_watch(after, previous=arguments.previous) as watch:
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
