"""`GET /v1/changes`: streams the changes of a range that memory or the log still has. `service/past.py` has the rules.

| line | when |
|---|---|
| `{"end":900}` | first |
| `{"revision":8,"time":"...","user":"...","events":[...]}` | for each transaction; a large one takes several lines |
| `{"position":250}` | after each part of the log with changes, and each second |
| `{"complete":true,"revision":812}` | last, if no change is missing |
| `{"complete":false,"revision":812,"completeAfter":{...}}` | last, if changes up to this point may be missing |
| `{"error":{...}}` | last otherwise |
"""

import contextlib
import functools
import itertools
from collections.abc import AsyncGenerator, Callable, Iterator
from typing import Final

from sharedlogkv_replica.core.packed_origins import pack_origin
from sharedlogkv_replica.core.past.past_scan import Change
from sharedlogkv_replica.core.revisions import revision_of
from sharedlogkv_replica.core.times import format_time
from sharedlogkv_replica.http_api import listing, read_options
from sharedlogkv_replica.http_api.items import JsonObject, add_origin, describe_event
from sharedlogkv_replica.http_api.past import parse_point
from sharedlogkv_replica.http_api.read_pipeline import ReadPipeline
from sharedlogkv_replica.http_api.scan_stream import Lines, ScanStream
from sharedlogkv_replica.http_api.state_headers import state_headers
from sharedlogkv_replica.http_api.watch import JSON_LINES_TYPE, NO_BUFFERING
from sharedlogkv_replica.http_api.watch_options import parse_selection
from sharedlogkv_replica.http_server.messages import Answer, Request, Response
from sharedlogkv_replica.http_server.problems import refuse_fields
from sharedlogkv_replica.http_server.urls import parse_query
from sharedlogkv_replica.service.past import ChangeRead
from sharedlogkv_replica.service.service import Service

_PARAMETERS: Final = read_options.PARAMETERS | listing.RANGE_PARAMETERS | {"key", "from", "to"}


class ChangesEndpoint:
    """Starts reads of changes."""

    def __init__(self, service: Service, pipeline: ReadPipeline) -> None:
        self._service = service
        self._pipeline = pipeline

    def route(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        """See `Endpoint`."""
        refuse_fields(request, (b"if-match", b"if-none-match"), "a list of changes has no version")
        parameters = parse_query(query, _PARAMETERS)
        key_range, key = parse_selection(parameters)
        after, until = (parse_point(name, parameters[name]) if name in parameters else None for name in ("from", "to"))
        open_read = functools.partial(self._service.past.open_changes, after=after, until=until)

        def respond() -> Response:
            read = open_read(request, key_range, needs_whole_range=key is not None)
            headers = state_headers(self._service.state) + listing.filter_header(request.require_caller(), key_range)
            return Response(200, NO_BUFFERING + JSON_LINES_TYPE + headers, stream=ScanStream(_make_lines(read)))

        revisions = [point.revision for point in (after, until) if point is not None and point.revision is not None]
        return self._pipeline.admit(request, parameters, respond, max(revisions, default=None), reads_history=True)


async def _make_lines(read: ChangeRead) -> AsyncGenerator[Lines, None]:
    yield Lines([{"end": read.end}])
    async with contextlib.aclosing(read.read_changes()) as parts:
        async for changes in parts:
            yield Lines([*_describe_changes(changes), {"position": read.scan.position}], is_progress=not changes)
    hole = await read.find_hole()
    last: JsonObject = {"complete": hole is None, "revision": read.revision}
    if hole is not None:
        time = {"time": format_time(hole.time_ms)} if hole.time_ms else {}
        last["completeAfter"] = {"revision": hole.revision, **time, "cause": hole.cause.value}
    yield Lines([last], is_last=True)


def _describe_changes(changes: list[Change]) -> Iterator[JsonObject]:
    for (revision, origin), group in itertools.groupby(changes, lambda each: (revision_of(each.rev), each.origin)):
        events = [describe_event(key, rev, value) for key, rev, value, _ in group]
        yield add_origin({"revision": revision}, pack_origin(origin)) | {"events": events}
