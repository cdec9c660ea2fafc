"""Data API: the table of its endpoints, and the reads. docs/http-api.md explains it, openapi.yaml defines it.

Path, method, key and conditions are checked before the readiness. So a client learns of these mistakes even from a
replica that is not ready.
"""

import functools
import importlib.resources
import time
from collections.abc import Callable, Mapping
from typing import Final

from sharedlogkv_replica import legacy
from sharedlogkv_replica.core.authorization import Action, KeyRange
from sharedlogkv_replica.core.read_consistency import ConsistencyLevel
from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES, Revision
from sharedlogkv_replica.core.revisions import FOREIGN_REV, lease_of
from sharedlogkv_replica.core.store import Versioned
from sharedlogkv_replica.core.token import Token, parse_token
from sharedlogkv_replica.core.write_mode import WriteMode
from sharedlogkv_replica.errors import WaitTimeout
from sharedlogkv_replica.http_api import (
    cors,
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
from sharedlogkv_replica.http_api.counters import HttpCounters
from sharedlogkv_replica.http_api.guard import Guard
from sharedlogkv_replica.http_api.items import JSON_TYPE
from sharedlogkv_replica.http_api.messages import (
    UNESCAPED_BYTES,
    Answer,
    Deferred,
    PendingResponse,
    Request,
    Response,
    begin_head,
    render_head,
)
from sharedlogkv_replica.http_api.output import LARGE_BYTES
from sharedlogkv_replica.http_api.problems import problem, refuse_fields
from sharedlogkv_replica.http_api.router import READ_METHODS, Endpoint, Permission, Router, Scope
from sharedlogkv_replica.http_api.state_headers import lag_header, state_headers
from sharedlogkv_replica.http_api.urls import NO_PARAMETERS, parse_query
from sharedlogkv_replica.http_api.values import FRESHNESS, VALUE_TYPE
from sharedlogkv_replica.http_api.writes import Writes
from sharedlogkv_replica.replication.reads import ReadOptions, Reads
from sharedlogkv_replica.replication.replica import Replica

KEY_PATH: Final = b"/v1/kv/"

_FAST_TARGET_BYTES: Final = len(KEY_PATH) + KEY_LIMIT_BYTES
_LISTING_PARAMETERS: Final = read_options.PARAMETERS | listing.PARAMETERS
_VALUE_PARAMETERS: Final = read_options.PARAMETERS | {"format", "revision", "wait"}
_FIELDS: Final = frozenset(
    {b"accept", b"content-range", b"if-unmodified-since", b"last-event-id", *preconditions.FIELDS, *cors.FIELDS}
)

_OVERLOADED: Final = problem(
    "overloaded",
    "the map would fall behind the log by more than reads.shedAtLagSeconds; retry later, or on another replica",
)


class DataHandler:
    """Serves the map and the log of one replica.

    Args:
        replica: the replica.
        counters: counts and times reads and writes.
        guard: the guard of the data port.
        read_defaults: defaults for reads.

    Attributes:
        fields: names of the header fields that this handler reads.
        router: the endpoints.
    """

    def __init__(self, replica: Replica, *, counters: HttpCounters, guard: Guard, read_defaults: ReadOptions) -> None:
        self.fields = _FIELDS
        self.guard = guard
        self._replica = replica
        self._follower = replica.follower  # a property would cost the fast path a tenth of its time
        self._store = replica.store
        self._foreign = replica.store.foreign.pending
        self._load_shedder = replica.load_shedder
        self._counters = counters
        self._clock = guard.clock
        self._reads = Reads(replica, timeout_seconds=read_defaults.timeout_seconds)
        self._read_defaults = read_defaults
        self._writes = Writes(replica, counters=counters, clock=guard.clock)
        self._watch = watch.WatchEndpoint(replica, self, counters)
        guard.policy_listeners.append(replica.watches.wake_all)  # watches and long polls then check their caller
        self._openapi = importlib.resources.files("sharedlogkv_replica").joinpath("openapi.yaml").read_bytes()
        self._allows_fast_get = read_defaults.level is ConsistencyLevel.EVENTUAL
        self._fast_head = b""
        self._fast_head_tick = 0.0
        self._fast_head_revision: Revision | None = None
        self._fast_head_log = b""
        transaction = transactions.TransactionEndpoint(self._writes, guard)
        lease = leases.LeaseEndpoints(self._writes)
        writer = Permission(Action.WRITE, Scope.ANY_KEY)
        endpoints = [
            Endpoint(READ_METHODS, "/v1/kv/{key}", Permission(Action.READ, Scope.KEY), self._route_read),
            Endpoint((b"PUT", b"DELETE"), "/v1/kv/{key}", Permission(Action.WRITE, Scope.KEY), self._writes.route),
            Endpoint(READ_METHODS, "/v1/kv", Permission(Action.READ, Scope.ANY_KEY), self._route_listing),
            Endpoint((b"GET",), watch.PATH, Permission(Action.READ, Scope.ANY_KEY), self._route_watch),
            Endpoint(
                (b"POST",), transactions.PATH, Permission(Action.READ, Scope.ANY_KEY, Action.WRITE), transaction.route
            ),
            Endpoint((b"POST",), "/v1/leases", writer, lease.route_grant),
            Endpoint(READ_METHODS, "/v1/leases", writer, self._route_lease_listing),
            Endpoint(READ_METHODS, "/v1/leases/{id}", writer, lease.route_describe),
            Endpoint((b"DELETE",), "/v1/leases/{id}", writer, lease.route_revoke),
            Endpoint((b"POST",), "/v1/leases/{id}/keepalive", writer, lease.route_keepalive),
            Endpoint(READ_METHODS, "/v1/openapi.yaml", Permission(Action.READ, Scope.ANY_KEY), self._route_openapi),
        ]
        self.router = Router(guard, endpoints)

    @property
    def body_limit_bytes(self) -> int:
        """Current size limit of a value."""
        return self._replica.value_limit_bytes

    def describe_state(self, request: Request) -> bytes:
        """Return the token and the lag, for a response without data from the map.

        If the header was not read to its end, the token is left out. The client may have sent a later token in the
        unread part. A client whose permission was not checked gets nothing.
        """
        if request.caller is None and not self.guard.is_open:
            return b""
        return state_headers(self._replica, request.token) if request.is_head_complete else lag_header(self._replica)

    def authorize(self, request: Request) -> None:
        """See `Handler`."""
        self.router.authorize(request)

    def route(self, request: Request) -> Callable[[], Answer]:
        """See `Handler`."""
        return self.router.route(request)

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
        self._writes.require_leader("leases")
        render = functools.partial(self._render_lease_page, request, page)
        return self._admit_read(request, parameters, functools.partial(self._defer, request, render))

    def _render_lease_page(self, request: Request, page: leases.LeasePageQuery) -> Response:
        body = leases.render_lease_page(self._replica.store.leases, page, request.require_caller())
        return Response(200, FRESHNESS + JSON_TYPE + state_headers(self._replica), body)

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
        self._replica.require_ready()
        if self._sheds():
            return lambda: _OVERLOADED
        return functools.partial(self._read, request, parameters, render, revision)

    def _sheds(self) -> bool:
        """Return whether to refuse this read, so that the map keeps up with the log."""
        if not self._load_shedder.sheds():
            return False
        self._counters.shed_reads += 1
        return True

    def _read(
        self, request: Request, parameters: Mapping[str, bytes], render: Callable[[], Answer], revision: Revision | None
    ) -> Answer:
        """Return the response of `render`, now or once the map is current enough for this read."""
        can_append = self._replica.write_mode is not WriteMode.READ_ONLY
        sent, parameters = legacy.translate_read(request.token, parameters, can_append=can_append)
        token = None if sent is None else parse_token(sent.decode("latin-1"))
        log_id = self._replica.log_id
        if revision is not None and (token is None or (token.log_id == log_id and token.revision < revision)):
            token = Token(log_id, revision)
        wait = self._reads.begin(token, read_options.parse_read_options(parameters, self._read_defaults))
        if wait is None:
            return render()
        self._counters.read_waits += 1
        return PendingResponse(wait, functools.partial(self._finish_read, render), abandonable=True)

    def _finish_read(self, render: Callable[[], Answer], request: Request, pending: PendingResponse) -> Answer:
        self._counters.read_wait_seconds.observe(time.monotonic() - pending.began_at)
        try:
            pending.future.result()
        except WaitTimeout as error:
            self._counters.read_timeouts += 1
            raise self._replica.explain(error) from None
        finally:
            self.authorize(request)  # the caller may have lost its permission during the wait
        self._replica.require_ready()  # the map may have been dropped during the wait
        return render()

    def _defer(self, request: Request, render: Callable[[], Answer]) -> Deferred:
        """Return an answer that calls `render` as long work. The map is then at least as new as now."""
        return Deferred(functools.partial(self._render_deferred, request, render))

    def _render_deferred(self, request: Request, render: Callable[[], Answer]) -> Answer:
        self.authorize(request)  # as in `_finish_read`
        self._replica.require_ready()
        return render()

    def _answer_value(self, request: Request, key: bytes, formats: values.Formats, revision: Revision | None) -> Answer:
        """Return the response for a key. A large value and a past revision are long work."""
        found = self._store.get(key)
        if revision is None and (found is None or len(found[1]) < LARGE_BYTES):
            return self._render_found(request, found, formats, is_foreign=key in self._foreign)
        return self._defer(request, functools.partial(self._render_value, request, key, formats, revision))

    def _render_value(self, request: Request, key: bytes, formats: values.Formats, revision: Revision | None) -> Answer:
        if revision is None or revision == self._replica.revision:
            return self._render_found(request, self._store.get(key), formats, is_foreign=key in self._foreign)
        store = self._replica.past_views.at(revision)
        if store is None:
            return self._answer_value(request, key, formats, revision)
        found = store.get_visible(key)
        return self._render_found(request, found, formats, is_foreign=found is not None and found[0] == FOREIGN_REV)

    def _render_found(
        self, request: Request, found: Versioned | None, formats: values.Formats, *, is_foreign: bool
    ) -> Response:
        state = state_headers(self._replica)
        if found is None:
            return values.render_missing(is_unchanged=False, state=state)
        return values.render_value(request, found, formats, is_foreign=is_foreign, state=state)

    def _poll_value(self, request: Request, key: bytes, formats: values.Formats, wait_seconds: float) -> Answer:
        """Return the value of a key as soon as it differs from the version that the client knows."""

        def is_unchanged() -> bool:
            return values.is_known_version(request, self._store.get(key))

        def keeps_waiting() -> bool:
            return self.guard.is_still_admitted(request) and is_unchanged()

        def finish(*_: object) -> Answer:
            self.authorize(request)  # as in `_finish_read`
            replica.require_ready()
            if self._store.get(key) is None:
                return values.render_missing(is_unchanged=is_unchanged(), state=state_headers(replica))
            return self._answer_value(request, key, formats, None)

        replica = self._replica
        if not is_unchanged():
            return self._answer_value(request, key, formats, None)
        poll = long_poll.LongPoll(
            replica.watches, key, revision=replica.revision, wait_seconds=wait_seconds, keeps_waiting=keeps_waiting
        )
        return PendingResponse(poll.ended, finish, abandonable=True, interrupt=poll.end)

    def _render_page(self, request: Request, page: listing.KeyPageQuery, whole_range: KeyRange) -> Answer:
        replica, caller = self._replica, request.require_caller()
        revision = replica.revision if page.revision is None else page.revision
        store = replica.past_views.at(revision)
        body = page if store is None else listing.render_page(store, page, caller, revision=revision)
        if isinstance(body, listing.KeyPageQuery):
            return self._defer(request, functools.partial(self._render_page, request, body, whole_range))
        headers = state_headers(replica) + listing.filter_header(caller, whole_range)
        return Response(200, FRESHNESS + JSON_TYPE + headers, body)

    # --- fast path ---

    def fast_get(self, target: bytes, request: Request) -> bytes | None:
        """Return the response to a simple GET of an existing key without escapes or lease, otherwise None.

        The response is 200 with the value, or 503 if the read is shed.

        This path must follow the rules of `router.py` and `core/read_consistency.py`. Most requests take it, so it
        makes few objects. All keys share the head of the response up to the version, until the map changes or the
        clock ticks. So `SLKV-Lag-Ms` may be one tick old.
        """
        key, token, usage = target[7:], request.token, None
        if self.guard.unlimited_caller is None and (usage := self.guard.admit_fast_get(request, key)) is None:
            return None
        found = self._store.get(key)
        if found is None or target[:7] != KEY_PATH or target.translate(None, UNESCAPED_BYTES):
            return None
        rev, value = found
        if (
            not (self._follower.readiness.ready and self._allows_fast_get)
            or (self._foreign and key in self._foreign)
            or lease_of(rev)
            or len(value) >= LARGE_BYTES
            or len(target) > _FAST_TARGET_BYTES
        ):
            return None
        revision = self._follower.revisions.revision
        if self._fast_head_revision != revision or self._fast_head_tick != self._clock.now:
            self._build_fast_head()
        if token is not None:
            number = token.removeprefix(self._fast_head_log)
            if len(number) in (len(token), 0) or len(number) > 18 or not number.isdigit() or int(number) > revision:
                return None  # malformed, of another log, or not applied yet: `core.read_consistency` decides
        if usage is not None and not usage.take_request():
            return None
        if self._load_shedder.share and self._sheds():
            return self._render_overloaded()
        self._counters.fast_gets += 1
        version = rev.partition(b" ")[0]
        return b'%b%b"\r\nContent-Length: %d\r\n\r\n%b' % (self._fast_head, version, len(value), value)

    def _build_fast_head(self) -> None:
        replica = self._replica
        self._fast_head_tick = self._clock.now
        self._fast_head_revision = replica.revision
        self._fast_head_log = f"{replica.log_id}:".encode("ascii")
        self._fast_head = b"".join(
            (begin_head(200, self._clock.date_line), FRESHNESS, VALUE_TYPE, state_headers(replica), b'ETag: "')
        )

    def _render_overloaded(self) -> bytes:
        """Return the complete refusal of a read. It must cost less than the read itself."""
        self._counters.count_response(b"GET", _OVERLOADED.status)
        state = state_headers(self._replica)  # `fast_get` has checked that the map contains the request's token
        head = render_head(_OVERLOADED, Request(), state=state, date_line=self._clock.date_line)
        return head + _OVERLOADED.body
