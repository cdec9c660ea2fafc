"""`GET /v1/watch`: streams the events of a range as JSON lines or as server-sent events. See docs/watches.md.

| line | when |
|---|---|
| `{"revision":7,"complete":true}` | first |
| `{"revision":8,"events":[...]}` | for each transaction with a key in the range |
| `{"revision":8}` | at regular intervals while the watch catches up and finds no event |
| `{"revision":9,"stalenessMs":730}` | when the watch has first caught up with the map, and then at regular intervals |
| `{"error":{...}}` | last, if the watch can't continue |

A progress line is made only after all events before it, so it never overtakes an event. A long line is sent in several
parts (`watch_lines.py`), and is completed before the watch ends.
"""

import asyncio
import time
from collections.abc import Callable
from typing import Final

import orjson

from sharedlogkv_replica.core.authorization import Action, allowed_ranges
from sharedlogkv_replica.core.feeds import READ_BYTES, Changes, Ranges, sent_bytes
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.token import Token
from sharedlogkv_replica.errors import AccessDenied, DenialReason, HistoryGone, ReplicaError, TokenOfAnotherLog
from sharedlogkv_replica.http_api.counters import HttpCounters
from sharedlogkv_replica.http_api.handler import Handler
from sharedlogkv_replica.http_api.items import JsonObject
from sharedlogkv_replica.http_api.listing import filter_header
from sharedlogkv_replica.http_api.messages import NO_STORE, Request, Response
from sharedlogkv_replica.http_api.problems import report_error
from sharedlogkv_replica.http_api.state_headers import state_headers
from sharedlogkv_replica.http_api.watch_lines import Piece, PieceCache, encode_notice, frame
from sharedlogkv_replica.http_api.watch_options import WatchOptions
from sharedlogkv_replica.replication.replica import Replica

PATH: Final = "/v1/watch"

_SAMPLE_EVENTS: Final = 32
_LIST_ITEM_BYTES: Final = 9  # a pointer, and the spare room of a list

_NO_BUFFERING: Final = NO_STORE + b"X-Accel-Buffering: no\r\n"  # nginx would hold the lines back
_JSON_LINES_TYPE: Final = b"Content-Type: application/x-ndjson\r\n"
_EVENT_STREAM_TYPE: Final = b"Content-Type: text/event-stream\r\n"


class WatchEndpoint:
    """Starts watches.

    Attributes:
        replica: the replica.
        handler: checks the permission of an open watch again.
        counters: counters for the metrics.
        pieces: the encoded events that the watches share.
        senders: the number of watches that are sending a list of changes, by the `id` of the list.
    """

    def __init__(self, replica: Replica, handler: Handler, counters: HttpCounters) -> None:
        self.replica = replica
        self.handler = handler
        self.counters = counters
        self.pieces = PieceCache(replica.history)
        self.senders: dict[int, int] = {}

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
        self._unsent: list[Changes] = []  # of the last read of the watch
        self._next_changes = self._next_event = 0  # the place in `_unsent` up to which the client has got the events
        self._last_piece: Piece | None = None  # the connection may still be sending it
        self._is_ending = False
        self._is_first_line_due = self._is_progress_due = True
        self._revision_due_at = time.monotonic() + options.progress_seconds
        self._timer: asyncio.TimerHandle | None = None

    @property
    def held_bytes(self) -> int:
        """See `Stream`. The list of the unsent events counts in equal parts for the watches that share it.

        The events themselves count once the history has dropped them. A sample gives their size.
        """
        if not self._unsent:
            return 0
        events = self._unsent[-1].events  # the earlier changes are small together
        list_bytes = _LIST_ITEM_BYTES * len(events) // self._endpoint.senders[id(self._unsent)]
        if self._unsent[-1].first_revision > self._endpoint.replica.history.oldest_revision:
            return list_bytes
        step = 1 + len(events) // _SAMPLE_EVENTS
        return list_bytes + step * sum([sent_bytes(event, with_previous=True) for event in events[::step]])

    def start(self, on_ready: Callable[[], None]) -> None:
        """See `Stream`."""
        self._watch.on_ready = on_ready
        self._watches.wake(self._watch)

    def read(self) -> list[bytes]:
        """See `Stream`."""
        endpoint, watch, options = self._endpoint, self._watch, self._options
        parts = [self._make_first_line()] if self._is_first_line_due else []
        self._use(None)
        try:
            if not (self._next_event or self._guard.is_still_admitted(self._request)):
                self._check_access()
            if not self._unsent:
                self._set_unsent(self._watches.read(watch))
                endpoint.counters.watch_deliveries += bool(self._unsent)
        except ReplicaError as error:
            self.is_ended = True
            endpoint.counters.watches_behind += isinstance(error, HistoryGone)
            return [*parts, encode_notice({"error": orjson.Fragment(report_error(error).body)}, options)]
        was_inside_line = self._next_event > 0
        self._take_events(parts)
        self.is_ended = self._is_ending and not self._next_event
        if self._unsent or was_inside_line:  # the next read checks access, and sends a due progress line
            self._watches.wake(watch)
        elif not self._watches.is_current(watch):
            return parts or self._report_revision()
        elif self._is_progress_due:
            parts.append(encode_notice(self._take_progress(), options))
        return parts

    def _take_events(self, parts: list[bytes]) -> None:
        """Append about `READ_BYTES` of the unsent events to `parts`. A line that was begun earlier is the last one."""
        was_inside_line, size_bytes = self._next_event > 0, 0
        while self._unsent and size_bytes < READ_BYTES:
            changes, start = self._unsent[self._next_changes], self._next_event
            piece = self._endpoint.pieces.find(self._watch.feed, changes, start, self._options)
            self._next_event += piece.event_count
            size_bytes += len(piece.data)
            if piece.is_framed:
                parts.append(piece.data)
            else:
                before, after = frame(changes, start, self._next_event, self._options)
                parts += (before, piece.data, after)
                self._use(piece)
            if self._next_event < len(changes.events):
                continue
            self._next_changes, self._next_event = self._next_changes + 1, 0
            if self._next_changes == len(self._unsent):
                self._set_unsent([])
            if was_inside_line:
                return

    def _set_unsent(self, changes: list[Changes]) -> None:
        senders = self._endpoint.senders
        if self._unsent and (others := senders.pop(id(self._unsent)) - 1):
            senders[id(self._unsent)] = others
        if changes:
            senders[id(changes)] = senders.get(id(changes), 0) + 1
        self._unsent, self._next_changes = changes, 0

    def _use(self, piece: Piece | None) -> None:
        if self._last_piece is not None:
            self._last_piece.users -= 1
        if piece is not None:
            piece.users += 1
        self._last_piece = piece

    def end(self) -> None:
        """See `Stream`."""
        self._is_ending = True
        self.is_ended = not self._next_event

    def close(self) -> None:
        """See `Stream`."""
        self._use(None)
        self._set_unsent([])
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
        return encode_notice(line, self._options)

    def _report_revision(self) -> list[bytes]:
        """Return a line with only the revision, if one is due.

        A search of the history can take long. Without lines, a client would time out, and begin the search again.
        """
        now = time.monotonic()
        if now < self._revision_due_at:
            return []
        self._revision_due_at = now + self._options.progress_seconds
        return [encode_notice({"revision": self._watch.revision}, self._options)]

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
