"""A client that reads a watch line by line. It checks the framing, the revisions' order, and each line's schema."""

import asyncio
from importlib.resources import files
from typing import Any, Final

import orjson
import yaml
from jsonschema import Draft202012Validator

from tests.support.replica.http import Client, Reply, request, slug_of

Line = dict[str, Any]

_COMPONENTS: Final = yaml.safe_load(files("sharedlogkv_replica").joinpath("openapi.yaml").read_text())["components"]
_LINE_SCHEMA: Final = Draft202012Validator({"$ref": "#/components/schemas/WatchLine", "components": _COMPONENTS})
_DEADLINE_SECONDS: Final = 30.0


class WatchStream:
    """The content of an answer to `GET /v1/watch`.

    Attributes:
        client: the connection.
        head: status and header fields.
        first: the first line, if `open_watch` has read it.
        revision: revision of the last line.
    """

    def __init__(self, client: Client, head: Reply) -> None:
        assert head.status == 200, head
        self.client = client
        self.head = head
        self.first: Line = {}
        self.revision = 0
        self._buffer = b""

    async def read_until(self, separator: bytes) -> bytes | None:
        """Return the content before the next separator; None at the regular end of the content."""
        async with asyncio.timeout(_DEADLINE_SECONDS):
            while separator not in self._buffer:
                data = await self._read()
                if not data:
                    assert not self._buffer, "the content ends within a line"
                    return None
                self._buffer += data
        text, _, self._buffer = self._buffer.partition(separator)
        return text

    async def _read(self) -> bytes:
        reader = self.client.reader
        if self.head.header("transfer-encoding") is None:
            return await reader.read(1 << 16)
        chunk = await reader.readexactly(int(await reader.readuntil(b"\r\n"), 16) + 2)
        assert chunk.endswith(b"\r\n")
        return chunk[:-2]

    async def line(self) -> Line | None:
        """Return the next line; None at the regular end of the content."""
        text = await self.read_until(b"\n")
        if text is None:
            return None
        line: Line = orjson.loads(text)
        _LINE_SCHEMA.validate(line)
        if "error" not in line:
            # A line with events needs a higher revision. A progress line may repeat the last one.
            assert line["revision"] >= self.revision + ("events" in line), f"{line} after revision {self.revision}"
            self.revision = line["revision"]
        return line

    async def transactions(self, *, until: int) -> list[Line]:
        """Read up to the revision `until`, and return the lines with events."""
        lines = []
        async with asyncio.timeout(_DEADLINE_SECONDS):
            while self.revision < until:
                line = await self.line()
                assert line is not None, "the watch has ended"
                assert "error" not in line, line
                lines.append(line)
        return [line for line in lines if "events" in line]

    async def rest(self) -> tuple[list[Line], str | None]:
        """Read to the end. Return the lines with events, and the slug of the error, if any."""
        lines = []
        async with asyncio.timeout(_DEADLINE_SECONDS):
            while (line := await self.line()) is not None:
                lines.append(line)
        assert not any("error" in line for line in lines[:-1])
        slug = slug_of(lines[-1]["error"]) if lines and "error" in lines[-1] else None
        return [line for line in lines if "events" in line], slug


async def open_watch(client: Client, query: str = "", **headers: str) -> WatchStream:
    """Begin a watch, and read its first line."""
    await client.send(request("GET", f"/v1/watch?{query}", body=None, **headers))
    stream = WatchStream(client, await client.reply())
    stream.first = await stream.line() or {}
    assert "complete" in stream.first, stream.first
    return stream


def changes_of(lines: list[Line]) -> list[tuple[int, str, str | None]]:
    """Return revision, key and value of each event. The value of a deletion is None."""
    return [(line["revision"], event["key"], event.get("value")) for line in lines for event in line["events"]]
