"""The commands that read and write keys. Each takes an open client and its arguments, and prints its result."""

import os
from datetime import UTC, datetime
from functools import partial

from sharedlogkv.cli import results
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.keys import DeleteArguments, ListArguments, PutArguments, TransactionArguments
from sharedlogkv.cli.points import describe_point
from sharedlogkv.cli.reads import advise_in_outage, warn_of_spread
from sharedlogkv.cli.results import show
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import show_progress
from sharedlogkv.cli.transaction_input import parse_transaction
from sharedlogkv.client import Delete, Forbidden, HistoryGone, Item, Refused, ResultsLost, Snapshot, Store
from sharedlogkv.client.consistency import read_latest, require_revision
from sharedlogkv.client.model import parse_item


async def get(store: Store, arguments: ListArguments) -> None:
    """Run `slkv get`."""
    scope, when = arguments.scope, "does not exist"
    if arguments.at is None and arguments.output != "json":
        with advise_in_outage(arguments.consistency):
            item = await read_latest(lambda level: store.get(scope.name, consistency=level), arguments.consistency)
    else:  # a list also has the time and the user
        snapshot = await _read_snapshot(store, arguments)
        if snapshot.access_filter is not None:
            raise Forbidden(f"forbidden: the user may not read {scope.describe()}")
        item = next(iter(snapshot), None)
        when = when if arguments.at is None else f"did not exist {_describe_at(arguments, snapshot)}"
    if item is None:
        raise CommandFailed(f"{scope.describe()} {when}{scope.suggest()}", ExitStatus.NOT_FOUND)
    if arguments.output == "json":
        streams.write_json(results.build_item(item))
    elif streams.is_terminal():
        streams.write_lines(results.format_for_terminal(item.value))
    else:
        streams.write(item.value)


async def put(store: Store, arguments: PutArguments) -> None:
    """Run `slkv put`."""
    written = await store.put(
        arguments.key,
        _read_value(arguments.value),
        if_version=arguments.if_version,
        lease=arguments.lease,
        ttl_seconds=arguments.ttl_seconds,
    )
    document = {"version": written.revision, **({"lease": written.lease} if written.lease else {})}
    show(arguments, [results.format_version(written.revision, written.lease)], document)


def _read_value(given: bytes | None) -> bytes:
    if given is None:
        return streams.read_input(None, what="the value")
    if given == b"-" and streams.has_redirected_input():
        streams.note("the value is the character '-'; to store standard input, leave out VALUE")
    elif given.startswith(b"@") and os.path.isfile(given[1:]):  # noqa: PTH113 -- `Path` can raise
        streams.note(f"the value is the text '{os.fsdecode(given)}'; to store the file, use `put KEY < FILE`")
    return given


async def delete(store: Store, arguments: DeleteArguments) -> None:
    """Run `slkv del`."""
    scope, count = arguments.scope, None
    await warn_of_spread(store, scope, timeout_seconds=arguments.timeout_seconds / 4)
    if arguments.in_parts:
        streams.note("deleting in parts, which is not atomic; it is safe to interrupt the command and to repeat it")
        with show_progress() as draw:
            deleted = await store.delete_in_parts(scope.name, on_progress=draw)
        count, revision = deleted.count, deleted.revision
    elif scope.is_prefix:
        count, revision = await _delete_atomically(store, scope.name)
    else:
        revision = (await store.delete(scope.name, if_version=arguments.if_version)).revision
        if scope.name.endswith((b"/", b"*")):
            streams.note(f"this deletes only {scope.describe()}{scope.suggest()}")
    if count == 0:
        streams.note(scope.describe_no_match())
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


async def list_keys(store: Store, arguments: ListArguments) -> None:
    """Run `slkv ls`."""
    snapshot = await _read_snapshot(store, arguments)
    if arguments.output == "json":
        items = [results.build_item(item, with_value=not arguments.keys_only) for item in snapshot]
        streams.write_json({"revision": snapshot.revision, "items": items})
    elif arguments.keys_only:
        streams.write_lines(results.format_key(item.key) for item in snapshot)
    elif snapshot.items:
        streams.write_lines(results.format_items(snapshot.items))
    if not snapshot.items:
        bounds = "between --start and --end" if arguments.start or arguments.end else ""
        streams.note(arguments.scope.describe_no_match(f"{bounds} {_describe_at(arguments, snapshot)}".strip()))


async def _read_snapshot(store: Store, arguments: ListArguments) -> Snapshot:
    """Return the keys that `get` or `ls` shows. A moment or a forgotten revision needs the log."""
    scope, at, chosen = arguments.scope, arguments.at, arguments.consistency
    if at is None or not (isinstance(at, datetime) or arguments.accept_doubt):
        read = partial(store.list, scope.name, start=arguments.start, end=scope.end or arguments.end, revision=at)
        try:
            with advise_in_outage(chosen):
                await require_revision(store, chosen, at)
                return await read_latest(lambda level: read(limit=arguments.limit, consistency=level), chosen)
        except HistoryGone:
            if at is None:
                raise
    from sharedlogkv.cli.past.reading import open_past  # noqa: PLC0415 -- it would slow each start

    opening = open_past(store, scope, chosen, accepts_doubt=True, accepts_loss=arguments.accept_doubt)
    with advise_in_outage(chosen), opening as past:
        state, items = await past.read_state(at), list[Item]()
        async for key, document in state:
            if len(items) == arguments.limit or (arguments.end is not None and key >= arguments.end):
                break
            if key >= (arguments.start or b""):
                items.append(parse_item(document))
    return Snapshot(state.revision, tuple(items))


def _describe_at(arguments: ListArguments, snapshot: Snapshot) -> str:
    at = arguments.at
    return "" if at is None else f"at {describe_point(at, snapshot.revision, now=datetime.now(UTC))}"


async def run_transaction(store: Store, arguments: TransactionArguments) -> None:
    """Run `slkv txn`."""
    request = parse_transaction(streams.read_input(arguments.file, what="the transaction"))
    done = await store.transaction(if_=request.if_, then=request.then, else_=request.else_)
    operations = request.then if done.succeeded else request.else_ or ()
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
