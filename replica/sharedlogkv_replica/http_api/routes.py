"""Data API: the table of its endpoints, and the reads. docs/http-api.md explains it, openapi.yaml defines it.

Path, method, key and conditions are checked before the readiness. So a client learns of these mistakes even from a
replica that is not ready.
"""

import functools
import importlib.resources
from collections.abc import Callable, Mapping
from typing import Final

from sharedlogkv_replica import legacy
from sharedlogkv_replica.core.access.authorization import Action, KeyRange
from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.core.reads.token import parse_token
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.http_api import (
    leases,
    listing,
    long_poll,
    preconditions,
    read_options,
    transactions,
    values,
    watch,
    watch_options,
)
from sharedlogkv_replica.http_api.fast_get import SHED, FastGet
from sharedlogkv_replica.http_api.items import JSON_TYPE
from sharedlogkv_replica.http_api.state_headers import lag_header, state_headers
from sharedlogkv_replica.http_api.values import FRESHNESS
from sharedlogkv_replica.http_api.writes import WriteEndpoints
from sharedlogkv_replica.http_server import cors
from sharedlogkv_replica.http_server.counters import HttpCounters
from sharedlogkv_replica.http_server.messages import (
    Answer,
    Deferred,
    PendingResponse,
    Request,
    Response,
)
from sharedlogkv_replica.http_server.problems import refuse_fields
from sharedlogkv_replica.http_server.router import READ_METHODS, Endpoint, Router
from sharedlogkv_replica.http_server.urls import NO_PARAMETERS, parse_query
from sharedlogkv_replica.service.pages import KeyPageQuery, LeasePageQuery
from sharedlogkv_replica.service.permissions import READER, WRITER, Permission, Scope
from sharedlogkv_replica.service.reads import Lookup
from sharedlogkv_replica.service.service import Service

_LISTING_PARAMETERS: Final = read_options.PARAMETERS | listing.PARAMETERS
_VALUE_PARAMETERS: Final = read_options.PARAMETERS | {"format", "revision", "wait"}
_FIELDS: Final = frozenset(
    {b"accept", b"content-range", b"if-unmodified-since", b"last-event-id", *preconditions.FIELDS, *cors.FIELDS}
)


class DataHandler:
    """Serves the data port.

    Args:
        service: the service of the replica.
        counters: the counters of the port's server.

    Attributes:
        fields: names of the header fields that this handler reads.
        router: the endpoints.
    """

    def __init__(self, service: Service, *, counters: HttpCounters) -> None:
        self.fields = _FIELDS
        self.guard = service.guard
        self._state = service.state
        self._reads = service.reads
        self._fast_get = FastGet(service, counters)
        self._watches = service.watches
        self._watch = watch.WatchEndpoint(service.watches, service.state, self)
        self._openapi = importlib.resources.files("sharedlogkv_replica").joinpath("openapi.yaml").read_bytes()
        writes = WriteEndpoints(service)
        transaction = transactions.TransactionEndpoint(writes, service.state)
        lease = leases.LeaseEndpoints(writes, service.state)
        endpoints = [
            Endpoint(READ_METHODS, "/v1/kv/{key}", Permission(Action.READ, Scope.KEY), self._route_read),
            Endpoint((b"PUT", b"DELETE"), "/v1/kv/{key}", Permission(Action.WRITE, Scope.KEY), writes.route),
            Endpoint(READ_METHODS, "/v1/kv", READER, self._route_listing),
            Endpoint((b"GET",), watch.PATH, READER, self._route_watch),
            Endpoint(
                (b"POST",), transactions.PATH, Permission(Action.READ, Scope.ANY_KEY, Action.WRITE), transaction.route
            ),
            Endpoint((b"POST",), "/v1/leases", WRITER, lease.route_grant),
            Endpoint(READ_METHODS, "/v1/leases", WRITER, self._route_lease_listing),
            Endpoint(READ_METHODS, "/v1/leases/{id}", WRITER, lease.route_describe),
            Endpoint((b"DELETE",), "/v1/leases/{id}", WRITER, lease.route_revoke),
            Endpoint((b"POST",), "/v1/leases/{id}/keepalive", WRITER, lease.route_keepalive),
            Endpoint(READ_METHODS, "/v1/openapi.yaml", READER, self._route_openapi),
        ]
        self.router = Router(self.guard, endpoints)

    @property
    def body_limit_bytes(self) -> int:
        """Current size limit of a value."""
        return self._state.value_limit_bytes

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

    # --- reads ---

    def _route_read(self, request: Request, query: bytes, key: bytes) -> Callable[[], Answer]:
        refuse_fields(request, (b"if-match",), "it makes a write conditional, and this is a read")
        parameters = parse_query(query, _VALUE_PARAMETERS)
        formats, revision = values.parse_formats(request, parameters), read_options.parse_revision(parameters)
        wait_seconds = long_poll.parse_wait(request, parameters)
        if wait_seconds is not None:
            poll = functools.partial(self._poll_value, request, key, formats, wait_seconds)
            # A replica that has not reached the client's version would report an older value as a change.
            return self._admit_read(request, parameters, poll, values.newest_known_version(request))
        render = functools.partial(self._answer_value, request, key, formats, revision)
        return self._admit_read(request, parameters, render, revision)

    def _route_watch(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        refuse_fields(request, (b"if-match", b"if-none-match"), "a watch has no version")
        parameters = parse_query(query, watch_options.PARAMETERS)
        options = watch_options.parse_watch_options(request, parameters)
        respond = functools.partial(
            self._render_deferred, request, functools.partial(self._watch.respond, request, options)
        )
        # Thousands of watches begin at the same moment when another replica stops.
        return self._admit_read(request, parameters, functools.partial(Deferred, respond, needs_room=False))

    def _route_listing(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        refuse_fields(request, (b"if-match", b"if-none-match"), "a page has no version")
        parameters = parse_query(query, _LISTING_PARAMETERS)
        page = listing.parse_key_page_query(parameters)
        render = functools.partial(self._render_page, request, page, listing.parse_range(parameters))
        return self._admit_read(request, parameters, functools.partial(self._defer, request, render), page.revision)

    def _route_lease_listing(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        refuse_fields(request, (b"if-match", b"if-none-match"), "a page has no version")
        # A grant takes no revision, so a token does not guarantee that the map has the lease.
        parameters = {
            "consistency": b"linearizable",
            **parse_query(query, read_options.PARAMETERS | leases.PAGE_PARAMETERS),
        }
        page = leases.parse_lease_page_query(parameters)
        self._state.require_leader("leases")
        render = functools.partial(self._render_lease_page, request, page)
        return self._admit_read(request, parameters, functools.partial(self._defer, request, render))

    def _render_lease_page(self, request: Request, page: LeasePageQuery) -> Response:
        body = leases.render_lease_page(self._reads.list_leases(request, page))
        return Response(200, FRESHNESS + JSON_TYPE + state_headers(self._state), body)

    def _admit_read(
        self,
        request: Request,
        parameters: Mapping[str, bytes],
        render: Callable[[], Answer],
        revision: Revision | None = None,
    ) -> Callable[[], Answer]:
        """Return the function that answers a read. Under overload, the answer may be a refusal.

        If there is a `revision`, the read waits for it as for a token.

        Raises:
            NotReady: this replica does not serve reads now.
        """
        if not self._reads.admit():
            return lambda: SHED
        return functools.partial(self._read, request, parameters, render, revision)

    def _read(
        self, request: Request, parameters: Mapping[str, bytes], render: Callable[[], Answer], revision: Revision | None
    ) -> Answer:
        """Return the response of `render`, now or once the map is current enough for this read."""
        can_append = self._state.write_mode is not WriteMode.READ_ONLY
        sent, parameters = legacy.translate_read(request.token, parameters, can_append=can_append)
        token = None if sent is None else parse_token(sent.decode("latin-1"))
        options = read_options.parse_read_options(parameters, self._reads.defaults)
        wait = self._reads.begin(options, token=token, revision=revision)
        if wait is None:
            return render()
        return PendingResponse(wait, functools.partial(self._finish_read, render), abandonable=True)

    def _finish_read(self, render: Callable[[], Answer], request: Request, pending: PendingResponse) -> Answer:
        self.authorize(request)  # the policy may no longer allow the origin or the endpoint
        self._reads.finish(request, pending.future, began_at=pending.began_at)
        return render()

    def _defer(self, request: Request, render: Callable[[], Answer]) -> Deferred:
        """Return an answer that calls `render` as long work. The map is then at least as new as now."""
        return Deferred(functools.partial(self._render_deferred, request, render))

    def _render_deferred(self, request: Request, render: Callable[[], Answer]) -> Answer:
        self.authorize(request)  # as in `_finish_read`
        self._reads.confirm(request)
        return render()

    def _answer_value(self, request: Request, key: bytes, formats: values.Formats, revision: Revision | None) -> Answer:
        """Return the response for a key. A large value and a past revision are long work."""
        lookup = self._reads.get(request, key)
        if revision is None and (lookup.found is None or len(lookup.found[1]) < LARGE_BYTES):
            return self._render_lookup(request, lookup, formats)
        return self._defer(request, functools.partial(self._render_value, request, key, formats, revision))

    def _render_value(self, request: Request, key: bytes, formats: values.Formats, revision: Revision | None) -> Answer:
        lookup = self._reads.get(request, key) if revision is None else self._reads.get_at(request, key, revision)
        if lookup is None:
            return self._answer_value(request, key, formats, revision)
        return self._render_lookup(request, lookup, formats)

    def _render_lookup(self, request: Request, lookup: Lookup, formats: values.Formats) -> Response:
        state = state_headers(self._state)
        if lookup.found is None:
            return values.render_missing(is_unchanged=False, state=state)
        return values.render_value(request, lookup.found, formats, is_foreign=lookup.is_foreign, state=state)

    def _poll_value(self, request: Request, key: bytes, formats: values.Formats, wait_seconds: float) -> Answer:
        """Return the value of a key as soon as it differs from the version that the client knows."""

        def is_unchanged() -> bool:
            return values.is_known_version(request, self._reads.get(request, key).found)

        def finish(*_: object) -> Answer:
            self.authorize(request)  # as in `_finish_read`
            self._reads.confirm(request)
            if self._reads.get(request, key).found is None:
                return values.render_missing(is_unchanged=is_unchanged(), state=state_headers(self._state))
            return self._answer_value(request, key, formats, None)

        if not is_unchanged():
            return self._answer_value(request, key, formats, None)
        poll = self._watches.poll(request, key, wait_seconds=wait_seconds, is_unchanged=is_unchanged)
        return PendingResponse(poll.ended, finish, abandonable=True, interrupt=poll.end)

    def _render_page(self, request: Request, query: KeyPageQuery, whole_range: KeyRange) -> Answer:
        page = self._reads.list_keys(request, query)
        if isinstance(page, KeyPageQuery):
            return self._defer(request, functools.partial(self._render_page, request, page, whole_range))
        headers = state_headers(self._state) + listing.filter_header(request.require_caller(), whole_range)
        return Response(200, FRESHNESS + JSON_TYPE + headers, listing.render_page(page))
