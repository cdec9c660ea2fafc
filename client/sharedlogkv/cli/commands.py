"""The commands that read and write data. Each takes an open client and its arguments, and prints its result."""

import contextlib
from argparse import Namespace
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from typing import Final, TypeVar

from sharedlogkv.cli import results
from sharedlogkv.cli.backup.restore import restore_backup
from sharedlogkv.cli.backup.save import save_backup
from sharedlogkv.cli.endpoint_status import UNUSED_PREFIX
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.lock import run_with_lock
from sharedlogkv.cli.past.differences import show_diff
from sharedlogkv.cli.past.undo import undo
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import show_progress
from sharedlogkv.cli.terminal.text import escape_text, format_table
from sharedlogkv.client import Consistency, Delete, Refused, ResultsLost, Store, Unavailable, Watch

_T = TypeVar("_T")


def _show(arguments: Namespace, lines: Iterable[str], document: object) -> None:
    if arguments.output == "json":
        streams.write_json(document)
    else:
        streams.write_lines(lines)


async def _read_with_consistency(arguments: Namespace, read: Callable[[Consistency | None], Awaitable[_T]]) -> _T:
    """Call `read` with the chosen consistency.

    The default is linearizable: each command is a new client without a token, and must see earlier commands' writes.
    """
    if arguments.consistency is not None:
        return await read(arguments.consistency)
    try:
        return await read("linearizable")
    except Unavailable as error:
        if error.code not in ("log-unavailable", "no-leader", "read-timeout"):
            raise
        raise Unavailable(f"{error}; to accept an older state, pass `--consistency eventual`") from error
    except Refused as error:
        if error.code != "consistency-unavailable":
            raise
    return await read(None)


async def _require_revision(store: Store, arguments: Namespace, revision: int | str | None) -> None:
    """Fail at once if the store has not reached a revision. The read itself would wait for it until the timeout."""

    async def check(level: Consistency | None) -> None:
        # Only a linearizable read shows the store's revision. Other reads show a replica's, which may be behind.
        if isinstance(revision, int) and level == "linearizable":
            now = await store.list(UNUSED_PREFIX, limit=1, consistency=level)
            if now.revision < revision:
                message = f"the store has not reached revision {revision}; it is at revision {now.revision}"
                raise CommandFailed(message, ExitStatus.UNAVAILABLE)

    await _read_with_consistency(arguments, check)


async def _get(store: Store, arguments: Namespace) -> None:
    key = arguments.key
    await _require_revision(store, arguments, arguments.revision)
    item = await _read_with_consistency(
        arguments, lambda level: store.get(key, consistency=level, revision=arguments.revision)
    )
    if item is None:
        when = "does not exist" if arguments.revision is None else f"did not exist at revision {arguments.revision}"
        raise CommandFailed(f"the key '{results.format_key(key)}' {when}", ExitStatus.NOT_FOUND)
    if arguments.output == "json":
        streams.write_json(results.build_item(item))
    elif streams.is_terminal():
        streams.write_lines(results.format_for_terminal(item.value))
    else:
        streams.write(item.value)


async def _put(store: Store, arguments: Namespace) -> None:
    written = await store.put(
        arguments.key,
        arguments.value,
        if_version=arguments.if_version,
        lease=arguments.lease,
        ttl_seconds=arguments.ttl_seconds,
    )
    document = {"version": written.revision, **({"lease": written.lease} if written.lease else {})}
    _show(arguments, [results.format_version(written.revision, written.lease)], document)


async def _delete(store: Store, arguments: Namespace) -> None:
    count = None
    if arguments.in_parts:
        streams.note("deleting in parts, which is not atomic; it is safe to interrupt the command and to repeat it")
        with show_progress() as draw:
            deleted = await store.delete_in_parts(arguments.key, on_progress=draw)
        count, revision = deleted.count, deleted.revision
    elif arguments.prefix:
        count, revision = await _delete_atomically(store, arguments.key)
    else:
        revision = (await store.delete(arguments.key, if_version=arguments.if_version)).revision
    document = {"revision": revision, **({} if count is None else {"deleted": count})}
    _show(arguments, [f"{results.format_deleted(count)}, revision {revision}"], document)


async def _delete_atomically(store: Store, prefix: bytes) -> tuple[int | None, int]:
    """Return the number of deleted keys, if it is known, and the revision."""
    try:
        done = await store.transaction(then=[Delete(prefix, prefix=True)])
    except Refused as error:
        if error.code != "transaction-too-large":
            raise
        message = "the prefix has too many keys for one revision, so nothing was deleted; add --in-parts"
        raise CommandFailed(f"{error.code}: {message}") from error
    try:
        return done.results[0].deleted, done.revision
    except ResultsLost:
        return None, done.revision


async def _list(store: Store, arguments: Namespace) -> None:
    bounds = {"start": arguments.start, "end": arguments.end, "limit": arguments.limit, "revision": arguments.revision}
    await _require_revision(store, arguments, arguments.revision)
    snapshot = await _read_with_consistency(
        arguments, lambda level: store.list(arguments.prefix, consistency=level, **bounds)
    )
    if arguments.output == "json":
        items = [results.build_item(item, with_value=not arguments.keys_only) for item in snapshot]
        streams.write_json({"revision": snapshot.revision, "items": items})
    elif arguments.keys_only:
        streams.write_lines(results.format_key(item.key) for item in snapshot)
    elif snapshot.items:
        streams.write_lines(results.format_items(snapshot.items))
    else:
        streams.note("no keys found")


async def _run_transaction(store: Store, arguments: Namespace) -> None:
    request = arguments.transaction
    done = await store.transaction(if_=request.if_, then=request.then, else_=request.else_)
    operations = request.then if done.succeeded else request.else_
    lines = [f"{'then' if done.succeeded else 'else'} ran, revision {done.revision}"]
    document: dict[str, object] = {"succeeded": done.succeeded, "revision": done.revision, "results": None}
    try:
        lines += results.format_operations(operations, done.results)
        document["results"] = list(map(results.build_operation_result, operations, done.results))
    except ResultsLost as error:
        streams.note(str(error))
    _show(arguments, lines, document)
    if not done.succeeded:
        raise CommandFailed("a condition does not hold", ExitStatus.CONDITION_FAILED)


@contextlib.asynccontextmanager
async def _start_watch(
    store: Store, arguments: Namespace, *, after: int | str | None, previous: bool = False, progress: bool = False
) -> AsyncIterator[Watch]:
    prefix, key = (arguments.key or "", None) if arguments.prefix else ("", arguments.key)
    await _require_revision(store, arguments, after)
    async with contextlib.AsyncExitStack() as stack:

        async def start(level: Consistency | None) -> Watch:
            watch = store.watch(prefix, key=key, after=after, previous=previous, progress=progress, consistency=level)
            return await stack.enter_async_context(watch)

        watch = await _read_with_consistency(arguments, start)
        if not watch.complete:
            streams.note("the topic's compaction lag is short, so a revision may stand for several changes")
        yield watch


async def _watch(store: Store, arguments: Namespace) -> None:
    async with _start_watch(store, arguments, after=arguments.after, previous=arguments.previous) as watch:
        streams.note(f"watching after revision {watch.revision}")
        count = 0
        async for change in watch:
            document = results.build_change(change, with_previous=arguments.previous)
            _show(arguments, results.format_change(change), document)
            count += 1
            if count == arguments.count:
                return


async def _show_history(store: Store, arguments: Namespace) -> None:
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


async def _grant_lease(store: Store, arguments: Namespace) -> None:
    lease = await store.leases.grant(arguments.ttl_seconds)
    _show(arguments, [escape_text(lease.id)], {"id": lease.id, "ttl": lease.ttl_seconds})


async def _keep_lease_alive(store: Store, arguments: Namespace) -> None:
    async for lease in store.leases.renewals(arguments.lease):
        _show(arguments, [f"renewed for {lease.ttl_seconds}s"], {"id": lease.id, "ttl": lease.ttl_seconds})
        if arguments.once:
            return


async def _show_lease(store: Store, arguments: Namespace) -> None:
    lease = await store.leases.get(arguments.lease)
    _show(arguments, results.format_lease(lease), results.build_lease(lease))


async def _revoke_lease(store: Store, arguments: Namespace) -> None:
    await store.leases.revoke(arguments.lease)
    _show(arguments, ["revoked"], {"id": arguments.lease})


async def _list_leases(store: Store, arguments: Namespace) -> None:
    leases = await store.leases.list()
    if arguments.output == "json":
        streams.write_json({"leases": [{"id": lease.id, "ttl": lease.ttl_seconds} for lease in leases]})
    elif leases:
        streams.write_lines(format_table([("ID", "TTL"), *((lease.id, f"{lease.ttl_seconds}s") for lease in leases)]))
    else:
        streams.note("no leases found")


COMMANDS: Final[Mapping[str, Callable[[Store, Namespace], Awaitable[None]]]] = {
    "get": _get,
    "put": _put,
    "del": _delete,
    "ls": _list,
    "txn": _run_transaction,
    "watch": _watch,
    "history": _show_history,
    "lock": run_with_lock,
    "diff": show_diff,
    "undo": undo,
    "backup": save_backup,
    "restore": restore_backup,
    "lease grant": _grant_lease,
    "lease keepalive": _keep_lease_alive,
    "lease show": _show_lease,
    "lease revoke": _revoke_lease,
    "lease ls": _list_leases,
}
