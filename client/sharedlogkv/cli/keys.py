"""The commands that read and write keys. Each takes an open client and its arguments, and prints its result."""

from argparse import Namespace

from sharedlogkv.cli import results
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.reads import read_with_consistency, require_revision
from sharedlogkv.cli.results import show
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import show_progress
from sharedlogkv.client import Delete, Refused, ResultsLost, Store


async def get(store: Store, arguments: Namespace) -> None:
    """Run `slkv get`."""
    key = arguments.scope.name
    await require_revision(store, arguments, arguments.revision)
    item = await read_with_consistency(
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


async def put(store: Store, arguments: Namespace) -> None:
    """Run `slkv put`."""
    written = await store.put(
        arguments.key,
        arguments.value,
        if_version=arguments.if_version,
        lease=arguments.lease,
        ttl_seconds=arguments.ttl_seconds,
    )
    document = {"version": written.revision, **({"lease": written.lease} if written.lease else {})}
    show(arguments, [results.format_version(written.revision, written.lease)], document)


async def delete(store: Store, arguments: Namespace) -> None:
    """Run `slkv del`."""
    scope, count = arguments.scope, None
    if arguments.in_parts:
        streams.note("deleting in parts, which is not atomic; it is safe to interrupt the command and to repeat it")
        with show_progress() as draw:
            deleted = await store.delete_in_parts(scope.name, on_progress=draw)
        count, revision = deleted.count, deleted.revision
    elif scope.is_prefix:
        count, revision = await _delete_atomically(store, scope.name)
    else:
        revision = (await store.delete(scope.name, if_version=arguments.if_version)).revision
    document = {"revision": revision, **({} if count is None else {"deleted": count})}
    show(arguments, [f"{results.format_deleted(count)}, revision {revision}"], document)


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


async def list_keys(store: Store, arguments: Namespace) -> None:
    """Run `slkv ls`."""
    bounds = {"start": arguments.start, "end": arguments.end, "limit": arguments.limit, "revision": arguments.revision}
    await require_revision(store, arguments, arguments.revision)
    snapshot = await read_with_consistency(
        arguments, lambda level: store.list(arguments.scope.name, consistency=level, **bounds)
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


async def run_transaction(store: Store, arguments: Namespace) -> None:
    """Run `slkv txn`."""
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
    show(arguments, lines, document)
    if not done.succeeded:
        raise CommandFailed("a condition does not hold", ExitStatus.CONDITION_FAILED)
