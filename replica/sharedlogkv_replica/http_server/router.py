"""Routing table of a port. Each endpoint declares the permission that it needs, and the router checks it.

A client gets the first of these errors. None of them depends on the content of the store.

    1. 403: the origin of the page is neither listed nor the port's own.
    2. 401: the credentials are not valid.
    3. 429: the caller exceeds a limit.
    4. 400, 404, 405, 414: path, method or key are not valid.
    5. 403: the caller lacks the permission.
"""

import functools
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, final

from sharedlogkv_replica.core.access.authorization import Action
from sharedlogkv_replica.core.keys import check_key
from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES
from sharedlogkv_replica.errors import AccessDenied
from sharedlogkv_replica.http_server import cors
from sharedlogkv_replica.http_server.messages import Answer, Request
from sharedlogkv_replica.http_server.problems import RequestRefused
from sharedlogkv_replica.http_server.urls import percent_decode, split_target
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.permissions import Permission, Scope, require_permission, require_read_for_condition

READ_METHODS: Final = (b"GET", b"HEAD")
_KEY: Final = "{key}"
_ID: Final = "{id}"


PUBLIC: Final = None
"""In place of a permission: the endpoint needs no credentials."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """One row of a routing table.

    Attributes:
        methods: the methods.
        path: the path. `{key}` at its end stands for the rest of the request's path, and `{id}` for one segment.
        permission: the permission that a caller needs, or `PUBLIC`.
        route: takes the request, its query, and its key or id, which is empty if the path has none. See
            `Handler.route`.
    """

    methods: tuple[bytes, ...]
    path: str
    permission: Permission | None
    route: Callable[[Request, bytes, bytes], Callable[[], Answer]]


@final
class Router:
    """Passes each request that `guard` and the caller's rules allow to one of `endpoints`.

    With `has_pages`, the port serves web pages, and accepts their requests (`cors.check_origin`).
    """

    def __init__(self, guard: Guard, endpoints: Sequence[Endpoint], *, has_pages: bool = False) -> None:
        self._has_pages = has_pages
        self.endpoints = endpoints
        self._guard = guard
        self._check = self._check_again  # bound once for all requests
        self._key_paths = [each.path.removesuffix(_KEY).encode() for each in endpoints if each.path.endswith(_KEY)]
        self._id_paths = {each.path.partition(_ID)[0].encode() for each in endpoints if _ID in each.path}
        self._by_path: dict[bytes, dict[bytes, Endpoint]] = {}
        for endpoint in endpoints:
            by_method = self._by_path.setdefault(endpoint.path.removesuffix(_KEY).encode(), {})
            by_method.update(dict.fromkeys(endpoint.methods, endpoint))

    def route(self, request: Request) -> Callable[[], Answer]:
        """See `Handler.route`."""
        endpoint, query, key = self._admit(request, check_rate=True)
        answer = endpoint.route(request, query, key)
        if endpoint.permission is not None and endpoint.permission.action is Action.ADMIN:
            return functools.partial(self._run_command, request, query, answer)
        return answer

    def authorize(self, request: Request) -> None:
        """See `Handler.authorize`."""
        self._admit(request, check_rate=False)

    def _check_again(self, call: Call) -> None:
        assert isinstance(call, Request), "the router has admitted it"
        self.authorize(call)

    def _run_command(self, request: Request, query: bytes, answer: Callable[[], Answer]) -> Answer:
        self._guard.audit.record_command(request, query=query)
        return answer()

    def _admit(self, request: Request, *, check_rate: bool) -> tuple[Endpoint, bytes, bytes]:
        """Make all checks, and set `request.caller`. Return the result of `_match`."""
        guard, key = self._guard, b""
        try:
            if request.headers:
                cors.check_origin(guard.policy, request, has_pages=self._has_pages)
            try:
                endpoint, query, key = self._match(request)
            except RequestRefused:
                guard.admit(request, check_rate=check_rate)  # 401 and 429 take precedence
                raise
            request.endpoint = endpoint.path
            if endpoint.permission is None:
                request.keep_alive = request.keep_alive and guard.may_keep_alive(request)
            else:
                caller = guard.admit(request, check_rate=check_rate)
                require_permission(caller, endpoint.permission, key)
                has_condition = b"if-match" in request.headers or b"if-none-match" in request.headers
                if has_condition and endpoint.permission.scope is Scope.KEY:
                    require_read_for_condition(caller, key)
                request.caller = caller
                request.check = self._check
        except AccessDenied as denial:
            guard.refuse(request, denial, key=key)
        return endpoint, query, key

    def _match(self, request: Request) -> tuple[Endpoint, bytes, bytes]:
        """Return the endpoint, the query, and the key or id of `request`.

        Raises:
            RequestRefused: path, method or key are not valid.
        """
        path, query = split_target(request.target)
        path, parameter = self._split_path(path)
        by_method = self._by_path.get(path)
        if by_method is None:
            paths = ", ".join(sorted({each.path for each in self.endpoints}))
            raise RequestRefused("no-such-path", f"the paths of this port are {paths}")
        endpoint = by_method.get(request.method)
        if endpoint is not None:
            return endpoint, query, _parse_key(parameter) if path in self._key_paths else parameter
        methods = b", ".join(sorted(by_method))
        if cors.is_preflight(request):
            return _build_preflight(methods), query, b""
        detail = f"{request.method.decode('ascii')} is not possible here; use {methods.decode()}"
        raise RequestRefused("method-not-allowed", detail, headers=b"Allow: %b\r\n" % methods)

    def _split_path(self, path: bytes) -> tuple[bytes, bytes]:
        """Return the path as the table has it, and the encoded key or the id in it."""
        for key_path in self._key_paths:
            if path.startswith(key_path):
                return key_path, path[len(key_path) :]
        for id_path in self._id_paths:
            if path.startswith(id_path):
                segment, slash, rest = path[len(id_path) :].partition(b"/")
                return id_path + _ID.encode() + slash + rest, segment
        return path, b""


def _build_preflight(methods: bytes) -> Endpoint:
    return Endpoint((b"OPTIONS",), "", PUBLIC, lambda *_: functools.partial(cors.preflight_response, methods))


def _parse_key(text: bytes) -> bytes:
    """Return the key in the rest of a path.

    Raises:
        RequestRefused: users cannot have such a key.
    """
    key = percent_decode(text)
    if key is None:
        raise RequestRefused(
            "key-invalid", "the key holds a '%' without two hexadecimal digits; spell a percent sign %25"
        )
    if not key:
        raise RequestRefused("key-invalid", "the key is empty; to list keys, ask for /v1/kv")
    if len(key) > KEY_LIMIT_BYTES:
        raise RequestRefused("uri-too-long", f"the key has {len(key)} bytes; at most {KEY_LIMIT_BYTES} are possible")
    return check_key(key)
