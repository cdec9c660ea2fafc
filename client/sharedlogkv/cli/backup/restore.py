"""The command `restore`, and `--verify`. A backup is read twice: the store is changed only after it has passed."""

import base64
import os
import secrets
from argparse import Namespace
from collections.abc import Iterator, Sequence
from typing import IO, Final

from sharedlogkv.cli import streams
from sharedlogkv.cli.backup.file_format import BackupReader, encode_json
from sharedlogkv.cli.backup.locations import parse_location
from sharedlogkv.cli.backup.storage import STANDARD_STREAM
from sharedlogkv.cli.backup.summary import Summary
from sharedlogkv.cli.progress_bar import show_phase
from sharedlogkv.client import Refused, Store
from sharedlogkv.client.messages import Request
from sharedlogkv.client.model import PAGE_ITEMS, Json, parse_member
from sharedlogkv.client.transport import Transport

PART_BYTES: Final = 512 << 10
"""A larger page is sent in halves."""


def verify_backup(arguments: Namespace) -> None:
    """Run `slkv backup --verify`."""
    source = parse_location(arguments.location, timeout_seconds=arguments.timeout_seconds)
    location = source.find_newest()
    with source.storage.open(location) as file:
        summary, _ = _verify(file, location)
    summary.show("verified", arguments)


async def restore_backup(store: Store, arguments: Namespace) -> None:
    """Run `slkv restore`."""
    if arguments.cancel:
        await _cancel(store.transport)
        return
    source = parse_location(arguments.location, timeout_seconds=arguments.timeout_seconds)
    location = source.find_newest()
    with source.storage.open(location) as file:
        summary, checksum = _verify(file, location)
        run = _Run(store.transport)
        await run.begin(summary.header.revision, checksum)
        try:
            with show_phase("restoring", summary.totals["items"]) as advance:
                for kind, page in _join_pages(BackupReader(file, location)):
                    await run.load(kind, page)
                    advance(len(page) if kind == "items" else 0)
            await run.finish(summary.totals["items"])
        except BaseException:
            streams.note("the store serves nobody until a restore has finished; repeat the command, or use --cancel")
            raise
    summary.show("restored", arguments)


async def _cancel(transport: Transport) -> None:
    """Restore an empty backup, which removes an unfinished restore."""
    run = _Run(transport)
    await run.begin(0, "0", cancels=True)
    await run.finish(0)
    streams.note("the store is empty, and serves its clients")


def _verify(file: IO[bytes], location: str) -> tuple[Summary, str]:
    """Read a whole backup, and return its summary and its checksum."""
    reader = BackupReader(file, "the input" if location == STANDARD_STREAM else location)
    with show_phase("verifying", reader.header.expected_keys) as advance:
        for kind, page in reader.read_pages():
            advance(len(page) if kind == "items" else 0)
    return Summary(location, reader.header, reader.totals, file.seek(0, os.SEEK_END)), reader.checksum


def _join_pages(reader: BackupReader) -> Iterator[tuple[str, list[Json]]]:
    """Yield the pages of a backup, joined into larger ones. Each page costs one request and one commit."""
    joined_kind, joined, first_byte = "", list[Json](), 0
    for kind, page in reader.read_pages():
        is_full = len(joined) + len(page) > PAGE_ITEMS or reader.read_bytes - first_byte > PART_BYTES // 2
        if joined and (is_full or kind != joined_kind):
            yield joined_kind, joined
            joined, first_byte = [], reader.read_bytes
        joined_kind = kind
        joined += page
    if joined:
        yield joined_kind, joined


class _Run:
    """The requests of one restore. The store ignores a repeated step, so they need no idempotency key."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._path = f"/v1/restores/{secrets.token_hex(8)}"
        self._revision = 0  # of the store, after `begin`

    async def begin(self, backup_revision: int, checksum: str, *, cancels: bool = False) -> None:
        body = encode_json({"backupRevision": backup_revision, "checksum": checksum, "cancel": cancels})
        answer = await self._send("begin", body)
        if not answer["done"]:
            streams.note("deleting what an earlier restore or client has left")
        while not answer["done"]:
            answer = await self._send("begin", body)
        self._revision = answer["revision"]

    async def load(self, kind: str, page: Sequence[Json]) -> None:
        body = self._encode({kind: page})
        if len(page) <= 1:
            is_large = kind == "items" and len(body) > PART_BYTES
            await self._send("load", self._encode({kind: [_with_base64_value(page[0])]}) if is_large else body)
        elif len(body) > PART_BYTES or not await self._try_load(body):
            await self.load(kind, page[: len(page) // 2])
            await self.load(kind, page[len(page) // 2 :])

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
        await self._send("finish", self._encode({"keys": keys}))

    def _encode(self, members: Json) -> bytes:
        return encode_json({"revision": self._revision, **members})

    async def _send(self, step: str, body: bytes) -> Json:
        request = Request("POST", f"{self._path}/{step}", headers={"Content-Type": "application/json"}, body=body)
        return (await self._transport.call(request)).json()


def _with_base64_value(item: Json) -> Json:
    """Return an item whose JSON is at most a third larger than its value. Escapes can make text six times as long."""
    rest = {name: member for name, member in item.items() if name != "value"}
    return rest | {"valueBase64": base64.b64encode(parse_member(item, "value")).decode()}
