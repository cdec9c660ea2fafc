"""`GET /v1/past`: streams the changes from which a client rebuilds a past state. `service/past.py` has the rules.

| line | when |
|---|---|
| `{"end":900}` | first |
| `{"position":250,"items":[],"origins":[],"leases":[],"expiries":[]}` | for each part with changes, and each second |
| `{"revision":812,"newestTime":"..."}` | last, if the changes so far are the wanted state; with `doubt` if unproven |
| `{"error":{...}}` | last otherwise |

If the caller sends `SLKV-Omit-Leases: true`, memory and snapshots also answer for keys with leases. Then the last line
has `omitsLeases`. It is a header field, because earlier releases refuse an unknown parameter.
"""

import contextlib
import functools
from collections.abc import AsyncGenerator, Callable, Mapping
from typing import Final

from sharedlogkv_replica.core.lease.lease_records import decode_lease, parse_lease_key
from sharedlogkv_replica.core.packed_origins import pack_origin
from sharedlogkv_replica.core.past.past_scan import ScanStep, ScanTarget
from sharedlogkv_replica.core.records import LogRecord, Revision
from sharedlogkv_replica.core.times import format_time
from sharedlogkv_replica.errors import printable
from sharedlogkv_replica.http_api import listing, read_options
from sharedlogkv_replica.http_api.backup_items import describe_lease
from sharedlogkv_replica.http_api.items import JsonObject, add_origin, describe_key, describe_whole_item
from sharedlogkv_replica.http_api.read_pipeline import ReadPipeline
from sharedlogkv_replica.http_api.scan_stream import Lines, ScanStream
from sharedlogkv_replica.http_api.state_headers import state_headers
from sharedlogkv_replica.http_api.watch import JSON_LINES_TYPE, NO_BUFFERING
from sharedlogkv_replica.http_server.messages import Answer, Request, Response
from sharedlogkv_replica.http_server.problems import RequestRefused, refuse_fields
from sharedlogkv_replica.http_server.urls import parse_moment, parse_query
from sharedlogkv_replica.service.past import PastRead
from sharedlogkv_replica.service.service import Service

OMIT_LEASES_FIELD: Final = b"slkv-omit-leases"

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
        target = parse_point("at", parameters.get("at", b""))
        respond = functools.partial(self._respond, request, target, parameters)
        return self._pipeline.admit(request, parameters, respond, target.revision, reads_history=True)

    def _respond(self, request: Request, target: ScanTarget, parameters: Mapping[str, bytes]) -> Response:
        key_range = listing.parse_range(parameters)
        read = self._service.past.open(request, target, key_range, accepts_doubt=read_options.accepts_doubt(request))
        needs_leases = request.headers.get(OMIT_LEASES_FIELD, b"").lower() != b"true"
        return Response(
            200,
            NO_BUFFERING + JSON_LINES_TYPE + state_headers(self._service.state),
            stream=ScanStream(_make_lines(read, needs_leases=needs_leases)),
        )


def parse_point(name: str, text: bytes) -> ScanTarget:
    """Return the revision or the moment in the parameter `name`. Raises `RequestRefused` if it has neither."""
    if text.isdigit() and len(text) <= 18:
        return ScanTarget(revision=Revision(int(text)))
    if (time_ms := parse_moment(text)) is not None:
        return ScanTarget(time_ms=time_ms)
    detail = f"{name} is {printable(text)!r}; it must be a revision, or a moment such as 2026-03-01T14:05:00Z"
    raise RequestRefused("bad-request", detail)


async def _make_lines(read: PastRead, *, needs_leases: bool) -> AsyncGenerator[Lines, None]:
    yield Lines([{"end": read.end}])
    async with contextlib.aclosing(read.read_steps(needs_leases=needs_leases)) as steps:
        async for step in steps:
            yield Lines([_describe_step(step)], is_progress=not (step.changes or step.leases or step.expiries))
    last: JsonObject = {"revision": read.revision, "newestTime": format_time(read.newest_ms)}
    if not (read.is_whole_scan or needs_leases):
        last["omitsLeases"] = True
    if read.doubt is not None:
        last["doubt"] = read.doubt.cause
        if read.doubt.oldest_time is not None:
            last["oldestTime"] = read.doubt.oldest_time
    yield Lines([last], is_last=True)


def _describe_step(step: ScanStep) -> JsonObject:
    items = [
        describe_key(key) if value is None else describe_whole_item(key, rev, value)
        for key, rev, value, _ in step.changes
    ]
    # Clients of earlier releases copy items into backups, and a restore refuses unknown members.
    origins = [add_origin({}, pack_origin(change.origin)) for change in step.changes]
    leases = [_describe_lease_record(each) for each in step.leases]
    expiries = [{"id": lease_id, "time": format_time(time_ms)} for lease_id, time_ms in step.expiries]
    return {"position": step.position, "items": items, "origins": origins, "leases": leases, "expiries": expiries}


def _describe_lease_record(record: LogRecord) -> JsonObject:
    _, key, value, _ = record
    lease_id, lease = parse_lease_key(key or b""), None if value is None else decode_lease(value)
    return {"id": lease_id} if lease is None else describe_lease(lease_id, lease)
