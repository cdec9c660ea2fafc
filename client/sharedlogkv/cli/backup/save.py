"""The command `backup`: streams one revision of a store to its location."""

import contextlib
import re
import secrets
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Final, NamedTuple

from sharedlogkv.cli.backup.adoption import find_adopted_revision
from sharedlogkv.cli.backup.age_keys import NO_KEYS, AgeKeys, read_age_keys
from sharedlogkv.cli.backup.catalog import build_name, find_store_id
from sharedlogkv.cli.backup.clean_up import clean_up
from sharedlogkv.cli.backup.file_format import HEAD_BYTES, NotABackup, open_writer, parse_head
from sharedlogkv.cli.backup.folder import Folder, read_folder_if_allowed
from sharedlogkv.cli.backup.header import NO_STORE, AccountSummary, EventualSource, Header, Origin
from sharedlogkv.cli.backup.locations import Location, parse_location
from sharedlogkv.cli.backup.memory_state import MemoryState
from sharedlogkv.cli.backup.replicas import Connect, ask_summary, list_connections, open_best_replica, read_summary
from sharedlogkv.cli.backup.summary import Summary, check_result_file
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.migration.target import MARKER_KEY
from sharedlogkv.cli.options.backups import BackupArguments
from sharedlogkv.cli.origins import Page
from sharedlogkv.cli.past.log_state import open_log_state
from sharedlogkv.cli.past.states import ListedState, Present, read_pages, recall_refused
from sharedlogkv.cli.points import Point, format_moment
from sharedlogkv.cli.scope import ALL_KEYS
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import show_phase
from sharedlogkv.cli.terminal.text import format_count, shorten
from sharedlogkv.client import HistoryGone, Store, StoreError, Unavailable
from sharedlogkv.client.messages import Request, percent_encode
from sharedlogkv.client.model import PAGE_ITEMS, Json
from sharedlogkv.client.transport import Transport

_NAME_CHARACTERS: Final = 300  # so that the first line stays within its limit
_KEYS_PATH: Final = "/v1/backup/keys"
_OUTAGE_CODES: Final = ("log-unavailable", "no-leader", "read-timeout")
_READ_ADVICE: Final = re.compile(r"; [^;]*consistency=eventual[^;]*")


class _Content(NamedTuple):
    """The revision of a backup, the number of its keys, and the pages of its keys and leases."""

    revision: int
    keys: int
    items: AsyncIterator[Page]
    leases: AsyncIterator[list[Json]]


async def save_backup(store: Store, arguments: BackupArguments) -> None:
    """Run `slkv backup`."""
    if arguments.consistency == "eventual":
        await save_best_replica(list_connections(store.transport), arguments)
        return
    keys, target = read_age_keys(arguments), _parse_target(arguments)
    # The folder comes first. So a backup in it that is above the present revision proves a loss.
    folder = read_folder_if_allowed(target) if target.is_folder else None
    transport = store.transport
    present = await _ask_present(transport, with_accounts=arguments.at is None)
    present.require_reached(arguments.at)
    await _note_unfinished_copy(transport)
    accounts = present.document.get("accounts", {})
    header = _build_header(present, keys, now=datetime.now(UTC), is_past=arguments.at is not None)
    if folder is not None and header.store != NO_STORE:
        header = await _place_in_folder(transport, folder, header, is_latest=present.consistency is not None)
    async with _open_content(transport, present, arguments.at) as content:
        header = replace(header, revision=content.revision, expected_keys=content.keys)
        summary = await _write(target, header, content, accounts, keys, replaces=arguments.replace)
    if target.is_folder:
        summary = clean_up(folder, summary, arguments, problem=present.document.get("problem", ""))
    summary.show("saved", arguments, is_output_taken=target.is_standard_output)


async def save_best_replica(connections: Sequence[Connect], arguments: BackupArguments) -> None:
    """Run `slkv backup --consistency eventual` with the replicas that these connections reach."""
    keys, target = read_age_keys(arguments), _parse_target(arguments)
    folder = read_folder_if_allowed(target) if target.is_folder else None
    async with open_best_replica(connections, timeout_seconds=arguments.timeout_seconds) as transport:
        summary = await save_replica(transport, target, folder=folder, replaces=arguments.replace, keys=keys)
    if target.is_folder:
        summary = clean_up(folder, summary, arguments, problem="")
    summary.show("saved", arguments, is_output_taken=target.is_standard_output)


async def save_replica(
    transport: Transport,
    target: Location,
    *,
    folder: Folder | None = None,
    replaces: bool = False,
    keys: AgeKeys = NO_KEYS,
) -> Summary:
    """Save the memory of the replica to which `transport` is pinned. Nothing comes from the log."""
    document, state = await read_summary(transport, accounts="all")
    await _note_unfinished_copy(transport)
    name = shorten(document.get("replica", ""), _NAME_CHARACTERS)
    header = _build_header(Present(document, "eventual"), keys, now=datetime.now(UTC), is_past=False)
    header = replace(header, eventual=EventualSource(name, state.is_complete, document.get("problem", "")))
    if folder is not None and header.store != NO_STORE:
        header = replace(header, store=find_store_id(folder.backups, header.store, None))
    memory = MemoryState(transport, document)
    content = _Content(memory.revision, header.expected_keys, memory.read_keys(), memory.read_leases())
    return await _write(target, header, content, document.get("accounts", {}), keys, replaces=replaces)


@contextlib.asynccontextmanager
async def _open_content(transport: Transport, present: Present, point: Point | None) -> AsyncIterator[_Content]:
    """Yield the content at `point`; None is the present. The log is asked first, because only it has past leases."""
    if point is None:
        yield _list_content(transport, present, present.revision, present.document["keys"])
        return
    async with contextlib.AsyncExitStack() as stack:
        try:
            opening = open_log_state(transport, ALL_KEYS, point, consistency=present.consistency)
            past = await stack.enter_async_context(opening)
            pages = (Page({"items": items}) async for items in past.read_items())
            content = _Content(past.revision, past.count_keys(), pages, past.read_leases())
        except HistoryGone as refusal:
            content = await _recall_content(transport, present, point, refusal)
        yield content


async def _recall_content(transport: Transport, present: Present, point: Point, refusal: HistoryGone) -> _Content:
    """Return the content at a point that the log has refused, from the replica's history; or raise `refusal`."""
    revision = point if isinstance(point, int) else await recall_refused(transport, ALL_KEYS, point, refusal)
    keys = leased = 0
    try:
        async for page in read_pages(transport, _KEYS_PATH, {"revision": revision, "consistency": "eventual"}):
            keys += len(page.document["items"])
            leased += sum("lease" in item for item in page.document["items"])
    except HistoryGone:
        raise refusal from None
    if leased:
        streams.note(
            "the log no longer has this point, so the backup has the present leases; "
            "a key whose lease has ended since then expires soon after a restore"
        )
    return _list_content(transport, present, revision, keys)


def _list_content(transport: Transport, present: Present, revision: int, keys: int) -> _Content:
    pages = read_pages(transport, "/v1/backup/leases", {"consistency": present.consistency})
    leases = (page.document["leases"] async for page in pages)
    return _Content(revision, keys, ListedState(transport, _KEYS_PATH, ALL_KEYS, revision).read_pages(), leases)


async def _note_unfinished_copy(transport: Transport) -> None:
    with contextlib.suppress(StoreError):  # usually the key is missing
        await transport.call(Request("GET", f"/v1/kv/{percent_encode(MARKER_KEY)}", {"consistency": "eventual"}))
        streams.note("warning: `import-etcd` has not finished in this store, so the backup lacks keys of that etcd")


def _parse_target(arguments: BackupArguments) -> Location:
    check_result_file(arguments)
    has_retention = arguments.keep_count is not None or arguments.keep_for is not None
    target = parse_location(arguments.location, timeout_seconds=arguments.timeout_seconds, expects_folder=has_retention)
    if has_retention and not target.is_folder:
        raise CommandFailed("--keep and --keep-for need a folder; end the target with /", ExitStatus.USAGE)
    if target.is_folder and arguments.at is not None:
        raise CommandFailed("--at needs a file: in a folder, it would count as an old backup", ExitStatus.USAGE)
    return target


async def _ask_present(transport: Transport, *, with_accounts: bool) -> Present:
    accounts = "all" if with_accounts else "count"
    try:
        return await Present.read(lambda level: ask_summary(transport, consistency=level, accounts=accounts))
    except Unavailable as error:
        if error.code not in _OUTAGE_CODES:
            raise
        cause = _READ_ADVICE.sub("", str(error))
        option = "add --consistency eventual" if with_accounts else "replace --at by --consistency eventual"
        raise Unavailable(f"{cause}; to save a replica's memory without Kafka, {option}", error.problem) from error


def _summarize_accounts(document: Json | None, *, is_past: bool) -> AccountSummary | None:
    if document is None:
        return None
    reason = "--at finds only keys and leases" if is_past else "only an admin may save them"
    return AccountSummary.parse(document)._replace(missing_because="" if "users" in document else reason)


def _build_header(present: Present, keys: AgeKeys, *, now: datetime, is_past: bool) -> Header:
    """Return the first line. Raises `CommandFailed` if an encrypted store would get a plain backup unasked."""
    if present.document.get("encrypted") and not (keys.recipients or keys.allows_plain):
        advice = "add --recipient with a public key from `age-keygen`, or --plaintext"
        raise CommandFailed(f"the store is encrypted, and this backup would be plain; {advice}", ExitStatus.USAGE)
    header = Header(present.revision, format_moment(now), present.document["keys"], is_encrypted=bool(keys.recipients))
    store = present.document.get("store")
    if store is None:  # the replica is of version 0.2
        return header
    return replace(
        header,
        id=secrets.token_hex(8),
        store=store["id"],
        store_name=shorten(store["name"], _NAME_CHARACTERS),
        store_time=format_moment(datetime.fromisoformat(present.document["time"]), timespec="milliseconds"),
        restored_from=Origin.parse(store.get("restoredFrom")),
        taken_over_from=store.get("takenOverFrom", ""),
        accounts=_summarize_accounts(present.document.get("accounts"), is_past=is_past),
    )


async def _place_in_folder(transport: Transport, folder: Folder, header: Header, *, is_latest: bool) -> Header:
    """Return the header with the members that depend on the folder's other backups."""
    store_id = find_store_id(folder.backups, header.store, header.revision if is_latest else None)
    sequence = 1 + max((each.header.sequence for each in folder.backups if each.header.store == store_id), default=0)
    adopted = await find_adopted_revision(transport, folder, store_id=store_id, revision=header.revision)
    return replace(header, store=store_id, sequence=sequence, adopted_revision=adopted)


async def _write(
    target: Location, header: Header, content: _Content, accounts: Json, keys: AgeKeys, *, replaces: bool
) -> Summary:
    location = target.text + build_name(header) if target.is_folder else target.text
    replaced = None if target.is_folder else _find_replaced(target)
    if replaced is not None and not replaces and (doubt := _doubt_replacement(replaced, header)):
        raise CommandFailed(f"{location} {doubt}; name another file, or add --replace", ExitStatus.CONDITION_FAILED)
    if location.endswith(".age") and not header.is_encrypted:
        streams.note(f"warning: in spite of its name, {location} will not be encrypted; that needs --recipient")
    with (
        target.storage.create(location) as write,
        open_writer(write, header, keys.recipients) as writer,
        show_phase("saving", header.expected_keys) as advance,
    ):
        for kind in ("roles", "users"):
            for first in range(0, len(accounts.get(kind, ())), PAGE_ITEMS):
                writer.add_page(kind, accounts[kind][first : first + PAGE_ITEMS])
        async for leases in content.leases:
            writer.add_page("leases", leases)
        async for page in content.items:
            writer.copy_items(page)
            advance(len(page.document["items"]))
        writer.finish()
    if replaced is not None:
        streams.note(f"replaced the backup of {replaced.time}, which had {format_count(replaced.expected_keys, 'key')}")
    return Summary(location, header, writer.totals, writer.size_bytes)


def _find_replaced(target: Location) -> Header | None:
    """Return the first line of the backup at `target`, if there is one. Raises `CommandFailed` for another file."""
    try:
        head = target.storage.read_head(target.text, HEAD_BYTES) if target.storage.has_file(target.text) else None
    except CommandFailed as error:
        if error.status is ExitStatus.ACCESS_DENIED and not target.is_local:
            streams.note(f"the credentials may not read {target.text}, so any object there is replaced unchecked")
            return None
        raise
    try:
        return parse_head(head, target.text) if head else None
    except NotABackup:
        problem = f"{target.text} exists, and is not a backup; name another file, or delete it first"
        raise CommandFailed(problem, ExitStatus.CONDITION_FAILED) from None


def _doubt_replacement(old: Header, new: Header) -> str:
    """Return why a new backup should not replace an old one; empty if there is no reason."""
    if new.eventual is not None:
        return "is a backup, and one with --consistency eventual displaces no other"
    if old.eventual is not None and old.eventual.problem:
        return f"was taken during {old.eventual.problem}, and may be the last copy of keys"
    if old.expected_keys > 10 * new.expected_keys:
        return f"has {format_count(old.expected_keys, 'key')}, and the new backup would have {new.expected_keys:,}"
    if old.store not in (NO_STORE, new.store):
        return f"is a backup of {old.describe_store()}, and this is {new.describe_store()}"
    if old.is_encrypted and not new.is_encrypted:
        return "is encrypted, and without --recipient the new backup would be plain"
    if old.has_accounts and new.accounts is not None and not new.has_accounts:
        return f"has users and roles, and the new backup would lack them: {new.accounts.missing_because}"
    return ""
