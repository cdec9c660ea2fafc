"""`/v1/plan-locks/{id}`: `PUT` takes a lock, `POST` extends it, and `DELETE` releases it.

`core/writes/plan_locks.py` has the rules. Each request is a transaction without operations.
"""

import functools
from collections.abc import Callable
from typing import Final

import orjson

from sharedlogkv_replica.core.access.authorization import Action, allowed_ranges
from sharedlogkv_replica.core.writes.transactions import LockRequest, LockResult, Transaction, TransactionResult
from sharedlogkv_replica.http_api import listing
from sharedlogkv_replica.http_api.items import JSON_TYPE
from sharedlogkv_replica.http_api.lease_options import parse_lease_id
from sharedlogkv_replica.http_api.writes import WriteEndpoints
from sharedlogkv_replica.http_server.messages import NO_STORE, Answer, Request, Response
from sharedlogkv_replica.http_server.urls import NO_PARAMETERS, parse_query
from sharedlogkv_replica.service.state import StoreState

METHODS: Final = (b"PUT", b"POST", b"DELETE")


def route(
    writes: WriteEndpoints, state: StoreState, request: Request, query: bytes, lock_id: bytes
) -> Callable[[], Answer]:
    """See `Endpoint`. A lock covers only the keys that its user may write, so it can hinder no other tenant."""
    takes = request.method == b"PUT"
    key_range = listing.parse_range(parse_query(query, listing.RANGE_PARAMETERS if takes else NO_PARAMETERS))
    ranges = tuple(allowed_ranges(request.require_caller(), Action.WRITE, *key_range)) if takes else None
    lock = LockRequest(parse_lease_id(lock_id), ranges, releases=request.method == b"DELETE")
    state.require_leader("locks")
    return functools.partial(writes.send, request, Transaction((), lock=lock), functools.partial(_render, writes))


def _render(writes: WriteEndpoints, request: Request, result: TransactionResult) -> Response:
    document = {"lastPlanRevision": result.last_plan_revision} if isinstance(result, LockResult) else {}
    return Response(200, NO_STORE + JSON_TYPE + writes.result_headers(request, result), orjson.dumps(document))
