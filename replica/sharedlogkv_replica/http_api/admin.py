"""Admin port for the kubelet, Prometheus and the operator.

Endpoints:
    GET /livez: Fails if the replica needs a restart. It needs no credentials.
    GET /readyz: Succeeds if clients should send requests here, and otherwise names the reason. It needs no credentials.
    GET /metrics: The metrics in Prometheus' text format. It needs `monitor`.
    GET /status: The status as JSON. It needs `monitor`.
    POST /leader/transfer?to=NAME: Moves the leadership to this replica, or without `to` to the first standby. 200 means
        that the leader has resigned, or that `to` already leads. After 503 or 504, the leader may still change.
        The chosen leader stays, even outside the zone of the partition's broker.
    POST /take-over?store=ID: Requests a take-over (docs/moving.md#take-over-a-topic). 202 means that the request is
        valid for 30 seconds. `/status` shows the new owner when the take-over has ended.
    POST /revisions/lost?through=REVISION: Makes the store skip revisions that its log has lost. `store.skippedTo` in
        `/status` shows the result. A repetition changes nothing.
    POST /loss/accept: Gives up the data that a damaged log lacks (`LogDamaged`). All replicas replay the log, and the
        store skips revisions. Without this warning, nothing happens.
    POST /writes/stop: Stops the writes and the expiry of leases: on this replica at once, and through the log on all.
    POST /writes/resume: Ends the stop.
    POST /connections/move?share=SHARE: Moves clients (docs/production.md#moving-clients) with this share of the load,
        or with `by=count` of the connections. It chooses at most `limit` connections, and by load none above
        `maxShare`. It also ends up to `bounces` new ones. The body of the 202 is the number of chosen connections.
    GET /move/content: The `content` of the map as a hash, and the number of its `keys`. A complete copy has the hash of
        its source. The operator moves a store to another topic with the requests below `/move`. They all need `admin`.
    GET /move/page?cursor=CURSOR: A page of a copy of the store, with `SLKV-Keys` keys. `SLKV-Cursor` names the next
        page, if there is one. It needs no log, but the writes must be stopped.
    POST /move/page: Loads such a page into a store that awaits a restore. A first page removes any earlier copy.
    POST /move/leave?topic=NAME&topicId=ID&bootstrapServers=SERVERS: Names the successor in the log, if the writes are
        stopped and the map has the optional `content`. With `decided=true`, this replica leaves at once, without a log.
    POST /move/open?content=HASH: Opens the copy to clients, if it has this content.
"""

import functools
import math
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from sharedlogkv.api.moves import MoveRequest
from sharedlogkv_replica.core.access.authorization import Action
from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.core.lost_revisions import MAX_LOST_REVISION
from sharedlogkv_replica.errors import NoLeader, printable
from sharedlogkv_replica.http_api.move import PAGE_PATH, build_move_endpoints
from sharedlogkv_replica.http_server import cors
from sharedlogkv_replica.http_server.messages import Answer, PendingResponse, Request, Response
from sharedlogkv_replica.http_server.problems import RequestRefused, problem
from sharedlogkv_replica.http_server.router import PUBLIC, READ_METHODS, Endpoint, Router
from sharedlogkv_replica.http_server.urls import parse_query
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.status import build_status
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.moves import Moves
from sharedlogkv_replica.service.permissions import Permission, Scope
from sharedlogkv_replica.service.status import MONITOR

_TEXT: Final = b"Content-Type: text/plain; charset=utf-8\r\nCache-Control: no-store\r\n"
_JSON: Final = b"Content-Type: application/json\r\nCache-Control: no-store\r\n"
_METRICS: Final = b"Content-Type: text/plain; version=0.0.4; charset=utf-8\r\nCache-Control: no-store\r\n"

_MOVE_PARAMETERS: Final = frozenset({"share", "by", "maxShare", "limit", "bounces"})
_MAX_MOVED_CONNECTIONS: Final = 100_000

_ADMIN: Final = Permission(Action.ADMIN, Scope.ALL_KEYS)


class AdminHandler:
    """Serves the admin port of one replica.

    Args:
        replica: the replica that the pages describe.
        metrics: returns all metrics in Prometheus' text format.
        guard: the guard of the admin port.
        move_clients: begins a move, and returns the number of chosen connections.

    Attributes:
        fields: names of the header fields that this handler reads.
        router: the endpoints.
    """

    def __init__(
        self,
        replica: Replica,
        *,
        metrics: Callable[[], bytes],
        guard: Guard,
        move_clients: Callable[[MoveRequest], int],
    ) -> None:
        self.fields = cors.FIELDS
        self.guard = guard
        self._replica = replica
        self._move_clients = move_clients
        self._moves = Moves(replica)
        endpoints = [
            _build_page("/livez", PUBLIC, self._livez),
            _build_page("/readyz", PUBLIC, self._readyz),
            _build_page("/metrics", MONITOR, lambda: Response(200, _METRICS, metrics())),
            _build_page("/status", MONITOR, lambda: Response(200, _JSON, msgspec.json.encode(build_status(replica)))),
            _build_command("/leader/transfer", _ADMIN, self._transfer, parameter="to"),
            _build_command("/take-over", _ADMIN, self._take_over, parameter="store"),
            _build_command("/revisions/lost", _ADMIN, self._skip_revisions, parameter="through"),
            _build_request("/loss/accept", replica.repairer.accept_loss),
            _build_request("/writes/stop", functools.partial(replica.write_path.request_stop, stops=True)),
            _build_request("/writes/resume", functools.partial(replica.write_path.request_stop, stops=False)),
            Endpoint((b"POST",), "/connections/move", _ADMIN, self._route_move),
            *build_move_endpoints(self._moves),
        ]
        self.router = Router(guard, endpoints)

    def find_body_limit_bytes(self, request: Request) -> int:
        """See `Handler`. Only a page of a move is a body."""
        return self._moves.page_limit_bytes if request.target.startswith(PAGE_PATH.encode()) else 0

    def fast_get(self, target: bytes, request: Request) -> bytes | None:
        """Return None: requests to this port are too rare for a fast path."""
        del target, request
        return None

    def describe_state(self, request: Request) -> bytes:
        """Return no header lines: these responses describe the replica, not the store."""
        del request
        return b""

    def authorize(self, request: Request) -> None:
        """See `Handler`."""
        self.router.authorize(request)

    def route(self, request: Request) -> Callable[[], Answer]:
        """See `Handler`."""
        return self.router.route(request)

    def _livez(self) -> Response:
        problem_text = self._replica.liveness_problem()
        return (
            Response(200, _TEXT, b"ok\n")
            if problem_text is None
            else Response(503, _TEXT, f"{problem_text}\n".encode())
        )

    def _readyz(self) -> Response:
        """Return 200 if clients should send requests here.

        A replica that stops or lacks a key still answers requests, but returns 503 here, so that no new clients come.
        """
        readiness = self._replica.readiness
        if readiness.ready and self._replica.is_moving_in:
            return Response(503, _TEXT, b"MovingIn: the store has not switched to this topic yet\n")
        if readiness.ready and readiness.reason is Reason.SERVING:
            return Response(200, _TEXT, b"ok\n")
        message = readiness.message if self.guard.is_open else "see /status"  # it may name brokers, topics and counts
        return Response(503, _TEXT, f"{readiness.reason.value}: {message}\n".encode())

    def _route_move(self, _request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        move = parse_move_request(query)
        return lambda: Response(202, _TEXT, b"%d\n" % self._move_clients(move))

    def _take_over(self, store_id: str) -> Response:
        """Request a take-over. `/status` shows when it has ended."""
        self._replica.take_over.request(store_id)
        return Response(202, _TEXT, b"requested\n")

    def _skip_revisions(self, text: str) -> Response:
        """Report lost revisions. `/status` shows when the store has skipped them."""
        if not (text.isascii() and text.isdigit() and len(text) <= 16 and 0 < int(text) <= MAX_LOST_REVISION):
            detail = (
                f"through is {text[:40]!r}; it must be the highest revision that clients may know, from 1 to 2^53-1"
            )
            raise RequestRefused("bad-request", detail)
        self._replica.skip_revisions(int(text))
        return Response(202, _TEXT, b"requested\n")

    def _transfer(self, successor: str) -> PendingResponse:
        """Transfer the leadership to `successor`, or to the best standby if it is empty."""
        return PendingResponse(self._replica.transfer(successor), _finish_transfer, abandonable=False)


def _build_page(path: str, permission: Permission | None, render: Callable[[], Response]) -> Endpoint:
    """Return an endpoint for GET and HEAD that ignores the query."""
    return Endpoint(READ_METHODS, path, permission, lambda *_: render)


def _build_request(path: str, begin: Callable[[], None]) -> Endpoint:
    """Return an endpoint for an admin's POST without parameters. `/status` shows the result of `begin`."""

    def run() -> Response:
        begin()
        return Response(202, _TEXT, b"requested\n")

    def route(_request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        parse_query(query, frozenset())
        return run

    return Endpoint((b"POST",), path, _ADMIN, route)


def _build_command(path: str, permission: Permission, run: Callable[[str], Answer], *, parameter: str) -> Endpoint:
    """Return an endpoint for POST. `run` gets the value of the query parameter, which is empty if it is missing."""

    def route(_request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        value = parse_query(query, frozenset({parameter})).get(parameter, b"")
        try:
            return functools.partial(run, value.decode("utf-8"))
        except UnicodeDecodeError as error:
            raise RequestRefused("bad-request", f"{parameter} is not UTF-8: {error}") from error

    return Endpoint((b"POST",), path, permission, route)


def _finish_transfer(request: Request, pending: PendingResponse) -> Response:
    """Return the response to a transfer.

    200 means that this leader has resigned. It does not know whether the successor has taken over yet.
    """
    del request
    try:
        pending.future.result()
    except NoLeader as error:
        return problem("not-leading", str(error))
    return Response(200, _TEXT, b"resigned\n")


def parse_move_request(query: bytes) -> MoveRequest:
    """Parse the query of `POST /connections/move`. Raises `RequestRefused` without `share`, or for an invalid value."""
    given = {"share": b"", "by": b"load", "maxShare": b"1", "limit": b"100", "bounces": b"0"}
    given.update(parse_query(query, _MOVE_PARAMETERS))
    if given["by"] not in (b"load", b"count"):
        raise RequestRefused("bad-request", f"by is {printable(given['by'])!r}; it must be load or count")
    return MoveRequest(
        share=_parse_number(given, "share", maximum=1),
        is_by_count=given["by"] == b"count",
        max_share=_parse_number(given, "maxShare", maximum=1),
        limit=int(_parse_number(given, "limit", maximum=_MAX_MOVED_CONNECTIONS)),
        bounces=int(_parse_number(given, "bounces", maximum=_MAX_MOVED_CONNECTIONS)),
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
