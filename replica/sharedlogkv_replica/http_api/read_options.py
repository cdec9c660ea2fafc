"""Parser of the query parameters that say how current a read must be, and how long it may wait."""

from collections.abc import Mapping
from typing import Final

from sharedlogkv_replica.core.read_consistency import ConsistencyLevel
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.http_api.problems import RequestRefused
from sharedlogkv_replica.http_api.urls import parse_number, printable
from sharedlogkv_replica.replication.reads import ReadOptions

PARAMETERS: Final = frozenset({"consistency", "max_lag_ms", "timeout_ms"})
_LIMIT_MS: Final = 3_600_000


def parse_revision(parameters: Mapping[str, bytes]) -> Revision | None:
    """Return the revision to read; None for the present one. Raises `RequestRefused` if it is not valid."""
    number = parse_number(parameters, "revision", minimum=0, maximum=10**18 - 1)
    return None if number is None else Revision(number)


def parse_read_options(parameters: Mapping[str, bytes], defaults: ReadOptions) -> ReadOptions:
    """Return the options of one read. A client can shorten the default timeout, but not extend it.

    Raises:
        RequestRefused: a parameter is malformed, or does not fit the consistency level.
    """
    level = defaults.level
    if "consistency" in parameters:
        name = parameters["consistency"]
        try:
            level = ConsistencyLevel(name.decode("latin-1"))
        except ValueError:
            levels = ", ".join(known.value for known in ConsistencyLevel)
            raise RequestRefused(
                "bad-request", f"consistency is {printable(name)!r}; it must be one of {levels}"
            ) from None
    max_lag_ms = parse_number(parameters, "max_lag_ms", minimum=0, maximum=_LIMIT_MS)
    if max_lag_ms is not None and level is not ConsistencyLevel.BOUNDED:
        raise RequestRefused("bad-request", f"max_lag_ms requires consistency=bounded, and this read is {level.value}")
    timeout_ms = parse_number(parameters, "timeout_ms", minimum=0, maximum=_LIMIT_MS)
    return ReadOptions(
        defaults.timeout_seconds if timeout_ms is None else min(defaults.timeout_seconds, timeout_ms / 1000),
        level,
        defaults.max_lag_ms if max_lag_ms is None else max_lag_ms,
    )
