"""etcd's JSON gateway: `POST /v3/kv/range` and the other routes call the same handlers as gRPC."""

import functools
import posixpath
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final, final
from urllib.parse import unquote_to_bytes

from google.protobuf.message import Message

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.errors import AccessDenied, ReplicaError
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.gateway.call import GatewayCall, find_body_limit_bytes
from sharedlogkv_replica.etcd_api.gateway.errors import GatewayRefused, build_error_response
from sharedlogkv_replica.etcd_api.gateway.probes import PROBE_PATHS, answer_probe
from sharedlogkv_replica.grpc_server.call import NO_DEADLINE, CallContext, Method, RpcCall, parse_authorization
from sharedlogkv_replica.grpc_server.framing import parse_timeout
from sharedlogkv_replica.grpc_server.status import INVALID_ARGUMENT, NOT_FOUND, UNIMPLEMENTED, StatusError
from sharedlogkv_replica.http_server import cors
from sharedlogkv_replica.http_server.messages import Answer, Request, Response
from sharedlogkv_replica.http_server.problems import report_error
from sharedlogkv_replica.http_server.urls import split_target
from sharedlogkv_replica.service.call import Call

_SERVICES: Final = {
    "etcdserverpb.KV": {
        "kv/range": "Range", "kv/put": "Put", "kv/deleterange": "DeleteRange", "kv/txn": "Txn",
        "kv/compaction": "Compact",
    },
    "etcdserverpb.Watch": {"watch": "Watch"},
    "etcdserverpb.Lease": {
        "lease/grant": "LeaseGrant", "lease/keepalive": "LeaseKeepAlive",
        "lease/revoke": "LeaseRevoke", "lease/timetolive": "LeaseTimeToLive", "lease/leases": "LeaseLeases",
        "kv/lease/revoke": "LeaseRevoke", "kv/lease/timetolive": "LeaseTimeToLive", "kv/lease/leases": "LeaseLeases",
    },
    "etcdserverpb.Cluster": {
        "cluster/member/list": "MemberList", "cluster/member/add": "MemberAdd", "cluster/member/remove": "MemberRemove",
        "cluster/member/update": "MemberUpdate", "cluster/member/promote": "MemberPromote",
    },
    "etcdserverpb.Maintenance": {
        "maintenance/alarm": "Alarm", "maintenance/status": "Status", "maintenance/defragment": "Defragment",
        "maintenance/hash": "Hash", "maintenance/hashkv": "HashKV", "maintenance/snapshot": "Snapshot",
        "maintenance/transfer-leadership": "MoveLeader", "maintenance/downgrade": "Downgrade",
    },
    "etcdserverpb.Auth": {
        "auth/status": "AuthStatus", "auth/authenticate": "Authenticate",
        "auth/enable": "AuthEnable", "auth/disable": "AuthDisable",
        "auth/user/add": "UserAdd", "auth/user/get": "UserGet", "auth/user/list": "UserList",
        "auth/user/delete": "UserDelete", "auth/user/changepw": "UserChangePassword",
        "auth/user/grant": "UserGrantRole", "auth/user/revoke": "UserRevokeRole",
        "auth/role/add": "RoleAdd", "auth/role/get": "RoleGet", "auth/role/list": "RoleList",
        "auth/role/delete": "RoleDelete", "auth/role/grant": "RoleGrantPermission",
        "auth/role/revoke": "RoleRevokePermission",
    },
    "v3lockpb.Lock": {"lock/lock": "Lock", "lock/unlock": "Unlock"},
    "v3electionpb.Election": {
        "election/campaign": "Campaign", "election/proclaim": "Proclaim", "election/leader": "Leader",
        "election/observe": "Observe", "election/resign": "Resign",
    },
    "sharedlogkv.Migration": {"sharedlogkv/raise-revision": "RaiseRevision"},
}  # fmt: skip
"""The methods of each service, by their paths below `_PREFIXES`."""
_PREFIXES: Final = ("/v3/", "/v3beta/")
_MESSAGE_NAMES: Final = {"Compact": "Compaction", "Observe": "Leader"}
"""Methods whose messages are not named `<method>Request` and `<method>Response`, with the prefix that they use."""

_METADATA_PREFIX: Final = b"grpc-metadata-"
_WEBSOCKET_FIELDS: Final = frozenset(
    b"connection upgrade sec-websocket-key sec-websocket-version sec-websocket-protocol cookie".split()
)
_TOKEN_FIELDS: Final = (b"grpc-metadata-token", b"grpc-metadata-authorization")
_TIMEOUT_FIELD: Final = b"grpc-timeout"


@dataclass(frozen=True, slots=True)
class _Route:
    method: Method
    request_type: type[Message]
    response_type: type[Message]


def _build_routes(methods: dict[bytes, Method]) -> Iterator[tuple[bytes, _Route | None]]:
    """Yield each path with its route; with None if the API lacks the method."""
    for service, names in _SERVICES.items():
        for path, name in names.items():
            method, messages = methods.get(f"/{service}/{name}".encode()), _MESSAGE_NAMES.get(name, name)
            # The schema lacks the messages of unsupported methods. The empty `StatusRequest` accepts any JSON object.
            types = [getattr(pb, messages + suffix, pb.StatusRequest) for suffix in ("Request", "Response")]
            for prefix in _PREFIXES:
                yield (prefix + path).encode(), None if method is None else _Route(method, *types)


@final
class Gateway:
    """Implements `Handler`.

    Args:
        context: the methods.
        find_health_problem: returns why clients should use another replica; empty if there is no reason.
        is_encrypted: True if the store's log is encrypted.

    Attributes:
        call_fields: the header fields that it reads on both versions of HTTP.
    """

    def __init__(self, context: CallContext, find_health_problem: Callable[[], str], *, is_encrypted: bool) -> None:
        self.guard = context.guard
        self._state = b"SLKV-Encrypted: true\r\n" if is_encrypted else b""  # for `slkv export-etcd`
        self.body_limit_bytes = find_body_limit_bytes(context)
        self._context = context
        self._find_health_problem = find_health_problem
        self._routes = dict(_build_routes(context.methods))
        self._metadata_names = {_METADATA_PREFIX + name: name for name in context.api.metadata_names}
        self.call_fields = cors.FIELDS | {_TIMEOUT_FIELD, *_TOKEN_FIELDS, *self._metadata_names}
        self.fields = self.call_fields | _WEBSOCKET_FIELDS
        self._timed_calls: list[RpcCall] = []

    def find_body_limit_bytes(self, request: Request) -> int:
        """See `Handler`."""
        return self.body_limit_bytes

    def authorize(self, request: Request) -> None:
        """See `Handler`. Check the credentials before the body is read, with a temporary call that is then dropped.

        The real call is admitted again in `_begin`. Only that call counts towards the rate limit.
        """
        route = self._find_route(request)
        if isinstance(route, _Route):
            carrier = self._build_carrier(request, route)
            call, carrier.call.carrier = carrier.call, None
            call.is_counted, call.may_wait = True, request.may_wait
            try:
                self._context.api.admit(call)
            except ReplicaError as error:
                raise self._refuse(error, is_stream=route.method.server_streams) from error
            request.caller = call.caller

    def route(self, request: Request) -> Callable[[], Answer]:
        """See `Handler`."""
        route = self._find_route(request)
        if not isinstance(route, _Route):
            return route
        return functools.partial(self._upgrade if _asks_for_websocket(request) else self._begin, request, route)

    def prepare(self, request: Request) -> GatewayCall | Response:
        """Return the call for a request of HTTP/2, whose body is yet to arrive, or else the whole response."""
        try:
            route = self._find_route(request)
            return self._build_call(request, route) if isinstance(route, _Route) else route()
        except Exception as error:  # noqa: BLE001 # a bug in the handler must not affect other requests
            return report_error(error)

    def describe_state(self, request: Request) -> bytes:
        """See `Handler`. etcd's responses have the state in their bodies."""
        return b""

    def fast_get(self, target: bytes, request: Request) -> bytes | None:
        """See `Handler`."""
        return None

    def sweep(self) -> None:
        """End the calls on HTTP/1.1 that have exceeded a timeout."""
        self._timed_calls = [call for call in self._timed_calls if not call.is_ended]
        for call in self._timed_calls:
            call.sweep(self.guard.clock.now)

    def _find_route(self, request: Request) -> _Route | Callable[[], Response]:
        """Return the route of a call, or the function that answers another request.

        Raises:
            RequestRefused: origin, path or method are not valid.
        """
        path, query = split_target(request.target)
        if request.method == b"GET" and path not in PROBE_PATHS and _asks_for_websocket(request):
            request.method = b"POST"  # it may write, which the check of the origin must know
        try:
            self._check_origin(request)
        except AccessDenied as denial:
            raise self._refuse(denial) from denial
        if path not in self._routes:
            path = unquote_to_bytes(path)
            clean = posixpath.normpath(b"/" + path.lstrip(b"/"))
            if clean != path and clean in self._routes and not path.endswith(b"/"):  # as from an endpoint with a slash
                return functools.partial(Response, 307, b"Location: %b\r\n" % clean)
        if path not in self._routes and path not in PROBE_PATHS:
            raise self._refuse(StatusError(NOT_FOUND, "Not Found"))
        methods = (b"GET", b"HEAD") if path in PROBE_PATHS else (b"POST",)
        if cors.is_preflight(request):
            return functools.partial(cors.preflight_response, b", ".join(methods))
        if request.method == b"OPTIONS":  # load balancers check a server's health like this
            return functools.partial(Response, 200, b"Allow: %b\r\n" % b", ".join(methods))
        if request.method not in methods:
            raise self._refuse(StatusError(UNIMPLEMENTED, "Method Not Allowed"))
        if path in PROBE_PATHS:
            request.keep_alive = request.keep_alive and self.guard.may_keep_alive(request)
            return functools.partial(answer_probe, path, query, self._find_health_problem)
        route = self._routes[path]
        if route is None:
            raise self._refuse(StatusError(UNIMPLEMENTED, f"this store has no {path.decode()}"))
        return route

    def _check_origin(self, request: Request) -> None:
        """Refuse a page of an origin that is not listed. Libraries for WebSocket name the port's own origin."""
        try:
            cors.check_origin(self.guard.policy, request, has_pages=_asks_for_websocket(request))
        except AccessDenied as denial:
            self.guard.audit.record_refusal(request, denial, key=b"")
            raise

    def _check_again(self, request: Request, call: Call) -> None:
        self._check_origin(request)
        self.guard.admit_and_log(call, check_rate=False)

    def _refuse(self, error: ReplicaError, *, is_stream: bool = False) -> GatewayRefused:
        return GatewayRefused(build_error_response(*self._context.describe_error(error), is_stream=is_stream))

    def _build_carrier(self, request: Request, route: _Route) -> GatewayCall:
        carrier = GatewayCall(
            self._context, request, route.method, route.request_type, route.response_type, self._state
        )
        tokens = [request.headers[field] for field in _TOKEN_FIELDS if field in request.headers]
        carrier.call.authorization = parse_authorization(tokens[0] if tokens else request.authorization)
        carrier.call.authority = request.host or b""
        return carrier

    def _build_call(self, request: Request, route: _Route) -> GatewayCall:
        carrier, headers = self._build_carrier(request, route), request.headers
        call = carrier.call
        call.check = functools.partial(self._check_again, request)
        call.metadata = {name: headers[field] for field, name in self._metadata_names.items() if field in headers}
        if headers.get(_TIMEOUT_FIELD):
            try:
                call.deadline = clock.monotonic() + parse_timeout(headers[_TIMEOUT_FIELD])
            except StatusError as error:
                call.fail(StatusError(INVALID_ARGUMENT, error.message))
        return carrier

    def _begin(self, request: Request, route: _Route) -> Answer:
        carrier = self._build_call(request, route)
        answer = carrier.begin()
        self._watch_timeouts(carrier.call)
        return answer

    def _upgrade(self, request: Request, route: _Route) -> Answer:
        # The module is loaded after the start (`program.py`).
        from sharedlogkv_replica.etcd_api.gateway import websocket  # noqa: PLC0415 # see above

        headers = websocket.accept_handshake(request)
        request.authorization = websocket.find_token(request) or request.authorization
        carrier = self._build_call(request, route)
        self._watch_timeouts(carrier.call)
        socket = websocket.WebSocket(carrier, self._context.transfers)
        return Response(101, headers, stream=socket, tunnel=socket)

    def _watch_timeouts(self, call: RpcCall) -> None:
        if not call.is_ended and (call.deadline != NO_DEADLINE or not call.route.is_long):
            self._timed_calls.append(call)


def _asks_for_websocket(request: Request) -> bool:
    """Return whether `request` asks for a WebSocket."""
    upgrade, connection = request.headers.get(b"upgrade", b""), request.headers.get(b"connection", b"")
    return b"websocket" in upgrade.lower() and b"upgrade" in connection.lower() and not request.http_1_0
