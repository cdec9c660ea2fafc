"""Data API: the table of its endpoints. docs/http-api.md explains it, openapi.yaml defines it.

Path, method, key and conditions are checked before the readiness. So a client learns of these mistakes even from a
replica that is not ready.
"""

import functools
import importlib.resources
from collections.abc import Callable
from typing import Final

from sharedlogkv_replica.core.access.authorization import Action
from sharedlogkv_replica.core.writes.branch_rules import request_limit_bytes
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.http_api import (
    backup,
    changes,
    console,
    key_tree,
    leases,
    past,
    plan_locks,
    preconditions,
    read_options,
    restore,
    self_description,
    transactions,
    watch,
)
from sharedlogkv_replica.http_api.fast_get import FastGet
from sharedlogkv_replica.http_api.read_pipeline import ReadPipeline
from sharedlogkv_replica.http_api.reads import ReadEndpoints
from sharedlogkv_replica.http_api.state_headers import lag_header, state_headers
from sharedlogkv_replica.http_api.values import FRESHNESS
from sharedlogkv_replica.http_api.writes import LOCK_FIELD, WriteEndpoints
from sharedlogkv_replica.http_server import cors
from sharedlogkv_replica.http_server.messages import Answer, Request, Response
from sharedlogkv_replica.http_server.router import READ_METHODS, Endpoint, Router
from sharedlogkv_replica.http_server.urls import NO_PARAMETERS, parse_query
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.service.permissions import (
    READER,
    READER_OF_ALL,
    WRITER,
    WRITER_OF_ALL,
    Permission,
    Scope,
)
from sharedlogkv_replica.service.service import Service
from sharedlogkv_replica.service.status import MONITOR

_VALUE_LIMIT_FIELD: Final = b"slkv-value-limit"
_FIELDS: Final = frozenset(
    {b"accept", b"content-range", b"if-unmodified-since", b"last-event-id", *preconditions.FIELDS, *cors.FIELDS}
    | {b"slkv-resumes", cors.SITE_FIELD, _VALUE_LIMIT_FIELD, LOCK_FIELD, read_options.ACCEPT_DOUBT_FIELD}
    | {past.OMIT_LEASES_FIELD}
)
_READER_OR_MONITOR: Final = Permission(Action.READ, Scope.ANY_KEY, Action.MONITOR)


class DataHandler:
    """Serves the data port.

    Args:
        service: the service of the replica.
        counters: the counters of the port's server.
        store_name: the name by which people know the store.
        has_console: whether to serve the console at `/ui/`.

    Attributes:
        fields: names of the header fields that this handler reads.
        router: the endpoints.
    """

    def __init__(self, service: Service, *, counters: PortCounters, store_name: str, has_console: bool = True) -> None:
        self.fields = _FIELDS
        self.guard = service.guard
        self._state = service.state
        self._fast_get = FastGet(service, counters)
        self._openapi = importlib.resources.files("sharedlogkv_replica").joinpath("openapi.yaml").read_bytes()
        pipeline = ReadPipeline(service)
        reads = ReadEndpoints(service, pipeline)
        tree = key_tree.KeyTreeEndpoint(service, pipeline)
        description = self_description.SelfDescriptionEndpoints(service, store_name)
        writes = WriteEndpoints(service)
        transaction = transactions.TransactionEndpoint(writes, service.state)
        lease = leases.LeaseEndpoints(writes, service.state)
        route_lock = functools.partial(plan_locks.route, writes, service.state)
        backups, restores = backup.BackupEndpoints(service, pipeline), restore.RestoreEndpoints(service, writes)
        endpoints = [
            Endpoint(READ_METHODS, "/v1/kv/{key}", Permission(Action.READ, Scope.KEY), reads.route_value),
            Endpoint((b"PUT", b"DELETE"), "/v1/kv/{key}", Permission(Action.WRITE, Scope.KEY), writes.route),
            Endpoint(READ_METHODS, "/v1/kv", READER, reads.route_listing),
            Endpoint(READ_METHODS, "/v1/keys", READER, tree.route),
            Endpoint((b"GET",), watch.PATH, READER, reads.route_watch),
            Endpoint(
                (b"POST",), transactions.PATH, Permission(Action.READ, Scope.ANY_KEY, Action.WRITE), transaction.route
            ),
            Endpoint((b"POST",), "/v1/leases", WRITER, lease.route_grant),
            Endpoint(READ_METHODS, "/v1/leases", WRITER, reads.route_lease_listing),
            Endpoint(READ_METHODS, "/v1/leases/{id}", WRITER, lease.route_describe),
            Endpoint((b"DELETE",), "/v1/leases/{id}", WRITER, lease.route_revoke),
            Endpoint((b"POST",), "/v1/leases/{id}/keepalive", WRITER, lease.route_keepalive),
            Endpoint(plan_locks.METHODS, "/v1/plan-locks/{id}", WRITER, route_lock),
            Endpoint((b"GET",), "/v1/past", READER, past.PastEndpoint(service, pipeline).route),
            Endpoint((b"GET",), "/v1/changes", READER, changes.ChangesEndpoint(service, pipeline).route),
            Endpoint((b"GET",), "/v1/backup", READER_OF_ALL, backups.route_summary),
            Endpoint((b"GET",), "/v1/backup/keys", READER_OF_ALL, backups.route_keys),
            Endpoint((b"GET",), "/v1/backup/leases", READER_OF_ALL, backups.route_leases),
            # For these three, the service also requires an admin unless the store is open.
            Endpoint((b"POST",), "/v1/restores/{id}/begin", WRITER_OF_ALL, restores.route_begin),
            Endpoint((b"POST",), "/v1/restores/{id}/load", WRITER_OF_ALL, restores.route_load),
            Endpoint((b"POST",), "/v1/restores/{id}/finish", WRITER_OF_ALL, restores.route_finish),
            Endpoint(READ_METHODS, "/v1/whoami", _READER_OR_MONITOR, description.route_whoami),
            Endpoint(READ_METHODS, "/v1/status", MONITOR, description.route_status),
            Endpoint(READ_METHODS, "/v1/openapi.yaml", READER, self._route_openapi),
        ]
        if has_console:
            endpoints += console.build_endpoints()
        self.router = Router(self.guard, endpoints, has_pages=has_console)

    def find_body_limit_bytes(self, request: Request) -> int:
        """See `Handler`. It is the size limit of a value, except for the steps of a restore and for an undo."""
        limit_bytes = self._state.value_limit_bytes
        if request.headers and request.method == b"PUT" and request.headers.get(_VALUE_LIMIT_FIELD) == b"etcd":
            return request_limit_bytes(limit_bytes) if self._state.write_mode is WriteMode.LEADER else limit_bytes
        return restore.find_body_limit_bytes(limit_bytes) if request.target.startswith(restore.PATH) else limit_bytes

    def describe_state(self, request: Request) -> bytes:
        """Return the token and the lag, for a response without data from the map.

        If the header was not read to its end, the token is left out. The client may have sent a later token in the
        unread part. A client whose permission was not checked gets nothing.
        """
        if request.caller is None and not self.guard.is_open:
            return b""
        return state_headers(self._state, request.token) if request.is_head_complete else lag_header(self._state)

    def authorize(self, request: Request) -> None:
        """See `Handler`."""
        self.router.authorize(request)

    def route(self, request: Request) -> Callable[[], Answer]:
        """See `Handler`."""
        return self.router.route(request)

    def fast_get(self, target: bytes, request: Request) -> bytes | None:
        """See `Handler`."""
        return self._fast_get.answer(target, request)

    def _route_openapi(self, _request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        parse_query(query, NO_PARAMETERS)
        return lambda: Response(200, FRESHNESS + b"Content-Type: application/yaml\r\n", self._openapi)
