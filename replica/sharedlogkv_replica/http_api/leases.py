"""The endpoints below `/v1/leases`. docs/leases.md explains them.

Each request about one lease is a transaction with one operation, because only the leader knows the deadlines.
"""

import functools
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

import orjson

from sharedlogkv_replica.core.authorization import Action, Caller, is_allowed, key_end
from sharedlogkv_replica.core.leases import Leases
from sharedlogkv_replica.core.records import LEASE_ID_DIGITS, NO_LEASE, LeaseId
from sharedlogkv_replica.core.transactions import (
    DescribeLease,
    GrantLease,
    KeepLeaseAlive,
    LeaseState,
    RevokeLease,
    Transaction,
)
from sharedlogkv_replica.http_api import listing
from sharedlogkv_replica.http_api.items import JSON_TYPE, JsonObject, describe_key
from sharedlogkv_replica.http_api.lease_options import create_lease_id, parse_lease_id, parse_ttl
from sharedlogkv_replica.http_api.messages import NO_STORE, Answer, PendingResponse, Request, Response
from sharedlogkv_replica.http_api.problems import RequestRefused, refuse_fields
from sharedlogkv_replica.http_api.state_headers import lease_header
from sharedlogkv_replica.http_api.urls import NO_PARAMETERS, parse_query
from sharedlogkv_replica.http_api.writes import Writes

PAGE_PARAMETERS: Final = frozenset({"limit", "cursor"})

PAGE_SCAN_LEASES: Final = 4000
"""A page ends soon after it has passed over this many leases, even if none of them belongs to the caller."""
_CURSOR_DIGITS: Final = 4  # the cursor of such a page tells only this much of another user's lease

_LeaseOperation = GrantLease | KeepLeaseAlive | DescribeLease | RevokeLease


class LeaseEndpoints:
    """Grants, keeps alive, describes and revokes leases. Each `route_...` method is an `Endpoint.route`."""

    def __init__(self, writes: Writes) -> None:
        self._writes = writes

    def route_grant(self, request: Request, query: bytes, _: bytes) -> Callable[[], Answer]:
        """`POST /v1/leases?ttl=`."""
        ttl_seconds = parse_ttl(parse_query(query, frozenset({"ttl"})))
        if ttl_seconds is None:
            raise RequestRefused("bad-request", "a lease needs a time to live in seconds, as in /v1/leases?ttl=60")
        return self._route(request, b"", GrantLease(create_lease_id(request), ttl_seconds))

    def route_keepalive(self, request: Request, query: bytes, lease_id: bytes) -> Callable[[], Answer]:
        """`POST /v1/leases/{id}/keepalive`."""
        return self._route(request, query, KeepLeaseAlive(parse_lease_id(lease_id)))

    def route_describe(self, request: Request, query: bytes, lease_id: bytes) -> Callable[[], Answer]:
        """`GET /v1/leases/{id}`."""
        return self._route(request, query, DescribeLease(parse_lease_id(lease_id)))

    def route_revoke(self, request: Request, query: bytes, lease_id: bytes) -> Callable[[], Answer]:
        """`DELETE /v1/leases/{id}`."""
        return self._route(request, query, RevokeLease(parse_lease_id(lease_id)))

    def _route(self, request: Request, query: bytes, operation: _LeaseOperation) -> Callable[[], Answer]:
        parse_query(query, NO_PARAMETERS)
        refuse_fields(request, (b"if-match", b"if-none-match", b"if-unmodified-since"), "a lease has no version")
        self._writes.require_leader("leases")
        finish = functools.partial(self._finish, operation)
        return functools.partial(self._writes.send, request, Transaction((operation,)), finish)

    def _finish(self, operation: _LeaseOperation, request: Request, pending: PendingResponse) -> Response:
        result = self._writes.take_result(request, pending)
        headers, lease_id = self._writes.result_headers(request, result), operation.lease
        if isinstance(operation, RevokeLease):
            return Response(204, headers)
        headers = NO_STORE + JSON_TYPE + headers
        if isinstance(operation, GrantLease):
            headers += lease_header(lease_id) + b"Location: /v1/leases/%b\r\n" % lease_id.encode()
            return Response(201, headers, orjson.dumps({"id": lease_id, "ttl": operation.ttl_seconds}))
        state = result.results[0]
        assert isinstance(state, LeaseState), "these operations have no request id, so the result is not a repetition"
        document: JsonObject = {"id": lease_id, "ttl": state.ttl_seconds}
        if isinstance(operation, DescribeLease):
            caller = request.require_caller()
            readable = [key for key in state.keys if is_allowed(caller, Action.READ, key, key_end(key))]
            document |= {"remainingSeconds": round(state.remaining_seconds, 1), "keys": [*map(describe_key, readable)]}
        return Response(200, headers, orjson.dumps(document))


@dataclass(frozen=True, slots=True)
class LeasePageQuery:
    """One page of `GET /v1/leases`: up to `limit` leases whose ids are above `after`."""

    after: LeaseId
    limit: int


def parse_lease_page_query(parameters: Mapping[str, bytes]) -> LeasePageQuery:
    """Return the page that a query asks for. Raises `RequestRefused` if a parameter is not valid."""
    after = parse_lease_id(parameters["cursor"]) if "cursor" in parameters else NO_LEASE
    return LeasePageQuery(after, listing.parse_limit(parameters))


def render_lease_page(leases: Leases, page: LeasePageQuery, caller: Caller) -> bytes:
    """Return one page of the caller's leases as JSON: `leases`, and `cursor` if there may be more."""
    is_admin, last = is_allowed(caller, Action.ADMIN, b"", None), page.after
    found: list[JsonObject] = []
    document: JsonObject = {"leases": found}
    for count, (lease_id, lease) in enumerate(leases.scan(page.after)):
        if count >= PAGE_SCAN_LEASES and not lease_id.startswith(last[:_CURSOR_DIGITS]):
            document["cursor"] = last[:_CURSOR_DIGITS].ljust(LEASE_ID_DIGITS, "f")
            break
        if is_admin or lease.user == caller.name:
            if len(found) == page.limit:
                document["cursor"] = found[-1]["id"]
                break
            found.append({"id": lease_id, "ttl": lease.ttl_seconds})
        last = lease_id
    return orjson.dumps(document)
