"""`PUT` and `DELETE` of a key, and the way of every write through an HTTP connection.

`transactions.py` and `leases.py` build other transactions, and send them with the same `WriteEndpoints`.
"""

import functools
from collections.abc import Callable
from typing import Final, TypeAlias

import msgspec

from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.core.records import NO_LEASE, LeaseId
from sharedlogkv_replica.core.revisions import revision_of
from sharedlogkv_replica.core.writes.transactions import (
    Condition,
    Delete,
    Get,
    LockRequest,
    LockResult,
    Operation,
    Put,
    Transaction,
    TransactionResult,
)
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.http_api import lease_options, preconditions
from sharedlogkv_replica.http_api.state_headers import etag_header, lag_header, later, lease_header, token_header
from sharedlogkv_replica.http_server.messages import Answer, Deferred, PendingResponse, Request, Response
from sharedlogkv_replica.http_server.problems import RequestRefused, problem, refuse_fields
from sharedlogkv_replica.http_server.urls import NO_PARAMETERS, parse_query
from sharedlogkv_replica.service.service import Service
from sharedlogkv_replica.service.writes import CheckedWrite

LOCK_FIELD: Final = b"slkv-plan-lock"
_REPLAYED: Final = b"Idempotency-Replayed: true\r\n"


_Render: TypeAlias = Callable[[Request, TransactionResult], Response]


class WriteEndpoints:
    """Sends the writes of HTTP requests to the service."""

    def __init__(self, service: Service) -> None:
        self._state = service.state
        self._writes = service.writes
        self._clock = service.guard.clock  # `SLKV-Lag-Ms` is computed once per tick
        self._written_headers = b""  # see `_build_written_headers`
        self._written_headers_tick = 0.0

    # --- all transactions ---

    def send(self, request: Request, transaction: Transaction, render: _Render) -> Answer:
        """Carry out `transaction` for the caller of `request`. `render` makes the response from the result.

        A transaction whose result may be large waits for room in the memory budget, and its response is long work.
        """
        idempotency_key = preconditions.parse_idempotency_key(request.headers)
        if transaction.lock is None and (lock_id := request.headers.get(LOCK_FIELD)) is not None:
            transaction = msgspec.structs.replace(transaction, lock=LockRequest(lease_options.parse_lease_id(lock_id)))
        write = self._writes.check(request, transaction, idempotency_key=idempotency_key)
        finish = functools.partial(self._finish, write, render)
        if write.result_bytes < LARGE_BYTES:
            return PendingResponse(self._writes.send(write), finish, abandonable=False)
        return Deferred(
            functools.partial(self._send_deferred, request, write, finish), reserved_bytes=write.result_bytes
        )

    def _send_deferred(
        self, request: Request, write: CheckedWrite, finish: Callable[[Request, PendingResponse], Response]
    ) -> PendingResponse:
        def defer_finish(request: Request, pending: PendingResponse) -> Deferred:
            return Deferred(functools.partial(finish, request, pending), needs_room=False, may_refuse=False)

        self._writes.confirm(request, write)
        return PendingResponse(self._writes.send(write), defer_finish, abandonable=False)

    def _finish(self, write: CheckedWrite, render: _Render, request: Request, pending: PendingResponse) -> Response:
        result = self._writes.take_result(request, pending.future, began_at=pending.began_at, write=write)
        if not result.succeeded and isinstance(result, LockResult):
            detail = "the plan's lock has ended, or another plan holds one of its keys; nothing was written"
            return problem("precondition-failed", detail, state=self.result_headers(request, result))
        return render(request, result)

    def result_headers(self, request: Request, result: TransactionResult) -> bytes:
        """Return the header lines of a result: token, lag, and whether it repeats an earlier one."""
        token_id = self._state.token_id
        state = token_header(token_id, later(result.revision, request.token, token_id)) + lag_header(self._state)
        return state + _REPLAYED if result.repeated else state

    # --- PUT and DELETE of a key ---

    def route(self, request: Request, query: bytes, key: bytes) -> Callable[[], Answer]:
        """Return the function that starts the write, after all checks that need no body.

        Raises:
            RequestRefused: the request is malformed.
            NotReady, ReadOnlyStore, NeedsLeaderMode: this replica can't carry out such a write.
        """
        if query or request.headers:
            begin = self._parse_options(request, query, key)
        else:
            begin = functools.partial(self._begin_plain, request, key)
        self._state.require_writable()
        return begin

    def _parse_options(self, request: Request, query: bytes, key: bytes) -> Callable[[], Answer]:
        """Check the query and the header fields, and return the function that starts the write."""
        parameters = parse_query(query, lease_options.PARAMETERS if request.method == b"PUT" else NO_PARAMETERS)
        refuse_fields(request, (b"if-unmodified-since",), "versions are numbers here, and have no date")
        if self._state.write_mode is not WriteMode.LEADER:
            if parameters:  # before the fields, because clients add an Idempotency-Key by themselves
                self._state.require_leader("leases and times to live (TTL)")
            refuse_fields(request, preconditions.FIELDS, self._state.explain_write_mode("it"))
        if b"content-range" in request.headers:
            raise RequestRefused("bad-request", "a value is written as a whole: Content-Range is not possible")
        condition = preconditions.parse_condition(request.headers, key)
        preconditions.parse_idempotency_key(request.headers)
        lease_id, ttl_seconds = lease_options.parse_lease_options(request, parameters)
        return functools.partial(self._begin, request, key, condition, lease_id, ttl_seconds)

    def _begin_plain(self, request: Request, key: bytes) -> PendingResponse:
        """Start a write without options. This is a short cut for `_begin`."""
        future = self._writes.send_plain(request, key, request.body if request.method == b"PUT" else None)
        return PendingResponse(future, self._finish_plain, abandonable=False)

    def _finish_plain(self, request: Request, pending: PendingResponse) -> Response:
        return self._render(request, self._writes.take_result(request, pending.future, began_at=pending.began_at))

    def _begin(
        self, request: Request, key: bytes, condition: Condition | None, lease_id: LeaseId, ttl_seconds: int
    ) -> Answer:
        operation: Operation = (
            Put(key, request.body, lease_id, ttl_seconds) if request.method == b"PUT" else Delete(key)
        )
        transaction = Transaction((operation,))
        if condition is not None:
            transaction = Transaction((operation,), (condition,), otherwise=(Get(key, keys_only=True),))
        return self.send(request, transaction, functools.partial(self._render, lease_id=lease_id))

    def _render(self, request: Request, result: TransactionResult, lease_id: LeaseId = NO_LEASE) -> Response:
        revision = result.revision
        if result.has_records and not lease_id:
            if self._written_headers_tick != self._clock.now:
                self._build_written_headers()
            return Response(204, self._written_headers % (revision, revision))
        state = self.result_headers(request, result)
        if not result.succeeded:
            return _report_failed_condition(result, state)
        return Response(204, state + etag_header(revision) + lease_header(lease_id))

    def _build_written_headers(self) -> None:
        """Prepare the headers that all successful writes until the next tick share, except for two revisions."""
        token = f"SLKV-Token: {self._state.token_id}:%d\r\n".encode("ascii")
        self._written_headers = token + lag_header(self._state) + b'ETag: "%d"\r\n'
        self._written_headers_tick = self._clock.now


def _report_failed_condition(result: TransactionResult, state: bytes) -> Response:
    """Return the response to a write whose condition failed.

    It tells the key's version, so it is also a read. Its token covers the map in which the leader checked the
    condition.
    """
    if result.repeated:
        detail = "the condition failed for the first request with this Idempotency-Key; nothing was written"
        return problem("precondition-failed", detail, state=state)
    items = result.results[0]
    if not isinstance(items, list) or not items:
        return problem("precondition-failed", "there is no such key; nothing was written", state=state)
    version = revision_of(items[0][1])
    detail = f"the key has version {version}; nothing was written"
    return problem("precondition-failed", detail, headers=etag_header(version), state=state)
