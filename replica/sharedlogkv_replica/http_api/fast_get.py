"""The short cut for a simple `GET` of a key. Each read that it does not answer takes the full path of `routes.py`.

Most requests take it, so it makes few objects. All keys share the head of the response up to the version, until the map
changes or the clock ticks. So `SLKV-Lag-Ms` may be one tick old.
"""

from typing import Final, final

from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES
from sharedlogkv_replica.core.revisions import lease_of, revision_digits
from sharedlogkv_replica.http_api.state_headers import state_headers
from sharedlogkv_replica.http_api.values import FRESHNESS, VALUE_TYPE
from sharedlogkv_replica.http_server.messages import Request, begin_head, is_unescaped, render_head
from sharedlogkv_replica.http_server.problems import problem
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.service.reads import SHED_REASON
from sharedlogkv_replica.service.service import Service

KEY_PATH: Final = b"/v1/kv/"
SHED: Final = problem("overloaded", SHED_REASON)

_TARGET_BYTES: Final = len(KEY_PATH) + KEY_LIMIT_BYTES


@final
class FastGet:
    """Answers simple reads with complete responses. `counters` are those of the server."""

    def __init__(self, service: Service, counters: PortCounters) -> None:
        self._guard = service.guard
        self._clock = service.guard.clock
        self._state = service.state
        self._reads = service.reads
        self._counters = counters
        self._head = b""
        self._head_tick = 0.0
        self._head_revision = -1
        self._token_prefix = b""

    def answer(self, target: bytes, request: Request) -> bytes | None:
        """Return the response to a GET of a small value without escapes or lease, otherwise None.

        The response is 200 with the value, or 503 if the read is shed.
        """
        found = self._reads.get_at_once(request, target[7:])
        if found is None or not target.startswith(KEY_PATH) or not is_unescaped(target):
            return None
        rev, value = found
        if lease_of(rev) or len(value) >= LARGE_BYTES or len(target) > _TARGET_BYTES:
            return None
        revision, token = self._state.revision, request.token
        if self._head_revision != revision or self._head_tick != self._clock.now:
            self._build_head()
        if token is not None:
            number = token.removeprefix(self._token_prefix)
            if len(number) in (len(token), 0) or len(number) > 18 or not number.isdigit() or int(number) > revision:
                return None  # malformed, of another log, or not applied yet: the full path decides
            if self._state.is_lost(int(number)):
                return None
        if not self._guard.take_request(request):
            return None
        if not self._reads.admit():
            return self._render_shed()
        self._counters.fast_gets += 1
        return b'%b%b"\r\nContent-Length: %d\r\n\r\n%b' % (self._head, revision_digits(rev), len(value), value)

    def _build_head(self) -> None:
        state = self._state
        self._head_tick = self._clock.now
        self._head_revision = state.revision
        self._token_prefix = f"{state.token_id}:".encode("ascii")
        self._head = b"".join(
            (begin_head(200, self._clock.date_line), FRESHNESS, VALUE_TYPE, state_headers(state), b'ETag: "')
        )

    def _render_shed(self) -> bytes:
        """Return the complete refusal of a read. It must cost less than the read itself."""
        self._counters.count_response(b"GET", SHED.status)
        state = state_headers(self._state)  # `answer` has checked that the map contains the request's token
        return render_head(SHED, Request(), state=state, date_line=self._clock.date_line) + SHED.body
