"""The command `restore`, and `--verify`. A backup is read twice: the store is changed only after it has passed."""

import hashlib
import math
import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import IO, NamedTuple

from sharedlogkv.cli import plain_data
from sharedlogkv.cli.backup.age_keys import NO_KEYS, AgeKeys, read_age_keys
from sharedlogkv.cli.backup.catalog import SeveralStores
from sharedlogkv.cli.backup.file_format import BackupReader, NotABackup
from sharedlogkv.cli.backup.folder import Folder, read_folder
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.backup.locations import Location, parse_backup_source
from sharedlogkv.cli.backup.storage import STANDARD_STREAM
from sharedlogkv.cli.backup.summary import Summary, check_result_file, show_result
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.backups import LocationArguments, RestoreArguments
from sharedlogkv.cli.points import format_moment
from sharedlogkv.cli.results import format_key
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import show_phase
from sharedlogkv.cli.terminal.text import format_count, format_names
from sharedlogkv.client import Store
from sharedlogkv.client.model import PAGE_ITEMS, Json, parse_member
from sharedlogkv.client.restores import PART_BYTES, ClosedByLogin, Restore, Target


class _Verified(NamedTuple):
    """A backup that has passed. `has_root` is True if it has the user `root` with the role `root`."""

    summary: Summary
    checksum: str
    has_root: bool

    def leave_out_accounts(self) -> "_Verified":
        """Return the backup as `--no-users` restores it. The checksum differs, so no other restore repeats this one."""
        summary = replace(self.summary, header=replace(self.summary.header, accounts=None))
        return _Verified(summary, hashlib.sha256(self.checksum.encode()).hexdigest(), has_root=False)

    def describe(self, *, names_origin: bool) -> Json:
        """Return the members for `Restore.begin`."""
        header = self.summary.header
        members: dict[str, object] = {"backupRevision": header.revision, "checksum": self.checksum, "cancel": False}
        if names_origin:
            members |= {"backupStore": header.store, "backupId": header.id}
        enables_auth = header.accounts is not None and header.accounts.is_auth_enabled
        if header.has_accounts or enables_auth:
            members["accounts"] = {"authEnabled": enables_auth, "hasRoot": self.has_root}
        return members


def verify_backup(arguments: LocationArguments) -> None:
    """Run `slkv backup --verify` and `slkv restore --verify`."""
    keys, source = read_age_keys(arguments, location=arguments.location), _parse_source(arguments)
    location, warnings = _choose(read_folder(source), arguments) if source.is_folder else (source.text, [])
    _show(verify_file(Location(source.storage, location), keys=keys), "verified", arguments, warnings)


def _choose(folder: Folder, arguments: LocationArguments, target_name: str = "") -> tuple[str, list[str]]:
    """Return the location of the wanted backup, and a warning if its store is a guess."""
    try:
        return folder.choose(store=arguments.of_store, target_name=target_name, before=arguments.before), []
    except SeveralStores as error:
        if error.likely_store is None or arguments.of_store is not None or arguments.before is not None:
            raise
        return folder.choose(store=error.likely_store, before=None), [f"took the latest backup, but {error}"]


def _show(summary: Summary, verb: str, arguments: LocationArguments, warnings: list[str]) -> None:
    replace(summary, warnings=[*warnings, *summary.warnings]).show(verb, arguments)


def verify_file(backup: Location, *, keys: AgeKeys = NO_KEYS) -> Summary:
    """Read one backup to its end. Raises `CommandFailed` if it is missing or damaged."""
    with backup.storage.open(backup.text) as file:
        return _verify(file, backup.text, keys).summary


async def restore_backup(store: Store, arguments: RestoreArguments) -> None:
    """Run `slkv restore`."""
    keys = read_age_keys(arguments, location=arguments.location)
    source = None if arguments.cancel else _parse_source(arguments)
    target = await Target.ask(store)
    if source is None:
        await Restore(store).cancel()
        streams.note(f"deleted {_describe_content(target)}; the store is empty, and serves its clients")
        return
    location, warnings = source.text, list[str]()
    if source.is_folder:
        folder = read_folder(source)
        if folder.is_empty and arguments.allow_empty:
            await _start_empty(store, target, location, arguments)
            return
        location, warnings = _choose(folder, arguments, target.name)
    elif arguments.allow_empty:
        streams.warn_unused("--allow-empty", f"{location} is no folder")
    backup = Location(source.storage, location)
    advice = "repeat the command, or use --cancel"
    summary = await restore_file(store, target, backup, with_users=not arguments.no_users, advice=advice, keys=keys)
    _show(summary, "restored", arguments, warnings)


async def restore_file(
    store: Store,
    target: Target,
    backup: Location,
    *,
    with_users: bool = True,
    advice: str,
    keys: AgeKeys = NO_KEYS,
) -> Summary:
    """Verify one backup, and load it. `advice` says how to go on after an interruption."""
    location = backup.text
    with backup.storage.open(location) as file:
        verified = _verify(file, location, keys, item_limit_bytes=target.item_limit_bytes)
        if not with_users and verified.summary.header.accounts is not None:
            verified = verified.leave_out_accounts()
        summary, run = verified.summary, Restore(store)
        encrypted_source = summary.header.name_encrypted_source("the backup")
        if decrypts := bool(encrypted_source) and not target.is_encrypted:
            plain_data.warn_of_copy(encrypted_source, "this store")
        await run.begin(verified.describe(names_origin=target.records_origin))
        if target.leases or (target.keys and target.restore_state == "Running"):
            streams.note(f"the restore replaces {_describe_content(target)}")
        try:
            with (
                show_phase("restoring", summary.totals["items"]) as advance,
                BackupReader(file, location).decrypt(keys.identities) as reader,
            ):
                await run.load(
                    (each for each in _resize_pages(reader) if each[0] in summary.header.page_kinds), advance
                )
            await run.finish(summary.totals["items"], is_decrypted=decrypts)
        except ClosedByLogin:
            raise
        except BaseException:
            streams.note(f"the store serves nobody until a restore has finished; {advice}")
            raise
    return replace(summary, warnings=_list_warnings(run, summary.header))


def _parse_source(arguments: LocationArguments) -> Location:
    check_result_file(arguments)
    chooses = arguments.of_store is not None or arguments.before is not None
    return parse_backup_source(
        arguments.location,
        timeout_seconds=arguments.timeout_seconds,
        chooses=chooses,
        expects_folder=arguments.allow_empty,
    )


async def _start_empty(store: Store, target: Target, folder: str, arguments: LocationArguments) -> None:
    """Open a store that awaits a backup, because the folder has none."""
    if target.keys or target.restore_state == "Running":
        found = f"has {_describe_content(target)}" if target.keys else "has begun to restore one"
        raise CommandFailed(f"the folder {folder} has no backup, but the store {found}", ExitStatus.CONDITION_FAILED)
    if target.restore_state == "Awaited":
        await Restore(store).cancel()
    document = {"location": folder, "revision": 0, "time": format_moment(datetime.now(UTC))}
    document |= {"keys": 0, "leases": 0, "sizeBytes": 0, "empty": True}
    show_result(document, f"the folder {folder} has no backup, so the store starts empty", arguments)


def _verify(file: IO[bytes], location: str, keys: AgeKeys, *, item_limit_bytes: float = math.inf) -> _Verified:
    """Read a whole backup."""
    has_root = False
    reader = BackupReader(file, "the input" if location == STANDARD_STREAM else location)
    with reader.decrypt(keys.identities), show_phase("verifying", reader.header.expected_keys) as advance:
        line_start = reader.read_bytes
        for kind, page in reader.read_pages(with_origins=False):
            if kind == "items" and reader.read_bytes - line_start > item_limit_bytes:
                _check_sizes(page, item_limit_bytes)
            has_root = has_root or (kind == "users" and any(map(_is_root, page)))
            advance(len(page) if kind == "items" else 0)
            line_start = reader.read_bytes
    summary = Summary(location, reader.header, reader.totals, file.seek(0, os.SEEK_END))
    return _Verified(summary, reader.checksum, has_root)


def _is_root(user: Json) -> bool:
    return user.get("name") == "root" and isinstance(roles := user.get("roles"), list) and "root" in roles


def _check_sizes(items: Sequence[Json], limit_bytes: float) -> None:
    for item in items:
        try:
            key, value = parse_member(item, "key"), parse_member(item, "value")
        except (AttributeError, KeyError, TypeError, ValueError):
            raise NotABackup("the backup is damaged: an item has an unknown form; use another backup") from None
        if len(key) + len(value) > limit_bytes:
            raise CommandFailed(
                f"the key '{format_key(key)}' has {len(key) + len(value):,} bytes with its value, and the store "
                f"accepts {limit_bytes:,}; nothing was changed; raise the store's --value-limit-bytes, or its "
                "topic's max.message.bytes"
            )


def _resize_pages(reader: BackupReader) -> Iterator[tuple[str, list[Json]]]:
    """Yield the pages of a backup, joined or divided so that each one fills a request. Each costs one commit."""
    joined_kind, joined = "", list[Json]()
    first_byte = end_byte = reader.read_bytes
    for kind, page in reader.read_pages():
        if joined and (kind != joined_kind or len(joined) + len(page) > PAGE_ITEMS):
            yield joined_kind, joined
            joined, first_byte = [], end_byte
        joined_kind, end_byte = kind, reader.read_bytes
        joined += page
        if len(joined) >= PAGE_ITEMS or end_byte - first_byte > PART_BYTES // 2:
            parts = min(len(joined), math.ceil((end_byte - first_byte) / PART_BYTES))
            for part in range(parts):
                yield kind, joined[len(joined) * part // parts : len(joined) * (part + 1) // parts]
            joined, first_byte = [], end_byte
    if joined:
        yield joined_kind, joined


def _list_warnings(run: Restore, header: Header) -> list[str]:
    """Return what the user should know about the restored store."""
    kept = [format_names(kind.removesuffix("s"), names) for kind, names in run.kept.items() if names]
    warnings = [f"the store keeps its own version of {' and '.join(kept)}"] if kept else []
    warnings += [
        f"{format_names('user', users)} did not get the role '{role}', which allows more here than in the backup; "
        "grant a role with `etcdctl user grant-role`"
        for role, users in run.withheld.items()
    ]
    if header.has_accounts and not run.manages_users:
        remedy = "spec.etcd.userManagement or --etcd-user-management"
        warnings.append(f"the restored users can't log in until the store has {remedy}")
    if run.has_lost_origins:
        warnings.append("a replica is of an earlier release, so keys have lost their times and users")
    return warnings


def _describe_content(target: Target) -> str:
    return f"{format_count(target.keys, 'key')} and {format_count(target.leases, 'lease')}"
