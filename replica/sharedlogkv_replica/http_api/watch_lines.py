"""The lines of a watch as bytes. A line is encoded once for all watches that need it.

A transaction can be larger than the memory that is free, so its line is encoded in *pieces*:

| a piece has | it is shared by |
|---|---|
| a run of small events; for most transactions, the whole line | the watches of the same ranges |
| one large event | all watches |
"""

from typing import Final, final

import orjson

from sharedlogkv_replica.core.changes.feeds import Changes, Feed, sent_bytes
from sharedlogkv_replica.core.changes.history import History
from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.core.packed_origins import TIME_BYTES, PackedOrigin, time_of, user_of
from sharedlogkv_replica.core.storage.store import Event
from sharedlogkv_replica.http_api.items import JsonObject, add_origin, add_value, describe_event
from sharedlogkv_replica.http_api.watch_options import WatchOptions
from sharedlogkv_replica.service.watch_cache import Encoded, EncodedCache, Name


@final
class Piece(Encoded):
    """Consecutive events of one line.

    Attributes:
        data: the encoded events.
        event_count: their number.
        is_framed: True if `data` also has the bytes before and after the events (`frame`).
    """

    __slots__ = ("data", "event_count", "is_framed")

    def __init__(self, data: bytes, event_count: int, *, is_framed: bool) -> None:
        super().__init__(len(data))
        self.data: Final = data
        self.event_count: Final = event_count
        self.is_framed: Final = is_framed


@final
class PieceCache:
    """The latest pieces of the events of one history."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._pieces: EncodedCache[Piece] = EncodedCache()

    def find(self, feed: Feed, changes: Changes, start: int, options: WatchOptions) -> Piece:
        """Return the piece of `changes` that begins with the event at the index `start`."""
        event, with_previous, restarts = changes.events[start], options.with_previous, self._history.restarts
        is_large = sent_bytes(event, with_previous) >= LARGE_BYTES
        name: Name
        if is_large:  # with merged revisions, the previous value depends on the first revision of the line
            name = (event[0], restarts, event[1], with_previous and changes.first_revision)
        else:
            name = (feed, restarts, changes.first_revision, start, with_previous, options.is_event_stream)
        piece = self._pieces.get(name)
        if piece is None:
            if is_large:
                piece = Piece(orjson.dumps(_describe_event(event, with_previous)), 1, is_framed=False)
            else:
                piece = _encode_run(changes, start, options)
            self._pieces.add(name, piece)
        return piece

    def exchange(self, sent: Piece | None, sending: Piece | None) -> None:
        """See `EncodedCache.exchange`."""
        self._pieces.exchange(sent, sending)


def frame(changes: Changes, start: int, end: int, options: WatchOptions) -> tuple[bytes, bytes]:
    """Return the bytes of the line before and after its events from the index `start` up to `end`."""
    before = b"," if start else _begin_line(changes)
    if options.is_event_stream and not start:
        before = b"id: %d\ndata: %b" % (changes.revision, before)
    if end < len(changes.events):
        return before, b""
    return before, b"]}\n\n" if options.is_event_stream else b"]}\n"


def encode_notice(line: JsonObject, options: WatchOptions) -> bytes:
    """Return a line without events as JSON, or as a server-sent event (the HTML Standard, section 9.2)."""
    text = orjson.dumps(line)
    if not options.is_event_stream:
        return text + b"\n"
    if "error" in line:
        return b"event: problem\ndata: %b\n\n" % text
    return b"event: progress\nid: %b\ndata: %b\n\n" % (orjson.dumps(line["revision"]), text)


def _begin_line(changes: Changes) -> bytes:
    """Return the bytes of a line before its first event."""
    head = add_origin({"revision": changes.revision}, _find_origin(changes))
    return orjson.dumps(head)[:-1] + b',"events":['


def _find_origin(changes: Changes) -> PackedOrigin:
    """Return the origin of a transaction. Merged revisions have the latest time, and no user if they differ."""
    if changes.first_revision == changes.revision:
        return changes.events[0][4]
    origins = {event[4] for event in changes.events}
    latest = max(origins, key=time_of)
    return latest if len(set(map(user_of, origins))) == 1 else PackedOrigin(latest[:TIME_BYTES])


def _encode_run(changes: Changes, start: int, options: WatchOptions) -> Piece:
    """Return a piece with the events from `start` on, as long as they are small together."""
    events, with_previous = changes.events, options.with_previous
    end, size_bytes = start, 0
    while end < len(events) and (size_bytes := size_bytes + sent_bytes(events[end], with_previous)) < LARGE_BYTES:
        end += 1
    array = orjson.dumps([_describe_event(event, with_previous) for event in events[start:end]])
    before, after = frame(changes, start, end, options)
    return Piece(b"".join((before, array[1:-1], after)), end - start, is_framed=True)


def _describe_event(event: Event, with_previous: bool) -> JsonObject:
    key, rev, value, previous, _ = event
    document = describe_event(key, rev, value)
    if with_previous:
        document["previous"] = (
            None if previous is None else add_origin(add_value({}, previous[0], previous[1]), previous[2])
        )
    return document
