"""Parser of the query parameters that say how current a read must be, and how long it may wait."""

from collections.abc import Mapping
from typing import Final

from sharedlogkv_replica.core.reads.read_consistency import ConsistencyLevel
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.http_server.messages import Request
from sharedlogkv_replica.http_server.problems import RequestRefused
from sharedlogkv_replica.http_server.urls import parse_choice, parse_duration, parse_number
from sharedlogkv_replica.service.read_waits import ReadOptions

PARAMETERS: Final = frozenset({"consistency", "max_lag_ms", "timeout_ms"})
ACCEPT_DOUBT_FIELD: Final = b"slkv-accept-doubt"
_LEVELS: Final = tuple(level.value for level in ConsistencyLevel)
_LIMIT_SECONDS: Final = 3600


def parse_revision(parameters: Mapping[str, bytes]) -> Revision | None:
    """Return the revision to read; None for the present one. Raises `RequestRefused` if it is not valid."""
    number = parse_number(parameters, "revision", minimum=0, maximum=10**18 - 1)
    return None if number is None else Revision(number)


def accepts_doubt(request: Request) -> bool:
    """Return whether the caller asks for a past state even if a known loss may falsify it."""
    return request.headers.get(ACCEPT_DOUBT_FIELD, b"").lower() == b"true"


def parse_read_options(parameters: Mapping[str, bytes], defaults: ReadOptions) -> ReadOptions:
    """Return the options of one read. A client can shorten the default timeout, but not extend it.

    Raises:
        RequestRefused: a parameter is malformed, or does not fit the consistency level.
    """
    name = parse_choice(parameters, "consistency", _LEVELS)
    level = defaults.level if name is None else ConsistencyLevel(name)
    max_lag_seconds = parse_duration(parameters, "max_lag_ms", minimum_seconds=0, maximum_seconds=_LIMIT_SECONDS)
    if max_lag_seconds is not None and level is not ConsistencyLevel.BOUNDED:
        raise RequestRefused("bad-request", f"max_lag_ms requires consistency=bounded, and this read is {level.value}")
    timeout_seconds = parse_duration(parameters, "timeout_ms", minimum_seconds=0, maximum_seconds=_LIMIT_SECONDS)
    return ReadOptions(
        defaults.timeout_seconds if timeout_seconds is None else min(defaults.timeout_seconds, timeout_seconds),
        level,
        defaults.max_lag_ms if max_lag_seconds is None else round(max_lag_seconds * 1000),
    )
