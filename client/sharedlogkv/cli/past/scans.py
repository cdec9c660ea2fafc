"""The answer of a replica that scans the log, and the temporary file that keeps the command's memory constant."""

import asyncio
import contextlib
import json
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from datetime import datetime
from typing import TYPE_CHECKING

import aiohttp

from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.points import Point, format_moment
from sharedlogkv.cli.terminal.progress_bar import show_phase
from sharedlogkv.client import Unavailable
from sharedlogkv.client.errors import build_error
from sharedlogkv.client.messages import OpenBody, Request
from sharedlogkv.client.model import Json
from sharedlogkv.client.transport import Transport

if TYPE_CHECKING:
    import sqlite3


def encode_point(point: Point) -> int | str:
    """Return a point as the value of a parameter."""
    return format_moment(point, timespec="milliseconds") if isinstance(point, datetime) else point


@contextlib.contextmanager
def open_database(schema: str) -> Iterator["sqlite3.Connection"]:
    """Yield a database in a temporary file, which SQLite deletes by itself."""
    import sqlite3  # noqa: PLC0415 -- some builds of Python lack it, and other commands must work there

    try:
        with contextlib.closing(sqlite3.connect("")) as database:
            database.executescript(f"PRAGMA journal_mode = OFF; PRAGMA cache_size = -32768; {schema}")
            yield database
    except sqlite3.OperationalError as error:
        raise CommandFailed(f"can't use a temporary file: {error}; set TMPDIR to a folder with room") from error


async def read_scan(transport: Transport, request: Request) -> AsyncGenerator[Json, None]:
    """Yield the lines after the first one, and show the progress. The caller closes the iteration at its last line.

    Raises:
        StoreError: the answer ends with an error, or too early.
    """
    answer = await transport.open_stream(request)
    assert answer.rest is not None
    with contextlib.closing(answer), show_phase("reading the log", answer.json()["end"], "offset") as advance:
        position = 0
        async for line in _read_lines(answer.rest, transport.timeout_seconds):
            if "error" in line:
                raise build_error(line["error"]["status"], line["error"])
            yield line
            if "position" in line:
                advance(line["position"] - position)
                position = line["position"]
    raise Unavailable("the replica stopped while it read the log; repeat the command")


async def _read_lines(body: OpenBody, timeout_seconds: float) -> AsyncIterator[Json]:
    parts: list[bytes] = []  # of an incomplete line
    while True:
        try:
            async with asyncio.timeout(timeout_seconds):
                chunk = await body.content.readany()
        except (aiohttp.ClientError, OSError) as error:
            raise Unavailable(f"reading the log failed: {str(error) or 'the replica is silent'}") from error
        if not chunk:
            return
        *ends, rest = chunk.split(b"\n")
        for end in ends:
            yield json.loads(b"".join([*parts, end]))
            parts = []
        parts.append(rest)
