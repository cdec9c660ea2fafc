"""Parser of the lease ids and times to live in requests, and the ids of new leases."""

import re
from collections.abc import Mapping
from typing import Final

from sharedlogkv_replica.core.lease.leases import MAX_TTL_SECONDS, MIN_TTL_SECONDS
from sharedlogkv_replica.core.records import LEASE_ID_DIGITS, NO_LEASE, LeaseId
from sharedlogkv_replica.errors import printable
from sharedlogkv_replica.http_api import preconditions
from sharedlogkv_replica.http_server.messages import Request
from sharedlogkv_replica.http_server.problems import RequestRefused
from sharedlogkv_replica.http_server.urls import parse_duration
from sharedlogkv_replica.service import request_ids

PARAMETERS: Final = frozenset({"lease", "ttl"})

_LEASE_ID: Final = re.compile(rb"[0-9a-f]{%d}" % LEASE_ID_DIGITS)


def parse_lease_options(request: Request, parameters: Mapping[str, bytes]) -> tuple[LeaseId, int]:
    """Return `Put.lease` and `Put.ttl_seconds` for the query of a `PUT`.

    Raises:
        RequestRefused: a parameter is not valid, or both are given.
    """
    ttl_seconds = parse_ttl(parameters)
    if ttl_seconds is None:
        return parse_lease_id(parameters["lease"]) if "lease" in parameters else NO_LEASE, 0
    if "lease" in parameters:
        raise RequestRefused("bad-request", "ttl creates a new lease, and lease names an existing one; use only one")
    return create_lease_id(request), ttl_seconds


def parse_ttl(parameters: Mapping[str, bytes]) -> int | None:
    """Return the parameter `ttl` in seconds; None if it is missing. Raises `RequestRefused` if it is not valid."""
    seconds = parse_duration(parameters, "ttl", minimum_seconds=MIN_TTL_SECONDS, maximum_seconds=MAX_TTL_SECONDS)
    if seconds is not None and not seconds.is_integer():
        raise RequestRefused("bad-request", f"ttl is {seconds:g}s; it must be a whole number of seconds")
    return None if seconds is None else int(seconds)


def parse_lease_id(text: bytes) -> LeaseId:
    """Return the lease id in `text`. Raises `RequestRefused` if it is not valid."""
    if not _LEASE_ID.fullmatch(text):
        detail = f"the lease id is {printable(text)!r}; it must be {LEASE_ID_DIGITS} hexadecimal digits in lower case"
        raise RequestRefused("bad-request", detail)
    return LeaseId(text.decode("ascii"))


def create_lease_id(request: Request, place: str = "") -> LeaseId:
    """Return the id of a lease that `request` creates. `place` tells several leases of one request apart."""
    idempotency_key = preconditions.parse_idempotency_key(request.headers)
    return request_ids.create_lease_id(user=request.require_caller().name, idempotency_key=idempotency_key, place=place)
