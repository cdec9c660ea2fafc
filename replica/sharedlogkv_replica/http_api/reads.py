"""Reads of the data port: a value, a page of keys or of leases, and the start of a watch."""

import functools
from collections.abc import Callable
from typing import Final, final

from sharedlogkv_replica.core.access.authorization import KeyRange, key_end
from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.http_api import leases, listing, long_poll, read_options, values, watch, watch_options
from sharedlogkv_replica.http_api.items import JSON_TYPE
from sharedlogkv_replica.http_api.read_pipeline import ReadPipeline
from sharedlogkv_replica.http_api.state_headers import state_headers
from sharedlogkv_replica.http_api.values import FRESHNESS
from sharedlogkv_replica.http_server.messages import Answer, Deferred, PendingResponse, Request, Response
from sharedlogkv_replica.http_server.problems import refuse_fields
from sharedlogkv_replica.http_server.urls import parse_query
from sharedlogkv_replica.service.pages import KeyPageQuery, LeasePageQuery
from sharedlogkv_replica.service.past import check_history
from sharedlogkv_replica.service.reads import Lookup
from sharedlogkv_replica.service.service import Service

_LISTING_PARAMETERS: Final = read_options.PARAMETERS | listing.PARAMETERS
_VALUE_PARAMETERS: Final = read_options.PARAMETERS | {"format", "metadata", "revision", "wait"}


@final
class ReadEndpoints:
    """The routes of the reads.

    Args:
        service: the service of the replica.
        pipeline: decides when a read is rendered.
    """

    def __init__(self, service: Service, pipeline: ReadPipeline) -> None:
        self._state = service.state
        self._reads = service.reads
        self._past = service.past
        self._watches = service.watches
        self._watch = watch.WatchEndpoint(service.watches, service.state)
        self._pipeline = pipeline

    def route_value(self, request: Request, query: bytes, key: bytes) -> Callable[[], Answer]:
        """Route `GET /v1/kv/{key}`."""
        refuse_fields(request, (b"if-match",), "it makes a write conditional, and this is a read")
        parameters = parse_query(query, _VALUE_PARAMETERS)
        formats, revision = values.parse_formats(request, parameters), read_options.parse_revision(parameters)
        wait_seconds = long_poll.parse_wait(request, parameters)
        if wait_seconds is not None:
            poll = functools.partial(self._poll_value, request, key, formats, wait_seconds)
            # A replica that has not reached the client's version would report an older value as a change.
            return self._pipeline.admit(request, parameters, poll, values.newest_known_version(request))
        render = functools.partial(self._answer_value, request, key, formats, revision)
        return self._pipeline.admit(request, parameters, render, revision, reads_history=revision is not None)

    def route_watch(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        """Route `GET /v1/watch`."""
        refuse_fields(request, (b"if-match", b"if-none-match"), "a watch has no version")
        parameters = parse_query(query, watch_options.PARAMETERS)
        options = watch_options.parse_watch_options(request, parameters)
        respond = functools.partial(
            self._pipeline.render_deferred, request, functools.partial(self._watch.respond, request, options)
        )
        # Thousands of watches begin at the same moment when another replica stops.
        defer = functools.partial(Deferred, respond, needs_room=False)
        return self._pipeline.admit(request, parameters, defer, reads_history=True)

    def route_listing(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        """Route `GET /v1/kv`."""
        refuse_fields(request, (b"if-match", b"if-none-match"), "a page has no version")
        parameters = parse_query(query, _LISTING_PARAMETERS)
        page = listing.parse_key_page_query(parameters)
        render_page = self._render_page if "cursor" in parameters else self._render_first_page
        render = functools.partial(render_page, request, page, listing.parse_range(parameters))
        defer = functools.partial(self._pipeline.defer, request, render)
        return self._pipeline.admit(request, parameters, defer, page.revision, reads_history=page.revision is not None)

    def route_lease_listing(self, request: Request, query: bytes, _key: bytes) -> Callable[[], Answer]:
        """Route `GET /v1/leases`."""
        refuse_fields(request, (b"if-match", b"if-none-match"), "a page has no version")
        # A grant takes no revision, so a token does not guarantee that the map has the lease.
        parameters = {
            "consistency": b"linearizable",
            **parse_query(query, read_options.PARAMETERS | leases.PAGE_PARAMETERS),
        }
        page = leases.parse_lease_page_query(parameters)
        self._state.require_leader("leases")
        render = functools.partial(self._render_lease_page, request, page)
        return self._pipeline.admit(request, parameters, functools.partial(self._pipeline.defer, request, render))

    def _render_lease_page(self, request: Request, page: LeasePageQuery) -> Response:
        body = leases.render_lease_page(self._reads.list_leases(request, page))
        return Response(200, FRESHNESS + JSON_TYPE + state_headers(self._state), body)

    def _answer_value(self, request: Request, key: bytes, formats: values.Formats, revision: Revision | None) -> Answer:
        """Return the response for a key. A large value and a past revision are long work."""
        lookup = self._reads.get(request, key)
        if revision is None and (lookup.found is None or len(lookup.found[1]) < LARGE_BYTES):
            return self._render_lookup(request, lookup, formats)
        return self._pipeline.defer(request, functools.partial(self._render_value, request, key, formats, revision))

    def _render_value(self, request: Request, key: bytes, formats: values.Formats, revision: Revision | None) -> Answer:
        lookup = self._reads.get(request, key) if revision is None else self._reads.get_at(request, key, revision)
        if lookup is None:
            return self._answer_value(request, key, formats, revision)
        response = self._render_lookup(request, lookup, formats)
        if lookup.found is None:  # a loss of the log's beginning falsifies no value that is left
            response.headers += self._doubt_header(request, revision)
        return response

    def _doubt_header(self, request: Request, revision: Revision | None) -> bytes:
        doubt = check_history(self._past.replica, revision, accepts_doubt=read_options.accepts_doubt(request))
        return b"SLKV-Doubt: %b\r\n" % doubt.encode() if doubt else b""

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
            self._reads.confirm(request)
            if self._reads.get(request, key).found is None:
                return values.render_missing(is_unchanged=is_unchanged(), state=state_headers(self._state))
            return self._answer_value(request, key, formats, None)

        if not is_unchanged():
            return self._answer_value(request, key, formats, None)
        poll = self._watches.poll(request, key, wait_seconds=wait_seconds, is_unchanged=is_unchanged)
        return PendingResponse(poll.ended, finish, abandonable=True, interrupt=poll.end)

    def _render_first_page(self, request: Request, query: KeyPageQuery, whole_range: KeyRange) -> Answer:
        if query.revision is not None:
            self._reads.require_past(query.revision)
        return self._render_page(request, query, whole_range)

    def _render_page(self, request: Request, query: KeyPageQuery, whole_range: KeyRange) -> Answer:
        page = self._reads.list_keys(request, query)
        if isinstance(page, KeyPageQuery):
            return self._pipeline.defer(request, functools.partial(self._render_page, request, page, whole_range))
        headers = state_headers(self._state) + listing.filter_header(request.require_caller(), whole_range)
        if not page.items or query.end != key_end(query.start):  # as for a value
            headers += self._doubt_header(request, query.revision)
        return Response(200, FRESHNESS + JSON_TYPE + headers, listing.render_page(page))
