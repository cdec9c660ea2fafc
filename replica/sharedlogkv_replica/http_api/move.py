"""The routes below `/move` of the admin port. `admin.py` describes them."""

import base64
import functools
from collections.abc import Callable, Coroutine
from typing import Any, Final

import msgspec

from sharedlogkv.api.status import Successor
from sharedlogkv_replica.aio.tasks import start_task
from sharedlogkv_replica.core.move_pages import Cursor, Page
from sharedlogkv_replica.http_api.items import JSON_TYPE
from sharedlogkv_replica.http_server.messages import NO_STORE, Answer, PendingResponse, Request, Response
from sharedlogkv_replica.http_server.problems import RequestRefused
from sharedlogkv_replica.http_server.router import Endpoint
from sharedlogkv_replica.http_server.urls import parse_query
from sharedlogkv_replica.service.moves import Moves
from sharedlogkv_replica.service.permissions import ADMIN_OF_ALL

PAGE_PATH: Final = "/move/page"

_BINARY_TYPE: Final = b"Content-Type: application/octet-stream\r\n"
_Parameters = dict[str, str]


def build_move_endpoints(moves: Moves) -> list[Endpoint]:
    """Return the rows for the routing table."""

    def build(method: bytes, path: str, run: Callable[[Moves, Request, _Parameters], Answer], *names: str) -> Endpoint:
        def route(request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
            given = {
                name: value.decode(errors="replace") for name, value in parse_query(query, frozenset(names)).items()
            }
            return functools.partial(run, moves, request, given)

        return Endpoint((method,), path, ADMIN_OF_ALL, route)

    return [
        build(b"GET", "/move/content", _describe),
        build(b"GET", PAGE_PATH, _read_page, "cursor"),
        build(b"POST", PAGE_PATH, _load_page),
        build(b"POST", "/move/leave", _leave, "content", "topic", "topicId", "bootstrapServers", "decided"),
        build(b"POST", "/move/open", _open, "content"),
    ]


def _describe(moves: Moves, _request: Request, _given: _Parameters) -> Answer:
    content, keys = moves.describe_content()
    return Response(200, NO_STORE + JSON_TYPE, msgspec.json.encode({"content": content, "keys": keys}))


def _read_page(moves: Moves, _request: Request, given: _Parameters) -> Answer:
    page, following = moves.read_page(_parse_cursor(given["cursor"]) if given.get("cursor") else None)
    headers = NO_STORE + _BINARY_TYPE + b"SLKV-Keys: %d\r\n" % sum(bool(part.rev) for part in page.parts)
    if following is not None:
        headers += b"SLKV-Cursor: %b\r\n" % base64.urlsafe_b64encode(msgspec.msgpack.encode(following)).rstrip(b"=")
    return Response(200, headers, msgspec.msgpack.encode(page))


def _parse_cursor(text: str) -> Cursor:
    try:
        return msgspec.msgpack.decode(base64.urlsafe_b64decode(text + "=="), type=Cursor)
    except ValueError:  # msgspec's errors are ValueErrors
        raise RequestRefused("bad-request", "the cursor is not the SLKV-Cursor of a page") from None


def _load_page(moves: Moves, request: Request, _given: _Parameters) -> Answer:
    try:
        page = msgspec.msgpack.decode(request.body, type=Page)
    except (ValueError, RecursionError) as error:
        raise RequestRefused("bad-request", f"the body is not a page of a move: {str(error)[:200]}") from None
    return _answer_after(moves.load_page(page))


def _leave(moves: Moves, _request: Request, given: _Parameters) -> Answer:
    if given.get("decided", "false") not in ("true", "false"):
        raise RequestRefused("bad-request", f"decided is {given['decided'][:40]!r}; it must be true or false")
    successor = Successor(_require(given, "topic"), _require(given, "topicId"), given.get("bootstrapServers", ""))
    return _answer_after(
        moves.leave(successor, content=given.get("content"), is_decided=given.get("decided") == "true")
    )


def _open(moves: Moves, _request: Request, given: _Parameters) -> Answer:
    return _answer_after(moves.open(_require(given, "content")))


def _require(given: _Parameters, name: str) -> str:
    if not given.get(name):
        raise RequestRefused("bad-request", f"the parameter {name} is missing")
    return given[name]


def _answer_after(work: Coroutine[Any, Any, None]) -> Answer:
    def finish(_request: Request, pending: PendingResponse) -> Response:
        pending.future.result()
        return Response(200, NO_STORE)

    return PendingResponse(start_task(work), finish, abandonable=False)
