"""`GET /v1/past`: streams the changes from which a client rebuilds a past state. `service/past.py` has the rules.

| line | when |
|---|---|
| `{"end":900}` | first |
| `{"position":250,"items":[...],"leases":[...],"expiries":[...]}` | for each part with changes, and each second |
| `{"revision":812,"newestTime":"..."}` | last, if the changes so far are the wanted state |
| `{"error":{...}}` | last otherwise |
"""

import asyncio
import contextlib
import functools
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Final

import orjson

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.changes.past_scan import ScanStep, ScanTarget
from sharedlogkv_replica.core.lease.lease_records import decode_lease, parse_lease_key
from sharedlogkv_replica.core.records import LogRecord, Revision
from sharedlogkv_replica.core.times import format_time
from sharedlogkv_replica.errors import printable
from sharedlogkv_replica.http_api import listing, read_options
from sharedlogkv_replica.http_api.backup_items import describe_lease, describe_whole_item
from sharedlogkv_replica.http_api.items import JsonObject, describe_key
from sharedlogkv_replica.http_api.read_pipeline import ReadPipeline
from sharedlogkv_replica.http_api.state_headers import state_headers
from sharedlogkv_replica.http_api.watch import JSON_LINES_TYPE, NO_BUFFERING
from sharedlogkv_replica.http_server.messages import Answer, Request, Response
from sharedlogkv_replica.http_server.problems import RequestRefused, refuse_fields, report_error
from sharedlogkv_replica.http_server.urls import parse_query
from sharedlogkv_replica.service.past import PastRead
from sharedlogkv_replica.service.service import Service

PROGRESS_SECONDS: Final = 1.0

_PARAMETERS: Final = read_options.PARAMETERS | listing.RANGE_PARAMETERS | {"at"}


class PastEndpoint:
    """Starts reads of the past."""

    def __init__(self, service: Service, pipeline: ReadPipeline) -> None:
        self._service = service
        self._pipeline = pipeline

    def route(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        """See `Endpoint`."""
        refuse_fields(request, (b"if-match", b"if-none-match"), "a past state has no version")
        parameters = parse_query(query, _PARAMETERS)
        target = _parse_target(parameters.get("at", b""))
        respond = functools.partial(self._respond, request, target, parameters)
        return self._pipeline.admit(request, parameters, respond, target.revision)

    def _respond(self, request: Request, target: ScanTarget, parameters: Mapping[str, bytes]) -> Response:
        read = self._service.past.open(request, target, listing.parse_range(parameters))
        return Response(
            200, NO_BUFFERING + JSON_LINES_TYPE + state_headers(self._service.state), stream=PastStream(read)
        )


def _parse_target(text: bytes) -> ScanTarget:
    if text.isdigit() and len(text) <= 18:
        return ScanTarget(revision=Revision(int(text)))
    with contextlib.suppress(ValueError):
        moment = datetime.fromisoformat(text.decode("ascii"))
        if moment.tzinfo is not None and 1970 < moment.year < 9999:
            return ScanTarget(time_ms=round(moment.timestamp() * 1_000_000) // 1000)
    detail = f"at is {printable(text)!r}; it must be a revision, or a moment such as 2026-03-01T14:05:00Z"
    raise RequestRefused("bad-request", detail)


class PastStream:
    """The body of one read. It implements `Stream`. A task scans the log, and waits while a line is not sent."""

    def __init__(self, read: PastRead) -> None:
        self.is_ended = False
        self._past_read = read
        self._line = b""
        self._is_last_line = False
        self._line_taken = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    @property
    def held_bytes(self) -> int:
        """See `Stream`."""
        return len(self._line)

    def start(self, on_ready: Callable[[], None]) -> None:
        """See `Stream`."""
        self._task = asyncio.create_task(self._run(on_ready), name="past-read")

    def read(self) -> list[bytes]:
        """See `Stream`."""
        line, self._line = self._line, b""
        self.is_ended = self.is_ended or self._is_last_line
        self._line_taken.set()
        return [line] if line else []

    def end(self) -> None:
        """See `Stream`."""
        self.is_ended = True

    def close(self) -> None:
        """See `Stream`."""
        if self._task is not None:
            self._task.cancel()

    async def _run(self, on_ready: Callable[[], None]) -> None:
        async def send(document: JsonObject) -> None:
            self._line = orjson.dumps(document, option=orjson.OPT_APPEND_NEWLINE)
            self._line_taken.clear()
            on_ready()
            await self._line_taken.wait()

        await send({"end": self._past_read.end})
        last: JsonObject
        try:
            async with contextlib.aclosing(self._past_read.read_steps()) as steps:
                sent_at = clock.monotonic()
                async for step in steps:
                    if step.changes or step.leases or step.expiries or clock.monotonic() - sent_at >= PROGRESS_SECONDS:
                        await send(_describe_step(step))
                        sent_at = clock.monotonic()
            last = {"revision": self._past_read.revision, "newestTime": format_time(self._past_read.newest_ms)}
        except Exception as error:  # noqa: BLE001 # nobody awaits this task, and `report_error` logs a bug
            last = {"error": orjson.Fragment(report_error(error).body)}
        self._is_last_line = True
        await send(last)


def _describe_step(step: ScanStep) -> JsonObject:
    items = [
        describe_key(key) if value is None else describe_whole_item(key, rev, value) for key, rev, value in step.changes
    ]
    leases = [_describe_lease_record(each) for each in step.leases]
    expiries = [{"id": lease_id, "time": format_time(time_ms)} for lease_id, time_ms in step.expiries]
    return {"position": step.position, "items": items, "leases": leases, "expiries": expiries}


def _describe_lease_record(record: LogRecord) -> JsonObject:
    _, key, value, _ = record
    lease_id, lease = parse_lease_key(key or b""), None if value is None else decode_lease(value)
    return {"id": lease_id} if lease is None else describe_lease(lease_id, lease)
