"""`GET /v1/whoami` and `GET /v1/status`. They show no key, so a replica that is not ready answers them too."""

import functools
from collections.abc import Callable

import msgspec
import orjson

from sharedlogkv_replica.core.access.authorization import Action, Caller, allowed_ranges, is_allowed
from sharedlogkv_replica.http_api.items import JSON_TYPE, JsonObject, add_bytes
from sharedlogkv_replica.http_server.messages import NO_STORE, Answer, Request, Response
from sharedlogkv_replica.http_server.urls import NO_PARAMETERS, parse_query
from sharedlogkv_replica.service.service import Service


class SelfDescriptionEndpoints:
    """Describes the caller and the replica."""

    def __init__(self, service: Service, store_name: str) -> None:
        self._store_name = store_name
        self._state = service.state
        self._status = service.status
        self._encryption = {"encrypted": True} if service.backups.is_encrypted else {}

    def route_whoami(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        """Route `GET /v1/whoami`."""
        parse_query(query, NO_PARAMETERS)
        return functools.partial(self._render_caller, request)

    def route_status(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        """Route `GET /v1/status`."""
        parse_query(query, NO_PARAMETERS)
        return lambda: _render(msgspec.to_builtins(self._status.describe(request)))

    def _render_caller(self, request: Request) -> Response:
        caller = request.require_caller()
        return _render(
            {
                "user": caller.name,
                "read": _describe_ranges(caller, Action.READ),
                "write": _describe_ranges(caller, Action.WRITE),
                "monitor": is_allowed(caller, Action.MONITOR, b"", None),
                "writeMode": self._state.write_mode.value,
                "valueLimitBytes": self._state.value_limit_bytes,
                "store": self._store_name,
                **self._encryption,
            }
        )


def _describe_ranges(caller: Caller, action: Action) -> list[JsonObject]:
    ranges = []
    for start, end in allowed_ranges(caller, action, b"", None):
        document: JsonObject = {}
        add_bytes(document, "start", start)
        if end is not None:
            add_bytes(document, "end", end)
        ranges.append(document)
    return ranges


def _render(document: JsonObject) -> Response:
    return Response(200, NO_STORE + JSON_TYPE, orjson.dumps(document))
