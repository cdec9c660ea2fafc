"""`GET /v1/watch`: streams the events of a range as JSON lines or as server-sent events. See docs/http-api.md#watches.

| line | when |
|---|---|
| `{"revision":7,"complete":true}` | first |
| `{"revision":8,"time":"...","user":"...","events":[...]}` | for each transaction with a key in the range |
| `{"revision":8}` | at regular intervals while the watch catches up and finds no event |
| `{"revision":9,"stalenessMs":730}` | when the watch has first caught up with the map, and then at regular intervals |
| `{"error":{...}}` | last, if the watch can't continue |

`service/watch.py` has the rules. A long line is sent in several parts (`watch_lines.py`), and is completed before the
watch ends.
"""

from collections.abc import Callable
from typing import Final

import orjson

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.changes.feeds import READ_BYTES
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.http_api.items import JsonObject
from sharedlogkv_replica.http_api.listing import filter_header
from sharedlogkv_replica.http_api.state_headers import state_headers
from sharedlogkv_replica.http_api.watch_lines import Piece, PieceCache, encode_notice, frame
from sharedlogkv_replica.http_api.watch_options import WatchOptions
from sharedlogkv_replica.http_server.messages import NO_STORE, Request, Response
from sharedlogkv_replica.http_server.problems import report_error
from sharedlogkv_replica.service.state import StoreState
from sharedlogkv_replica.service.watch import Watcher, WatchService

PATH: Final = "/v1/watch"

NO_BUFFERING: Final = NO_STORE + b"X-Accel-Buffering: no\r\n"  # nginx would hold the lines back
JSON_LINES_TYPE: Final = b"Content-Type: application/x-ndjson\r\n"
_EVENT_STREAM_TYPE: Final = b"Content-Type: text/event-stream\r\n"


class WatchEndpoint:
    """Starts watches.

    Args:
        watches: opens the watches.
        state: the state of the store, for the header of the response.

    Attributes:
        pieces: the encoded events that the watches share.
    """

    def __init__(self, watches: WatchService, state: StoreState) -> None:
        self.watches = watches
        self.pieces = PieceCache(watches.history)
        self._state = state

    def respond(self, request: Request, options: WatchOptions) -> Response:
        """Return the response whose body is the watch. It raises the errors of `WatchService.open`."""
        watcher = self.watches.open(
            request,
            options.key_range,
            after=options.after,
            with_previous=options.with_previous,
            needs_whole_range=options.key is not None,
        )
        content_type = _EVENT_STREAM_TYPE if options.is_event_stream else JSON_LINES_TYPE
        headers = state_headers(self._state) + filter_header(request.require_caller(), options.key_range)
        stream = WatchStream(self, watcher, options)
        # A move or a stop ends the connection with the watch. The client must not send a write on it just then.
        return Response(200, NO_BUFFERING + content_type + headers, close=True, stream=stream)


class WatchStream:
    """The body of one watch. It implements `Stream`."""

    def __init__(self, endpoint: WatchEndpoint, watcher: Watcher, options: WatchOptions) -> None:
        self.is_ended = False
        self._endpoint = endpoint
        self._watcher = watcher
        self._options = options
        self._next_changes = self._next_event = 0  # the client has got the watcher's unsent events up to this place
        self._last_piece: Piece | None = None  # the connection may still be sending it
        self._is_ending = False
        self._is_first_line_due = True
        self._revision_due_at = clock.monotonic() + options.progress_seconds
        watcher.request_progress()

    @property
    def is_resumable(self) -> bool:
        """See `Stream`."""
        return self._options.client_resumes and not self._is_first_line_due

    @property
    def held_bytes(self) -> int:
        """See `Stream`."""
        return self._watcher.held_bytes

    def start(self, on_ready: Callable[[], None]) -> None:
        """See `Stream`."""
        self._watcher.start(on_ready)

    def read(self) -> list[bytes]:
        """See `Stream`."""
        watcher, options = self._watcher, self._options
        parts = [self._make_first_line()] if self._is_first_line_due else []
        self._use(None)
        was_inside_line = self._next_event > 0
        if not was_inside_line:
            try:
                watcher.read()
            except ReplicaError as error:
                self.is_ended = True
                return [*parts, encode_notice({"error": orjson.Fragment(report_error(error).body)}, options)]
        self._take_events(parts)
        self.is_ended = self._is_ending and not self._next_event
        if watcher.unsent or was_inside_line:  # the next read checks access, and sends a due progress line
            watcher.wake()
        elif not watcher.is_current:
            return parts or self._report_revision()
        elif watcher.take_progress():
            parts.append(encode_notice(self._describe_progress(), options))
        return parts

    def _take_events(self, parts: list[bytes]) -> None:
        """Append about `READ_BYTES` of the unsent events to `parts`. A line that was begun earlier is the last one."""
        watcher, was_inside_line, size_bytes = self._watcher, self._next_event > 0, 0
        while watcher.unsent and size_bytes < READ_BYTES:
            changes, start = watcher.unsent[self._next_changes], self._next_event
            piece = self._endpoint.pieces.find(watcher.feed, changes, start, self._options)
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
            if self._next_changes == len(watcher.unsent):
                self._next_changes = 0
                watcher.mark_sent()
            if was_inside_line:
                return

    def _use(self, piece: Piece | None) -> None:
        self._endpoint.pieces.exchange(self._last_piece, piece)
        self._last_piece = piece

    def end(self) -> None:
        """See `Stream`."""
        self._is_ending = True
        self.is_ended = not self._next_event

    def close(self) -> None:
        """See `Stream`."""
        self._use(None)
        self._watcher.close()

    def _make_first_line(self) -> bytes:
        self._is_first_line_due = False
        line: JsonObject = {
            "revision": self._watcher.revision,
            "complete": self._endpoint.watches.history.has_every_change,
        }
        if self._watcher.take_progress():
            line |= self._describe_progress()
        return encode_notice(line, self._options)

    def _report_revision(self) -> list[bytes]:
        """Return a line with only the revision, if one is due.

        A search of the history can take long. Without lines, a client would time out, and begin the search again.
        """
        now = clock.monotonic()
        if now < self._revision_due_at:
            return []
        self._revision_due_at = now + self._options.progress_seconds
        return [encode_notice({"revision": self._watcher.revision}, self._options)]

    def _describe_progress(self) -> JsonObject:
        """Return the progress line, and request the next one."""
        self._watcher.request_progress(self._options.progress_seconds)
        return {"revision": self._watcher.revision, "stalenessMs": self._endpoint.watches.staleness_ms()}
