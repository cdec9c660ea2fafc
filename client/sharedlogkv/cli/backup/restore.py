"""The command `restore`, and `--verify`. A backup is read twice: the store is changed only after it has passed."""

import asyncio
import base64
import hashlib
import math
import os
import re
import secrets
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import IO, Final, NamedTuple

from sharedlogkv.cli.backup.age_keys import NO_KEYS, AgeKeys, read_age_keys
from sharedlogkv.cli.backup.file_format import BackupReader, NotABackup, encode_json
from sharedlogkv.cli.backup.folder import read_folder
from sharedlogkv.cli.backup.header import Header
from sharedlogkv.cli.backup.locations import Location, parse_backup_source
from sharedlogkv.cli.backup.storage import STANDARD_STREAM
from sharedlogkv.cli.backup.summary import Summary, check_result_file, show_result
from sharedlogkv.cli.backup.target import Target
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.backups import LocationArguments, RestoreArguments
from sharedlogkv.cli.origins import split_origins
from sharedlogkv.cli.points import format_moment
from sharedlogkv.cli.results import format_key
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import show_phase
from sharedlogkv.cli.terminal.text import format_names
from sharedlogkv.client import Refused, Store, Unauthenticated
from sharedlogkv.client.messages import Request
from sharedlogkv.client.model import PAGE_ITEMS, Json, parse_member
from sharedlogkv.client.transport import Transport

PART_BYTES: Final = 512 << 10
"""A larger page is sent in halves."""

_OVERLAP_FRACTION: Final = 1 / 20
"""A page that will take more than this fraction of the timeout is sent alone. It could make the next one time out."""

_ACCOUNT_KINDS: Final = ("roles", "users")
_UNKNOWN_ORIGIN: Final = re.compile("unknown field `(time|user)`")
"""The refusal of a replica of an earlier release."""


class _Verified(NamedTuple):
    """A backup that has passed. `has_root` is True if it has the user `root` with the role `root`."""

    summary: Summary
    checksum: str
    has_root: bool

    def leave_out_accounts(self) -> "_Verified":
        """Return the backup as `--no-users` restores it. The checksum differs, so no other restore repeats this one."""
        summary = replace(self.summary, header=replace(self.summary.header, accounts=None))
        return _Verified(summary, hashlib.sha256(self.checksum.encode()).hexdigest(), has_root=False)


def verify_backup(arguments: LocationArguments) -> None:
    """Run `slkv backup --verify` and `slkv restore --verify`."""
    keys, source = read_age_keys(arguments, location=arguments.location), _parse_source(arguments)
    location = (
        read_folder(source).choose(store=arguments.of_store, before=arguments.before)
        if source.is_folder
        else source.text
    )
    verify_file(Location(source.storage, location), keys=keys).show("verified", arguments)


def verify_file(backup: Location, *, keys: AgeKeys = NO_KEYS) -> Summary:
    """Read one backup to its end. Raises `CommandFailed` if it is missing or damaged."""
    with backup.storage.open(backup.text) as file:
        return _verify(file, backup.text, keys).summary


async def restore_backup(store: Store, arguments: RestoreArguments) -> None:
    """Run `slkv restore`."""
    keys = read_age_keys(arguments, location=arguments.location)
    source = None if arguments.cancel else _parse_source(arguments)
    target = await Target.ask(store.transport)
    if source is None:
        await _cancel(store.transport)
        streams.note(f"deleted {target.describe_content()}; the store is empty, and serves its clients")
        return
    location = source.text
    if source.is_folder:
        folder = read_folder(source)
        if folder.is_empty and arguments.allow_empty:
            await _start_empty(store.transport, target, location, arguments)
            return
        location = folder.choose(store=arguments.of_store, target_name=target.name, before=arguments.before)
    backup = Location(source.storage, location)
    advice = "repeat the command, or use --cancel"
    summary = await restore_file(
        store.transport, target, backup, with_users=not arguments.no_users, advice=advice, keys=keys
    )
    summary.show("restored", arguments)


async def restore_file(
    transport: Transport,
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
        summary, checksum, has_root = verified
        run = _Run(transport, summary.header)
        await run.begin(checksum, names_origin=target.records_origin, has_root=has_root)
        if target.leases or (target.keys and target.restore_state == "Running"):
            streams.note(f"the restore replaces {target.describe_content()}")
        try:
            with (
                show_phase("restoring", summary.totals["items"]) as advance,
                BackupReader(file, location).decrypt(keys.identities) as reader,
            ):
                await run.load(_resize_pages(reader), advance)
            await run.finish(summary.totals["items"])
        except _ClosedByLogin:
            raise
        except BaseException:
            streams.note(f"the store serves nobody until a restore has finished; {advice}")
            raise
    return replace(summary, warnings=run.list_warnings())


def _parse_source(arguments: LocationArguments) -> Location:
    check_result_file(arguments)
    chooses = arguments.of_store is not None or arguments.before is not None
    return parse_backup_source(
        arguments.location,
        timeout_seconds=arguments.timeout_seconds,
        chooses=chooses,
        expects_folder=arguments.allow_empty,
    )


async def _cancel(transport: Transport) -> None:
    """Restore an empty backup, which removes an unfinished restore."""
    run = _Run(transport, Header(0, "", 0))
    await run.begin("0", cancels=True)
    await run.finish(0)


async def _start_empty(transport: Transport, target: Target, folder: str, arguments: LocationArguments) -> None:
    """Open a store that awaits a backup, because the folder has none."""
    if target.keys or target.restore_state == "Running":
        found = f"has {target.describe_content()}" if target.keys else "has begun to restore one"
        raise CommandFailed(f"the folder {folder} has no backup, but the store {found}", ExitStatus.CONDITION_FAILED)
    if target.restore_state == "Awaited":
        await _cancel(transport)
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


class _ClosedByLogin(CommandFailed):
    """The last step was sent again, and the store that it has closed refuses it."""


class _Run:
    """The requests of one restore. The store ignores a repeated step, so they need no idempotency key."""

    def __init__(self, transport: Transport, header: Header) -> None:
        self._transport = transport
        self._header = header
        self._enables_auth = header.accounts is not None and header.accounts.is_auth_enabled
        self._manages_users = True  # the store, after `begin`
        self._has_lost_origins = False
        self._bytes_per_second = 0.0  # of the last step
        self._kept: dict[str, list[str]] = {kind: [] for kind in _ACCOUNT_KINDS}
        self._withheld: dict[str, list[str]] = {}  # by role, the users that did not get it
        self._path = f"/v1/restores/{secrets.token_hex(8)}"
        self._revision = 0  # of the store, after `begin`

    async def begin(
        self, checksum: str, *, cancels: bool = False, names_origin: bool = False, has_root: bool = False
    ) -> None:
        header = self._header
        members: dict[str, object] = {"backupRevision": header.revision, "checksum": checksum, "cancel": cancels}
        if names_origin:
            members |= {"backupStore": header.store, "backupId": header.id}
        if header.has_accounts or self._enables_auth:
            members["accounts"] = {"authEnabled": self._enables_auth, "hasRoot": has_root}
        try:
            while not (answer := await self._send("begin", encode_json(members)))["done"]:
                pass
        except Refused as error:
            if error.code != "bad-request" or "accounts" not in members:
                raise
            problem = "the replica is of an earlier release, which can't restore users"
            raise CommandFailed(f"{problem}; upgrade it, or add --no-users", ExitStatus.CONDITION_FAILED) from error
        self._revision, self._manages_users = answer["revision"], answer.get("userManagement", True)

    async def load(self, pages: Iterable[tuple[str, list[Json]]], advance: Callable[[int], object]) -> None:
        """Send all pages. The store writes one page of items while the next one is read and sent.

        Items may arrive in any order, but only after their leases. Users need their roles.
        """
        loads: list[asyncio.Task[None]] = []
        try:
            for kind, page in pages:
                if kind not in self._header.page_kinds:
                    continue
                body = self._encode({kind: page})
                loads.append(asyncio.create_task(self._load_page(kind, page, body)))
                is_quick = len(body) < self._bytes_per_second * self._transport.timeout_seconds * _OVERLAP_FRACTION
                while len(loads) > (1 if kind == "items" and is_quick else 0):
                    await loads[0]
                    del loads[0]
                advance(len(page) if kind == "items" else 0)
            await asyncio.gather(*loads)
        finally:
            for load in loads:
                load.cancel()
            await asyncio.gather(*loads, return_exceptions=True)

    async def _load_page(self, kind: str, page: Sequence[Json], body: bytes) -> None:
        try:
            await self._load(kind, page, body)
        except Refused as error:
            if error.code != "bad-request" or not _UNKNOWN_ORIGIN.search(str(error)):
                raise
            self._has_lost_origins = True
            await self._load(kind, split_origins(page)["items"])

    async def _load(self, kind: str, page: Sequence[Json], body: bytes = b"") -> None:
        body = body or self._encode({kind: page})
        if len(page) <= 1:
            is_large = kind == "items" and len(body) > PART_BYTES
            await self._send("load", self._encode({kind: [_with_base64_value(page[0])]}) if is_large else body)
        elif len(body) > PART_BYTES or not await self._try_load(body):
            await self._load(kind, page[: len(page) // 2])
            await self._load(kind, page[len(page) // 2 :])

    async def _try_load(self, body: bytes) -> bool:
        """Return False if the store or its topic has a lower limit than the size of `body`."""
        try:
            await self._send("load", body)
        except Refused as error:
            if error.code not in ("transaction-too-large", "value-too-large"):
                raise
            return False
        return True

    async def finish(self, keys: int) -> None:
        enable = {"authEnabled": True} if self._enables_auth else {}  # earlier releases refuse the member
        try:
            await self._send("finish", self._encode({"keys": keys, **enable}))
        except Unauthenticated as error:
            if not self._enables_auth:
                raise
            problem = "the answer to the last step was lost, and the store now needs a login, as the backup's store did"
            advice = "check as one of its users that `slkv status` shows a finished restore"
            raise _ClosedByLogin(f"{problem}; {advice}", ExitStatus.ACCESS_DENIED) from error

    def list_warnings(self) -> list[str]:
        """Return what the user should know about the restored store."""
        kept = [format_names(kind.removesuffix("s"), names) for kind, names in self._kept.items() if names]
        warnings = [f"the store keeps its own version of {' and '.join(kept)}"] if kept else []
        warnings += [
            f"{format_names('user', users)} did not get the role '{role}', which allows more here than in the backup; "
            "grant a role with `etcdctl user grant-role`"
            for role, users in self._withheld.items()
        ]
        if self._header.has_accounts and not self._manages_users:
            remedy = "spec.etcd.userManagement or --etcd-user-management"
            warnings.append(f"the restored users can't log in until the store has {remedy}")
        if self._has_lost_origins:
            warnings.append("a replica is of an earlier release, so keys have lost their times and users")
        return warnings

    def _encode(self, members: Json) -> bytes:
        return encode_json({"revision": self._revision, **members})

    async def _send(self, step: str, body: bytes) -> Json:
        request = Request("POST", f"{self._path}/{step}", headers={"Content-Type": "application/json"}, body=body)
        began = time.monotonic()
        answer: Json = (await self._transport.call(request)).json()
        self._bytes_per_second = len(body) / max(time.monotonic() - began, 0.001)
        for kind, names in answer.get("kept", {}).items():
            self._kept[kind] += names
        for user, roles in answer.get("withheld", {}).items():
            for role in roles:
                self._withheld.setdefault(role, []).append(user)
        return answer


def _with_base64_value(item: Json) -> Json:
    """Return an item whose JSON is at most a third larger than its value. Escapes can make text six times as long."""
    rest = {name: member for name, member in item.items() if name != "value"}
    return rest | {"valueBase64": base64.b64encode(parse_member(item, "value")).decode()}
