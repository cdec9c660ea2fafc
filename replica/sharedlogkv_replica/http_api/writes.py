"""Writes: sends the transaction of a request to the leader. `PUT` and `DELETE` of a key are the simplest cases.

`transactions.py` and `leases.py` build other transactions, and send them with the same `Writes`.
"""

import functools
import time
from collections.abc import Callable
from typing import Final

from sharedlogkv_replica.core.authorization import Action, is_allowed
from sharedlogkv_replica.core.batch_planner import READ_LIMIT_BYTES
from sharedlogkv_replica.core.records import NO_LEASE, LeaseId
from sharedlogkv_replica.core.revisions import revision_of
from sharedlogkv_replica.core.store import KEY_OVERHEAD_BYTES, prefix_end
from sharedlogkv_replica.core.transactions import (
    Condition,
    Delete,
    DescribeLease,
    Get,
    Operation,
    Put,
    Transaction,
    TransactionResult,
    WriteResult,
    is_read_only,
)
from sharedlogkv_replica.core.write_mode import WriteMode
from sharedlogkv_replica.errors import ReplicaError, StoreFull
from sharedlogkv_replica.http_api import lease_options, preconditions
from sharedlogkv_replica.http_api.clock import CoarseClock
from sharedlogkv_replica.http_api.counters import HttpCounters
from sharedlogkv_replica.http_api.messages import Answer, Deferred, PendingResponse, Request, Response
from sharedlogkv_replica.http_api.output import LARGE_BYTES
from sharedlogkv_replica.http_api.problems import RequestRefused, problem, refuse_fields
from sharedlogkv_replica.http_api.state_headers import etag_header, lag_header, later, lease_header, token_header
from sharedlogkv_replica.http_api.urls import NO_PARAMETERS, parse_query
from sharedlogkv_replica.replication.replica import Replica

_REPLAYED: Final = b"Idempotency-Replayed: true\r\n"


class Writes:
    """Writes through one replica.

    Args:
        replica: the replica.
        counters: measures the duration of writes.
        clock: `SLKV-Lag-Ms` is computed once per tick.
    """

    def __init__(self, replica: Replica, *, counters: HttpCounters, clock: CoarseClock) -> None:
        self._replica = replica
        self._counters = counters
        self._clock = clock
        self._written_headers = b""  # see `_build_written_headers`
        self._written_headers_tick = 0.0

    # --- all transactions ---

    def require_leader(self, feature: str) -> None:
        """Refuse a request for `feature` unless the store has a leader, and this replica is ready.

        Raises:
            RequestRefused: the store has no leader.
            NotReady: this replica cannot serve the request now.
        """
        mode = self._replica.write_mode
        if mode is not WriteMode.LEADER:
            raise RequestRefused("conditions-unsupported", _explain_write_mode(mode, feature))
        self._replica.require_ready()

    def send(
        self, request: Request, transaction: Transaction, finish: Callable[[Request, PendingResponse], Response]
    ) -> Answer:
        """Carry out `transaction` for the caller of `request`. `finish` makes the response with `take_result`.

        A read-only transaction gets no request id, so each repetition reads again. A transaction whose result may be
        large waits for room in the memory budget, and its response is long work.
        """
        caller, request_id = request.require_caller(), None
        idempotency_key = preconditions.parse_idempotency_key(request.headers)
        if idempotency_key is not None and not is_read_only(transaction):
            request_id = preconditions.build_request_id(idempotency_key, user=caller.name, transaction=transaction)
        is_admin = is_allowed(caller, Action.ADMIN, b"", None)
        transaction = Transaction(
            transaction.then, transaction.conditions, transaction.otherwise, request_id, caller.name, is_admin
        )
        result_bytes = self._estimate_result_bytes(transaction)
        if result_bytes < LARGE_BYTES:
            return PendingResponse(self._replica.write(transaction), finish, abandonable=False)
        return Deferred(
            functools.partial(self._send_deferred, request, transaction, finish), reserved_bytes=result_bytes
        )

    def _estimate_result_bytes(self, transaction: Transaction) -> int:
        """Return the size that the result may have, judged by the values in this replica's map."""
        store, size_bytes = self._replica.store, 0
        for operation in transaction.then + transaction.otherwise:
            if isinstance(operation, DescribeLease):
                size_bytes += store.leases.deletion_bytes.get(operation.lease) or 0
            elif isinstance(operation, Get) and operation.is_prefix:
                for key, (_, value) in store.scan(operation.key, prefix_end(operation.key)):
                    size_bytes += KEY_OVERHEAD_BYTES + len(key) + len(value)
                    if size_bytes >= LARGE_BYTES:  # the rest of the scan would be long work itself
                        return READ_LIMIT_BYTES
            elif isinstance(operation, Get) and not operation.keys_only:
                found = store.get(operation.key)
                size_bytes += 0 if found is None else len(found[1])
        return min(size_bytes, READ_LIMIT_BYTES)

    def _send_deferred(
        self, request: Request, transaction: Transaction, finish: Callable[[Request, PendingResponse], Response]
    ) -> PendingResponse:
        def defer_finish(_: Request, pending: PendingResponse) -> Deferred:
            return Deferred(functools.partial(finish, request, pending), needs_room=False, may_refuse=False)

        self._replica.require_ready()
        return PendingResponse(self._replica.write(transaction), defer_finish, abandonable=False)

    def take_result(self, request: Request, pending: PendingResponse) -> TransactionResult:
        """Return the result of a write that is done.

        Raises:
            RequestRefused: the `Idempotency-Key` belongs to another write.
            ReplicaError: an error of `Replica.write`.
        """
        self._counters.write_seconds.observe(time.monotonic() - pending.began_at)
        try:
            result: WriteResult = pending.future.result()
        except ReplicaError as error:
            if isinstance(error, StoreFull) and not is_allowed(request.require_caller(), Action.READ, b"", None):
                raise StoreFull("delete keys, or raise maxBytes") from None  # the sizes include other users' keys
            raise self._replica.explain(error) from None
        if not isinstance(result, TransactionResult):
            raise RequestRefused(
                "idempotency-key-reused",
                "an earlier write had this Idempotency-Key, and asked for something else; take a new one per write",
            )
        return result

    def result_headers(self, request: Request, result: TransactionResult) -> bytes:
        """Return the header lines of a result: token, lag, and whether it repeats an earlier one."""
        log_id = self._replica.log_id
        state = token_header(log_id, later(result.revision, request.token, log_id)) + lag_header(self._replica)
        return state + _REPLAYED if result.repeated else state

    # --- PUT and DELETE of a key ---

    def route(self, request: Request, query: bytes, key: bytes) -> Callable[[], Answer]:
        """Return the function that starts the write, after all checks that need no body.

        Raises:
            RequestRefused: the request is malformed, or this replica cannot serve it at all.
            NotReady: this replica cannot serve the request now.
        """
        if query or request.headers:
            begin = self._parse_options(request, query, key)
        else:
            begin = functools.partial(self._begin_plain, request, key)
        self._replica.require_ready()
        if self._replica.write_mode is WriteMode.READ_ONLY:
            raise RequestRefused("read-only", "this replica serves a log that others write; write there")
        return begin

    def _parse_options(self, request: Request, query: bytes, key: bytes) -> Callable[[], Answer]:
        """Check the query and the header fields, and return the function that starts the write."""
        parameters = parse_query(query, lease_options.PARAMETERS if request.method == b"PUT" else NO_PARAMETERS)
        mode = self._replica.write_mode
        refuse_fields(request, (b"if-unmodified-since",), "versions are numbers here, and have no date")
        if mode is not WriteMode.LEADER:
            if parameters:  # before the fields, because clients add an Idempotency-Key by themselves
                self.require_leader("leases and times to live (TTL)")
            refuse_fields(request, preconditions.FIELDS, _explain_write_mode(mode, "it"))
        if b"content-range" in request.headers:
            raise RequestRefused("bad-request", "a value is written as a whole: Content-Range is not possible")
        condition = preconditions.parse_condition(request.headers, key)
        preconditions.parse_idempotency_key(request.headers)
        lease_id, ttl_seconds = lease_options.parse_lease_options(request, parameters)
        return functools.partial(self._begin, request, key, condition, lease_id, ttl_seconds)

    def _begin_plain(self, request: Request, key: bytes) -> PendingResponse:
        """Start a write without options. This is a short cut for `_begin`: it needs neither user nor request id."""
        operation = Put(key, request.body) if request.method == b"PUT" else Delete(key)
        return PendingResponse(self._replica.write(Transaction((operation,))), self._finish, abandonable=False)

    def _begin(
        self, request: Request, key: bytes, condition: Condition | None, lease_id: LeaseId, ttl_seconds: int
    ) -> Answer:
        operation: Operation = (
            Put(key, request.body, lease_id, ttl_seconds) if request.method == b"PUT" else Delete(key)
        )
        transaction = Transaction((operation,))
        if condition is not None:
            transaction = Transaction((operation,), (condition,), otherwise=(Get(key, keys_only=True),))
        return self.send(request, transaction, functools.partial(self._finish, lease_id=lease_id))

    def _finish(self, request: Request, pending: PendingResponse, lease_id: LeaseId = NO_LEASE) -> Response:
        result = self.take_result(request, pending)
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
        token = f"SLKV-Token: {self._replica.log_id}:%d\r\n".encode("ascii")
        self._written_headers = token + lag_header(self._replica) + b'ETag: "%d"\r\n'
        self._written_headers_tick = self._clock.now


def _explain_write_mode(mode: WriteMode, feature: str) -> str:
    return f"only a store with writeMode Leader (--write-mode Leader) has {feature}, and this one is {mode.value}"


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
