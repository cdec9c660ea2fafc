"""Parses the query of `POST /connections/move`."""

import math
from collections.abc import Mapping
from typing import Final

from sharedlogkv.api.moves import MoveRequest
from sharedlogkv_replica.errors import printable
from sharedlogkv_replica.http_server.problems import RequestRefused
from sharedlogkv_replica.http_server.urls import parse_query

_PARAMETERS: Final = frozenset({"share", "by", "maxShare", "limit", "bounces"})
_MAX_CONNECTIONS: Final = 100_000


def parse_move_request(query: bytes) -> MoveRequest:
    """Return the request. Raises `RequestRefused` if `share` is missing, or a parameter is invalid."""
    given = {"share": b"", "by": b"load", "maxShare": b"1", "limit": b"100", "bounces": b"0"}
    given.update(parse_query(query, _PARAMETERS))
    if given["by"] not in (b"load", b"count"):
        raise RequestRefused("bad-request", f"by is {printable(given['by'])!r}; it must be load or count")
    return MoveRequest(
        share=_parse_number(given, "share", maximum=1),
        is_by_count=given["by"] == b"count",
        max_share=_parse_number(given, "maxShare", maximum=1),
        limit=int(_parse_number(given, "limit", maximum=_MAX_CONNECTIONS)),
        bounces=int(_parse_number(given, "bounces", maximum=_MAX_CONNECTIONS)),
    )


def _parse_number(given: Mapping[str, bytes], name: str, *, maximum: int) -> float:
    try:
        number = float(given[name])
    except ValueError:
        number = math.nan
    if not 0 <= number <= maximum:
        detail = f"{name} is {printable(given[name])!r}; it must be a number from 0 to {maximum}"
        raise RequestRefused("bad-request", detail)
    return number
