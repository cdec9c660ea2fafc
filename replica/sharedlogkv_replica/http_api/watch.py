"""`GET /v1/watch`: streams the events of a range as JSON lines or as server-sent events. See docs/watches.md.

| line | when |
|---|---|
| `{"revision":7,"complete":true}` | first |
| `{"revision":8,"events":[...]}` | for each transaction with a key in the range |
| `{"revision":8}` | at regular intervals while the watch catches up and finds no event |
| `{"revision":9,"stalenessMs":730}` | when the watch has first caught up with the map, and then at regular intervals |
| `{"error":{...}}` | last, if the watch can't continue |

A progress line is made in the same call as the events before it, so it never overtakes an event.
"""

import asyncio
import time
from collections.abc import Callable
from typing import Final

import orjson

from sharedlogkv_replica.core.authorization import Action, allowed_ranges
from sharedlogkv_replica.core.feeds import Changes, Feed, Ranges
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.store import Event
from sharedlogkv_replica.core.token import Token
from sharedlogkv_replica.errors import AccessDenied, DenialReason, HistoryGone, ReplicaError, TokenOfAnotherLog
from sharedlogkv_replica.http_api.counters import HttpCounters
from sharedlogkv_replica.http_api.handler import Handler
from sharedlogkv_replica.http_api.items import JsonObject, add_value, describe_key
from sharedlogkv_replica.http_api.listing import filter_header
from sharedlogkv_replica.http_api.messages import NO_STORE, Request, Response
from sharedlogkv_replica.http_api.problems import report_error
from sharedlogkv_replica.http_api.state_headers import state_headers
from sharedlogkv_replica.http_api.watch_options import WatchOptions
from sharedlogkv_replica.replication.replica import Replica

PATH: Final = "/v1/watch"

LINE_CACHE_BYTES: Final = 4 << 20
_LINE_OVERHEAD_BYTES: Final = 200

_NO_BUFFERING: Final = NO_STORE + b"X-Accel-Buffering: no\r\n"  # nginx would hold the lines back
_JSON_LINES_TYPE: Final = b"Content-Type: application/x-ndjson\r\n"
_EVENT_STREAM_TYPE: Final = b"Content-Type: text/event-stream\r\n"


class WatchEndpoint:
    """Starts watches, and keeps their latest lines, so that a line is encoded once for all watches of a range.

    Attributes:
        replica: the replica.
        handler: checks the permission of an open watch again.
        counters: counters for the metrics.
    """

    def __init__(self, replica: Replica, handler: Handler, counters: HttpCounters) -> None:
        self.replica = replica
        self.handler = handler
        self.counters = counters
        self._lines: dict[tuple[Feed, int, Revision, bool, bool], bytes] = {}
        self._lines_bytes = 0

    def respond(self, request: Request, options: WatchOptions) -> Response:
        """Return the response whose body is the watch.

        Raises:
            AccessDenied: the caller watches a single key that it may not read.
            HistoryGone: the history does not reach back to the start of the watch.
            TokenOfAnotherLog: the watch starts at a token of another log.
            Overloaded: there is no room for another range.
        """
        if options.key is not None:
            self.handler.guard.require(request, Action.READ, options.key_range, endpoint=PATH)
        ranges = _readable_ranges(request, options)
        stream = WatchStream(self, request, options, ranges, after=self._find_start(options))
        content_type = _EVENT_STREAM_TYPE if options.is_event_stream else _JSON_LINES_TYPE
        headers = state_headers(self.replica) + filter_header(request.require_caller(), options.key_range)
        return Response(200, _NO_BUFFERING + content_type + headers, stream=stream)

    def _find_start(self, options: WatchOptions) -> Revision:
        after, history, log_id = options.after, self.replica.history, self.replica.log_id
        if isinstance(after, Token):
            if after.log_id != log_id:
                raise TokenOfAnotherLog(after.log_id, log_id)
            return after.revision
        if after == "now":
            return history.revision
        if after == "oldest":
            return history.oldest_exact_revision if options.with_previous else history.oldest_revision
        return after

    def encode(self, feed: Feed, changes: Changes, options: WatchOptions) -> bytes:
        """Return the line of a transaction."""
        restarts = self.replica.history.restarts
        key = (feed, restarts, changes.first_revision, options.with_previous, options.is_event_stream)
        line = self._lines.get(key)
        if line is None:
            events = [_describe_event(event, with_previous=options.with_previous) for event in changes.events]
            line = _encode_line({"revision": changes.revision, "events": events}, options)
            if self._lines_bytes > LINE_CACHE_BYTES:
                self._lines, self._lines_bytes = {}, 0
            self._lines[key] = line
            self._lines_bytes += _LINE_OVERHEAD_BYTES + len(line)
        return line


class WatchStream:
    """The body of one watch. It implements `Stream`."""

    def __init__(
        self, endpoint: WatchEndpoint, request: Request, options: WatchOptions, ranges: Ranges, *, after: Revision
    ) -> None:
        self.is_ended = False
        self._endpoint = endpoint
        self._request = request
        self._options = options
        self._guard = endpoint.handler.guard
        self._watches = endpoint.replica.watches
        self._watch = self._watches.open(
            ranges, after=after, with_previous=options.with_previous, on_ready=lambda: None
        )
        self._is_first_line_due = self._is_progress_due = True
        self._revision_due_at = time.monotonic() + options.progress_seconds
        self._timer: asyncio.TimerHandle | None = None

    def start(self, on_ready: Callable[[], None]) -> None:
        """See `Stream`."""
        self._watch.on_ready = on_ready
        self._watches.wake(self._watch)

    def read(self) -> bytes:
        """See `Stream`."""
        endpoint, watch, options = self._endpoint, self._watch, self._options
        first_line = self._make_first_line() if self._is_first_line_due else b""
        try:
            if not self._guard.is_still_admitted(self._request):
                self._check_access()
            changes = self._watches.read(watch)
        except ReplicaError as error:
            self.is_ended = True
            endpoint.counters.watches_behind += isinstance(error, HistoryGone)
            return first_line + _encode_line({"error": orjson.Fragment(report_error(error).body)}, options)
        part = first_line + b"".join([endpoint.encode(watch.feed, each, options) for each in changes])
        endpoint.counters.watch_deliveries += bool(changes)
        if not self._watches.is_current(watch):
            return part or self._report_revision()
        if self._is_progress_due:
            part += _encode_line(self._take_progress(), options)
        return part

    def close(self) -> None:
        """See `Stream`."""
        self._watches.close(self._watch)
        if self._timer is not None:
            self._timer.cancel()

    def _make_first_line(self) -> bytes:
        self._is_first_line_due = False
        line: JsonObject = {
            "revision": self._watch.revision,
            "complete": self._endpoint.replica.history.has_every_change,
        }
        if self._watches.is_current(self._watch) and not self._watch.has_lost_map:
            line |= self._take_progress()
        return _encode_line(line, self._options)

    def _report_revision(self) -> bytes:
        """Return a line with only the revision, if one is due.

        A search of the history can take long. Without lines, a client would time out, and begin the search again.
        """
        now = time.monotonic()
        if now < self._revision_due_at:
            return b""
        self._revision_due_at = now + self._options.progress_seconds
        return _encode_line({"revision": self._watch.revision}, self._options)

    def _take_progress(self) -> JsonObject:
        """Return the progress line, and start the timer of the next one."""
        self._is_progress_due = False
        self._timer = asyncio.get_running_loop().call_later(self._options.progress_seconds, self._request_progress)
        return {"revision": self._watch.revision, "stalenessMs": self._endpoint.replica.follower.staleness_ms()}

    def _request_progress(self) -> None:
        self._is_progress_due = True
        self._watches.wake(self._watch)

    def _check_access(self) -> None:
        """Check the caller again after the rules have changed or its credentials have expired.

        Raises:
            AccessDenied: the caller may no longer read exactly the same keys.
        """
        request = self._request
        self._endpoint.handler.authorize(request)
        if _readable_ranges(request, self._options) != self._watch.feed.ranges:
            detail = "the rules for the watched keys have changed; list the keys again, and begin a new watch"
            raise AccessDenied(DenialReason.FORBIDDEN, detail, user=request.require_caller().name)


def _readable_ranges(request: Request, options: WatchOptions) -> Ranges:
    return tuple(allowed_ranges(request.require_caller(), Action.READ, *options.key_range))


def _describe_event(event: Event, *, with_previous: bool) -> JsonObject:
    key, rev, value, previous = event
    document = {"type": "delete" if value is None else "put", **describe_key(key)}
    if value is not None:
        add_value(document, rev, value)
    if with_previous:
        document["previous"] = None if previous is None else add_value({}, *previous)
    return document


def _encode_line(line: JsonObject, options: WatchOptions) -> bytes:
    """Return a JSON line, or a server-sent event (the HTML Standard, section 9.2)."""
    text = orjson.dumps(line)
    if not options.is_event_stream:
        return text + b"\n"
    if "error" in line:
        return b"event: problem\ndata: %b\n\n" % text
    kind = b"" if "events" in line else b"event: progress\n"
    return b"%bid: %b\ndata: %b\n\n" % (kind, orjson.dumps(line["revision"]), text)
