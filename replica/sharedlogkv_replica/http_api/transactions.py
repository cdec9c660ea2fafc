"""`POST /v1/txn`: turns a JSON document into a transaction, and its result into JSON. See docs/http-api.md."""

import functools
import itertools
import json
from collections.abc import Callable
from typing import Final

import msgspec
import orjson
from msgspec import UNSET, UnsetType

from sharedlogkv.inputs.saved import to_utf8
from sharedlogkv_replica.core.json_members import has_repeated_member, join_members
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.writes.transactions import (
    Condition,
    Delete,
    Get,
    Operation,
    OperationResult,
    Put,
    Transaction,
    TransactionResult,
    check_lengths,
)
from sharedlogkv_replica.http_api.items import JSON_TYPE, JsonObject, describe_item
from sharedlogkv_replica.http_api.lease_options import create_lease_id, parse_lease_id
from sharedlogkv_replica.http_api.transaction_schema import ConditionJson, OperationJson, TransactionJson
from sharedlogkv_replica.http_api.writes import WriteEndpoints
from sharedlogkv_replica.http_server.messages import NO_STORE, Answer, Request, Response
from sharedlogkv_replica.http_server.problems import RequestRefused, problem, refuse_fields
from sharedlogkv_replica.http_server.urls import NO_PARAMETERS, parse_query
from sharedlogkv_replica.service.state import StoreState

PATH: Final = "/v1/txn"

_MAX_OBJECTS: Final = 4096
"""Bounds the work for dropped lists, which `check_lengths` does not see."""

_DECODER: Final = msgspec.json.Decoder(TransactionJson)
_ANY_VERSION: Final[frozenset[Revision]] = frozenset()


class TransactionEndpoint:
    """Answers `POST /v1/txn`."""

    def __init__(self, writes: WriteEndpoints, state: StoreState) -> None:
        self._writes = writes
        self._state = state

    def route(self, request: Request, query: bytes, _: bytes) -> Callable[[], Answer]:
        """See `Endpoint`."""
        parse_query(query, NO_PARAMETERS)
        if request.headers:
            fields = (b"if-match", b"if-none-match", b"if-unmodified-since")
            refuse_fields(request, fields, 'the conditions of a transaction belong in its member "if"')
        self._state.require_leader("transactions")
        return functools.partial(self._begin, request)

    def _begin(self, request: Request) -> Answer:
        transaction, has_else = parse_transaction(request)
        return self._writes.send(request, transaction, functools.partial(self._render, transaction, has_else))

    def _render(
        self, transaction: Transaction, has_else: bool, request: Request, result: TransactionResult
    ) -> Response:
        state = self._writes.result_headers(request, result)
        if not result.succeeded and not has_else:
            detail = f"a condition does not hold at revision {result.revision}; nothing was written"
            return problem("precondition-failed", detail, state=state)
        branch = transaction.then if result.succeeded else transaction.otherwise
        results = [
            _result_json(operation, each, result.revision)
            for operation, each in zip(branch, result.results, strict=False)  # a repetition has no results
        ]
        document = {"succeeded": result.succeeded, "revision": result.revision, "results": results}
        return Response(200, NO_STORE + JSON_TYPE + state, orjson.dumps(document))


def _result_json(operation: Operation, result: OperationResult, revision: Revision) -> JsonObject:
    if isinstance(operation, Put):
        return {"version": revision, "lease": operation.lease} if operation.lease else {"version": revision}
    if isinstance(operation, Delete):
        return {} if result is None else {"deleted": result}
    assert isinstance(result, list), "the operation is a `Get`"
    return {"items": [describe_item(key, rev, value) for key, rev, value in result]}


def parse_transaction(request: Request) -> tuple[Transaction, bool]:
    """Return the transaction in the body of `request`, and whether the document has the member `else`.

    Raises:
        RequestRefused: the body is not a valid transaction.
        TransactionTooLarge: a list is too long. This is checked first, because parsing it would block the event loop.
    """
    text = to_utf8(request.body)
    try:
        document = _DECODER.decode(text)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise RequestRefused("bad-request", f"the body is not a transaction: {str(error)[:200]}") from None
    check_lengths(document.conditions, document.then, document.otherwise or ())
    if has_repeated_member(text):
        _check_repeated_members(text)
    conditions = [_parse_condition(each, f"if[{at}]") for at, each in enumerate(document.conditions)]
    then = [_parse_operation(each, f"then[{at}]", request) for at, each in enumerate(document.then)]
    otherwise = [_parse_operation(each, f"else[{at}]", request) for at, each in enumerate(document.otherwise or ())]
    return Transaction(tuple(then), tuple(conditions), tuple(otherwise)), document.otherwise is not UNSET


def _check_repeated_members(text: bytes) -> None:
    """Raise `RequestRefused` if the decoder has dropped a condition or an operation."""
    numbers = itertools.count()

    def join(pairs: list[tuple[str, object]]) -> dict[str, object]:
        if next(numbers) > _MAX_OBJECTS:
            raise ValueError("its repeated members have too many entries")
        return join_members(pairs)

    try:
        json.loads(text, object_pairs_hook=join)
    except ValueError as error:
        raise RequestRefused("bad-request", f"the body is not a transaction: {error}") from None


def _parse_condition(document: ConditionJson, place: str) -> Condition:
    key = _parse_bytes(document.key, document.key_base64, place)
    value = _parse_bytes(document.value, document.value_base64, place)
    version, exists, lease = document.version, document.exists, document.lease
    if key is None or (version is UNSET and exists is UNSET and value is None and lease is UNSET):
        raise _invalid(place, 'a condition needs "key", and one of "version", "exists", "value" and "lease"')
    if version == 0:
        raise _invalid(place, 'the version 0 never matches; for a key that does not exist, use "exists": false')
    match = _ANY_VERSION if exists is True else None
    return Condition(
        key,
        match if version is UNSET else frozenset((Revision(version),)),
        _ANY_VERSION if exists is False else None,
        value,
        None if lease is UNSET else parse_lease_id(lease.encode()),
    )


def _parse_operation(document: OperationJson, place: str, request: Request) -> Operation:
    put = _parse_bytes(document.put, document.put_base64, place)
    delete = _parse_bytes(document.delete, document.delete_base64, place)
    get = _parse_bytes(document.get, document.get_base64, place)
    keys = [key for key in (put, delete, get) if key is not None]
    if len(keys) != 1:
        raise _invalid(place, 'an operation needs exactly one of "put", "delete" and "get"')
    key = keys[0]
    value = _parse_bytes(document.value, document.value_base64, place)
    lease, ttl = document.lease, document.ttl
    if put is None:
        if value is not None or lease is not UNSET or ttl is not UNSET:
            raise _invalid(place, 'only a put has "value", "lease" or "ttl"')
        return Get(key, document.prefix) if delete is None else Delete(key, document.prefix)
    if value is None or document.prefix:
        raise _invalid(place, 'a put needs "value", and has no "prefix"')
    if ttl is UNSET:
        return Put(key, value) if lease is UNSET else Put(key, value, parse_lease_id(lease.encode()))
    if lease is not UNSET:
        raise _invalid(place, '"ttl" creates a new lease, and "lease" names an existing one; use only one')
    return Put(key, value, create_lease_id(request, place), ttl)


def _parse_bytes(text: str | UnsetType, decoded: bytes | UnsetType, place: str) -> bytes | None:
    """Return the bytes of a member that may be given as text or in base64; None if it is missing."""
    if text is UNSET:
        return None if decoded is UNSET else decoded
    if decoded is not UNSET:
        raise _invalid(place, "a member is given both as text and in base64")
    return text.encode()


def _invalid(place: str, detail: str) -> RequestRefused:
    return RequestRefused("bad-request", f"{place}: {detail}")
