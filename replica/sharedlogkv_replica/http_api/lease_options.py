"""Parser of the lease ids and times to live in requests, and the ids of new leases."""

import re
import secrets
from collections.abc import Mapping
from typing import Final

from sharedlogkv_replica.core.leases import MAX_TTL_SECONDS, MIN_TTL_SECONDS
from sharedlogkv_replica.core.records import LEASE_ID_DIGITS, NO_LEASE, LeaseId
from sharedlogkv_replica.http_api import preconditions
from sharedlogkv_replica.http_api.messages import Request
from sharedlogkv_replica.http_api.problems import RequestRefused
from sharedlogkv_replica.http_api.urls import parse_duration, printable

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
    """Return the id of a lease that `request` creates. `place` tells several leases of one request apart.

    With an `Idempotency-Key`, every replica computes the same id. So a repetition is the same transaction.
    """
    idempotency_key = preconditions.parse_idempotency_key(request.headers)
    if idempotency_key is None:
        return LeaseId(secrets.token_hex(LEASE_ID_DIGITS // 2))
    parts = [request.require_caller().name.encode(), idempotency_key.encode(), place.encode()]
    return LeaseId(preconditions.digest(parts)[:LEASE_ID_DIGITS])
