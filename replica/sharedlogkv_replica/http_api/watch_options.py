"""Parser of the query and the header fields of `GET /v1/watch`."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from sharedlogkv_replica.core.access.authorization import KeyRange, key_end
from sharedlogkv_replica.core.changes.moments import Moment
from sharedlogkv_replica.core.keys import check_key
from sharedlogkv_replica.core.reads.token import parse_token
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.errors import printable
from sharedlogkv_replica.http_api import listing, read_options
from sharedlogkv_replica.http_api.values import accepted_types
from sharedlogkv_replica.http_server.messages import Request
from sharedlogkv_replica.http_server.problems import RequestRefused
from sharedlogkv_replica.http_server.urls import parse_choice, parse_duration, parse_moment
from sharedlogkv_replica.service.watch import Start

PARAMETERS: Final = (
    frozenset({"key", "from", "previous", "progress"}) | listing.RANGE_PARAMETERS | read_options.PARAMETERS
)

DEFAULT_PROGRESS_SECONDS: Final = 5.0


@dataclass(frozen=True, slots=True)
class WatchOptions:
    """The watch that a client asks for.

    Attributes:
        key_range: the keys, including those that the caller may not read.
        key: the key, if the client watches a single one.
        after: the watch shows the events after this revision.
        with_previous: True if each event shows the value that it has replaced.
        progress_seconds: interval of the progress lines.
        is_event_stream: True for server-sent events, False for JSON lines.
        client_resumes: True if the client says that it resumes the watch, or is an `EventSource` that has done so.
    """

    key_range: KeyRange
    key: bytes | None
    after: Start
    with_previous: bool
    progress_seconds: float
    is_event_stream: bool
    client_resumes: bool


def parse_watch_options(request: Request, parameters: Mapping[str, bytes]) -> WatchOptions:
    """Return the options of a watch.

    Raises:
        RequestRefused: a parameter is not valid.
        InvalidToken: `from` is a malformed token.
    """
    key_range, key = parse_selection(parameters)
    last_event_id = request.headers.get(b"last-event-id")
    return WatchOptions(
        key_range,
        key,
        # A browser repeats the original URL when it reconnects, and adds the id of the last event.
        _parse_start("Last-Event-ID", last_event_id) if last_event_id else _parse_start("from", parameters.get("from")),
        parse_choice(parameters, "previous", ("true", "false")) == "true",
        parse_duration(parameters, "progress", minimum_seconds=1, maximum_seconds=60) or DEFAULT_PROGRESS_SECONDS,
        b"text/event-stream" in accepted_types(request),
        request.headers.get(b"slkv-resumes") == b"true" or bool(last_event_id),
    )


def parse_selection(parameters: Mapping[str, bytes]) -> tuple[KeyRange, bytes | None]:
    """Return the range that `key`, or `prefix`, `start` and `end` name; and `key`, if it is given."""
    if "key" not in parameters:
        return listing.parse_range(parameters), None
    key = check_key(parameters["key"])
    if parameters.keys() & listing.RANGE_PARAMETERS:
        raise RequestRefused("bad-request", "give either key, or prefix, start and end")
    return (key, key_end(key)), key


def _parse_start(name: str, text: bytes | None) -> Start:
    if text is None:
        return "now"
    if text.lower() == b"oldest":
        return "oldest"
    if b":" in text and (time_ms := parse_moment(text)) is not None:
        return Moment(time_ms)
    if b":" in text:
        return parse_token(text.decode("latin-1"))
    if not text.isdigit() or len(text) > 18:
        raise RequestRefused(
            "bad-request", f"{name} is {printable(text)!r}; it must be a revision, a token, a moment or oldest"
        )
    return Revision(int(text))
