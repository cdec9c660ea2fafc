"""Long polls: `GET /v1/kv/{key}?wait=30s` waits until the key differs from the version in `If-None-Match`."""

from collections.abc import Mapping
from typing import Final

from sharedlogkv_replica.http_server.messages import Request
from sharedlogkv_replica.http_server.problems import RequestRefused
from sharedlogkv_replica.http_server.urls import parse_duration

MAX_WAIT_SECONDS: Final = 300


def parse_wait(request: Request, parameters: Mapping[str, bytes]) -> float | None:
    """Return the time in seconds for which a read may wait for a change; None if it is not a long poll.

    Raises:
        RequestRefused: `wait` is not valid, or does not fit the rest of the request.
    """
    wait_seconds = parse_duration(parameters, "wait", minimum_seconds=0, maximum_seconds=MAX_WAIT_SECONDS)
    if wait_seconds is not None and "revision" in parameters:
        raise RequestRefused("bad-request", "a past revision never changes; use either wait or revision")
    if wait_seconds is not None and b"if-none-match" not in request.headers:
        raise RequestRefused("bad-request", 'wait needs If-None-Match with the last ETag, or "0" for a missing key')
    return wait_seconds
