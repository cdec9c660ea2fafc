"""The commands `watch` and `history`."""

import contextlib
from argparse import Namespace
from collections.abc import AsyncIterator

from sharedlogkv.cli import results
from sharedlogkv.cli.reads import read_with_consistency, require_revision
from sharedlogkv.cli.results import show
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client import Consistency, Store, Watch


@contextlib.asynccontextmanager
async def _start_watch(
    store: Store, arguments: Namespace, *, after: int | str | None, previous: bool = False, progress: bool = False
) -> AsyncIterator[Watch]:
    scope = arguments.scope
    prefix, key = (scope.name, None) if scope.is_prefix else (b"", scope.name)
    await require_revision(store, arguments, after)
    async with contextlib.AsyncExitStack() as stack:

        async def start(level: Consistency | None) -> Watch:
            watch = store.watch(prefix, key=key, after=after, previous=previous, progress=progress, consistency=level)
            return await stack.enter_async_context(watch)

        watch = await read_with_consistency(arguments, start)
        if not watch.complete:
            streams.note("the topic's compaction lag is short, so a revision may stand for several changes")
        yield watch


async def watch(store: Store, arguments: Namespace) -> None:
    """Run `slkv watch`."""
    async with _start_watch(store, arguments, after=arguments.after, previous=arguments.previous) as watch:
        streams.note(f"watching after revision {watch.revision}")
        count = 0
        async for change in watch:
            document = results.build_change(change, with_previous=arguments.previous)
            show(arguments, results.format_change(change), document)
            count += 1
            if count == arguments.count:
                return


async def show_history(store: Store, arguments: Namespace) -> None:
    """Run `slkv history`."""
    after = "oldest" if arguments.after is None else arguments.after
    changes = []
    async with _start_watch(store, arguments, after=after, progress=True) as watch:
        start = watch.revision
        while (change := await anext(watch)).events:  # The first progress line says that the watch has caught up.
            changes.append(change)
    if arguments.output == "json":
        documents = [results.build_change(change) for change in changes]
        streams.write_json({"from": start, "revision": watch.revision, "changes": documents})
    elif not changes:
        streams.note(f"no changes after revision {start}")
    else:
        streams.write_lines(results.format_history(changes))
        if arguments.after is None and start > 1:
            streams.note(f"the store remembers only the changes after revision {start}")
