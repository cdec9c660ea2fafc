"""etcd's service `Watch`: one stream carries any number of watches. `service/watch.py` has the rules of each watch.

| response | when |
|---|---|
| `created` | at once, so in the order of the requests, and before the events of the watch |
| `created`, `canceled`, id -1 | the watch is refused |
| events | one transaction, or several if the watch is behind; only `fragment` splits one |
| only a revision | with `progress_notify`, after a quiet interval; with id -1, on request |
| `canceled` with `compact_revision` | the events that the watch needs next are gone |
| `canceled` | the client has asked for it, or the caller may no longer read the range |

Clients resume a watch after the last revision that they have seen. So a response with events or progress never has the
revision of an unsent event, and a progress response never has a revision before the start of a watch.

A watch has no queue of events. While the client is behind, the watches that have events wait in `_Stream._waiting`.
They are then served round-robin.
"""

import contextlib
import functools
from collections import OrderedDict
from typing import Final, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import FutureLike
from sharedlogkv_replica.aio.long_work import SLICE_SECONDS
from sharedlogkv_replica.core.access.authorization import key_end
from sharedlogkv_replica.core.changes.feeds import Changes, sent_bytes
from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.errors import (
    AccessDenied,
    DenialReason,
    HistoryGone,
    NotReady,
    Overloaded,
    RevisionCompacted,
    WaitTimeout,
)
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.encoding import encode_number
from sharedlogkv_replica.etcd_api.errors import describe_error
from sharedlogkv_replica.etcd_api.headers import ResponseHeaders
from sharedlogkv_replica.etcd_api.pacing import admit_or_postpone
from sharedlogkv_replica.etcd_api.watch_events import (
    FIRST_IS_COMPACTED,
    FRAGMENT,
    NO_DELETE,
    NO_PUT,
    ONE_BY_ONE,
    WITH_PREVIOUS,
    EncodedEvents,
    count_copied_bytes,
    encode_events,
)
from sharedlogkv_replica.grpc_server.call import RpcCall
from sharedlogkv_replica.grpc_server.status import CODE_NAMES
from sharedlogkv_replica.service.service import Service
from sharedlogkv_replica.service.watch import Watcher
from sharedlogkv_replica.service.watch_cache import EncodedCache

NO_WATCH_ID: Final = -1

CATCH_UP_BYTES: Final = 12 << 20
"""A watch from the past gets consecutive large values in one response, as from etcd, up to about this size."""

MAX_UNMERGED_TRANSACTIONS: Final = 16
"""Up to this many pending transactions get a response each, as from etcd. Some programs read only the first event."""

_MAX_COMPACTED_IDS: Final = 64
_WATCH_ID_FIELD: Final = 2


@final
class WatchHandlers:
    """Starts the streams of one port.

    Attributes:
        service: the service of the replica.
        headers: encodes the headers of responses.
        progress_seconds: interval of `progress_notify`.
        cache: the encoded events that the watches share.
    """

    def __init__(self, service: Service, headers: ResponseHeaders, *, progress_seconds: float) -> None:
        self.service: Final = service
        self.headers: Final = headers
        self.progress_seconds: Final = progress_seconds
        self.cache: Final[EncodedCache[EncodedEvents]] = EncodedCache()

    def watch(self, call: RpcCall) -> None:
        """Serve a stream until it is cancelled. It goes on after the client's half-close."""
        stream = _Stream(self, call)
        call.on_message, call.on_writable, call.on_cancel = stream.receive, stream.resume, stream.close

    def encode(self, watcher: Watcher, changes: list[Changes], options: int) -> EncodedEvents:
        """Return the encoded `changes` of a watcher.

        Raises:
            HistoryGone: the previous values of a transaction are too large for the memory budget.
        """
        watches, last = self.service.watches, changes[-1].revision
        name = (watcher.feed, watches.history.restarts, changes[0].first_revision, last, options)
        encoded = self.cache.get(name)
        if encoded is None:
            if not watches.can_afford(count_copied_bytes(changes, options)):
                raise HistoryGone(last - 1, last)
            encoded = encode_events(changes, options)
            self.cache.add(name, encoded)
        return encoded


@final
class _StreamWatch:
    """One watch of a stream.

    Attributes:
        watch_id: its id.
        encoded_id: its id as a field of a response.
        watcher: reads its events.
        options: bits of `watch_events.py`.
        first_progress_revision: there is no progress response before the map has this revision.
        compacted_start: its start, if that was the revision of `Compact` when it was created; otherwise 0.
        is_catching_up: True until a watch from the past has first got all events.
        was_quiet: True if it has sent no event in the present interval of `progress_notify`.
    """

    def __init__(self, watch_id: int, watcher: Watcher, options: int, first_progress_revision: int) -> None:
        self.watch_id: Final = watch_id
        self.encoded_id: Final = encode_number(_WATCH_ID_FIELD, watch_id)
        self.watcher: Final = watcher
        self.options: Final = options
        self.first_progress_revision: Final = first_progress_revision
        self.compacted_start = 0
        self.is_catching_up = not watcher.is_current
        self.was_quiet = True


@final
class _Stream:
    """One call of `Watch`. While `_waiting` is not empty, a call of `resume` is to come."""

    def __init__(self, handlers: WatchHandlers, call: RpcCall) -> None:
        self._handlers = handlers
        self._service = handlers.service
        self._headers = handlers.headers
        self._call = call
        self._watches: dict[int, _StreamWatch] = {}
        self._compacted_ids: list[int] = []  # as in etcd, they stay in use until the client cancels them
        self._next_id = 0
        self._waiting: OrderedDict[_StreamWatch, None] = OrderedDict()
        self._progress_requests = 0
        self._sending: EncodedEvents | None = None  # the transport still refers to its parts

    # --- requests ---

    def receive(self, message: bytes) -> None:
        """Carry out a `WatchRequest`. An unknown kind is ignored."""
        request = pb.WatchRequest.FromString(message)
        kind = request.WhichOneof("request_union")
        if kind == "create_request":
            self._create(request.create_request)
        elif kind == "cancel_request":
            self._cancel(request.cancel_request.watch_id)
        elif kind == "progress_request":
            self._request_progress()

    def _request_progress(self) -> None:
        """Let the response include the writes of this connection, which a follower's map may still lack."""
        wait = self._service.reads.begin_after_own_writes(self._call)
        if wait is None:
            self._progress_requests += 1
            self._call.wake()
        else:
            self._call.pause_input()
            self._call.wait(wait, self._end_progress_wait, abandonable=True)

    def _end_progress_wait(self, call: RpcCall, wait: FutureLike) -> None:
        with contextlib.suppress(WaitTimeout):  # an older revision is still true
            wait.result()
        self._progress_requests += 1
        call.resume_input()
        call.wake()

    def _create(self, request: pb.WatchCreateRequest) -> None:
        service, call = self._service, self._call
        service.state.require_ready()
        key, end = request.key or b"\0", request.range_end
        key_range = key, (None if end == b"\0" else end or key_end(key))
        start, revision, options = request.start_revision, service.state.told_revision(call), _parse_options(request)
        try:
            is_admitted = admit_or_postpone(service.guard, call, functools.partial(self._create, request))
            call.held_bytes = 0 if is_admitted else request.ByteSize()
            if not is_admitted:
                return
            problem = self._find_problem(request)
            if problem:
                self._refuse(problem)
                return
            after = Revision(start - 1) if start else revision
            watcher = service.watches.open_whole(call, key_range, after=after, with_previous=request.prev_kv)
        except (AccessDenied, Overloaded) as error:
            self._refuse(_describe_reason(error))
        except HistoryGone as gone:
            watch_id = self._take_id(request.watch_id)
            self._send(revision, pb.WatchResponse(watch_id=watch_id, created=True))
            self._report_compacted(watch_id, gone, options)
        else:
            watch = _StreamWatch(self._take_id(request.watch_id), watcher, options, start or revision)
            watch.compacted_start = start if start == service.state.compact_revision else 0
            self._watches[watch.watch_id] = watch
            self._send(revision, pb.WatchResponse(watch_id=watch.watch_id, created=True))
            watcher.start(functools.partial(self._notice, watch))
            if request.progress_notify:
                watcher.request_progress(self._handlers.progress_seconds)

    def _find_problem(self, request: pb.WatchCreateRequest) -> str:
        """Return etcd's reason to refuse the request; "" if there is none."""
        if request.start_revision < 0:
            return describe_error(RevisionCompacted())[1]
        if request.range_end not in (b"", b"\0") and request.key >= request.range_end:
            return "mvcc: watcher range is empty"
        if request.watch_id and self._is_in_use(request.watch_id):
            return "mvcc: duplicate watch ID provided on the WatchStream"
        return ""

    def _is_in_use(self, watch_id: int) -> bool:
        return watch_id in self._watches or watch_id in self._compacted_ids

    def _take_id(self, requested: int) -> int:
        if requested:
            return requested
        while self._is_in_use(self._next_id):
            self._next_id += 1
        self._next_id += 1
        return self._next_id - 1

    def _refuse(self, reason: str) -> None:
        response = pb.WatchResponse(watch_id=NO_WATCH_ID, created=True, canceled=True, cancel_reason=reason)
        self._send(self._service.state.told_revision(self._call), response)

    def _cancel(self, watch_id: int, reason: str = "") -> None:
        if watch_id in self._watches:
            self._remove(self._watches[watch_id])
        elif watch_id in self._compacted_ids:
            self._compacted_ids.remove(watch_id)
        else:
            return
        response = pb.WatchResponse(watch_id=watch_id, canceled=True, cancel_reason=reason)
        self._send(self._service.state.told_revision(self._call), response)

    def _report_compacted(self, watch_id: int, gone: HistoryGone, options: int) -> None:
        after = self._service.watches.find_restart(gone, with_previous=bool(options & WITH_PREVIOUS))
        self._compacted_ids = [*self._compacted_ids[1 - _MAX_COMPACTED_IDS :], watch_id]
        self._send(0, pb.WatchResponse(watch_id=watch_id, canceled=True, compact_revision=after + 1))

    def _remove(self, watch: _StreamWatch) -> None:
        del self._watches[watch.watch_id]
        self._waiting.pop(watch, None)
        watch.watcher.close()

    def close(self) -> None:
        """End all watches, because the call has ended."""
        for watch in self._watches.values():
            watch.watcher.close()
        self._watches.clear()
        self._waiting.clear()
        self._hold(None)

    # --- turns ---

    def _notice(self, watch: _StreamWatch) -> None:
        """Serve a watch that may have something to send, or let it wait for its turn."""
        try:
            if self._waiting or not self._call.may_send():
                self._waiting[watch] = None
            else:
                self._serve(watch, has_waited=False)
        except Exception as error:  # noqa: BLE001 # it ends only this call, as in `RpcCall.run`
            self._call.cancel(error)

    def resume(self) -> None:
        """Serve the waiting watches for one slice of time, and then the requests for progress."""
        call, deadline = self._call, clock.slice_time() + SLICE_SECONDS
        while call.may_send():
            self._hold(None)
            if not self._waiting:
                self._answer_progress_requests()
                return
            self._serve(self._waiting.popitem(last=False)[0], has_waited=True)
            if clock.slice_time() >= deadline:
                call.wake()
                return

    def _answer_progress_requests(self) -> None:
        """Send the map's revision if every watch has reached it. Otherwise drop the requests, as etcd does."""
        if not self._progress_requests:
            return
        revision, all_have_it = self._service.state.revision, bool(self._watches)
        for watch in list(self._watches.values()):
            if not watch.watcher.is_current:  # a quiet watcher advances only when it is read
                if not self._call.may_send():
                    return
                self._serve(watch, has_waited=False)
            if self._watches.get(watch.watch_id) is watch:
                all_have_it = all_have_it and watch.watcher.is_current and revision >= watch.first_progress_revision
        while all_have_it and self._progress_requests and self._call.may_send():
            self._progress_requests -= 1
            self._send(revision, pb.WatchResponse(watch_id=NO_WATCH_ID))
        if not all_have_it:
            self._progress_requests = 0

    # --- responses ---

    def _serve(self, watch: _StreamWatch, *, has_waited: bool) -> None:
        """Send the next events of a watch, and its progress if it is due."""
        watcher = watch.watcher
        try:
            changes = watcher.take()
            if changes:
                if has_waited and not watcher.is_current:
                    self._service.watches.require_not_compacted(Revision(changes[0].first_revision - 1))
                self._send_events(watch, _gather_past(watcher, changes) if watch.is_catching_up else changes)
        except HistoryGone as gone:
            self._remove(watch)
            self._report_compacted(watch.watch_id, gone, watch.options)
            return
        except AccessDenied as denial:
            if denial.reason is DenialReason.NO_CREDENTIALS:
                # An open store gives out no token. clientv3 logs in and resumes the stream only after `UNAVAILABLE`.
                raise NotReady("the store was closed; log in, and resume the watch") from denial
            if denial.reason is not DenialReason.FORBIDDEN:
                raise
            self._cancel(watch.watch_id, _describe_reason(denial))
            return
        if watch.is_catching_up:
            watch.is_catching_up = not watcher.is_current
        if watcher.take_progress():
            revision = self._service.state.revision
            if watch.was_quiet and revision >= watch.first_progress_revision:
                self._call.send(self._headers.encode(revision) + watch.encoded_id)
            watch.was_quiet = True
            watcher.request_progress(self._handlers.progress_seconds)

    def _send_events(self, watch: _StreamWatch, changes: list[Changes]) -> None:
        """Send `changes`. No other response comes between fragments, because clients would join it to them."""
        is_compacted = watch.compacted_start != 0 and watch.compacted_start == changes[0].revision
        options = watch.options | FIRST_IS_COMPACTED if is_compacted else watch.options
        if not watch.is_catching_up and len(changes) <= MAX_UNMERGED_TRANSACTIONS:
            options |= ONE_BY_ONE
        encoded = self._handlers.encode(watch.watcher, changes, options)
        for revision, parts in encoded.responses:
            header = self._headers.encode(watch.watcher.revision if watch.is_catching_up else revision)
            self._call.send_in_parts([header, watch.encoded_id, *parts])
            watch.was_quiet = False
        if encoded.size_bytes >= LARGE_BYTES:
            self._hold(encoded)
            self._call.wake()  # `resume` gives it back

    def _hold(self, encoded: EncodedEvents | None) -> None:
        self._handlers.cache.exchange(self._sending, encoded)
        self._sending = encoded

    def _send(self, revision: int, response: pb.WatchResponse) -> None:
        self._call.send(self._headers.encode(revision) + response.SerializeToString())


def _parse_options(request: pb.WatchCreateRequest) -> int:
    options = (WITH_PREVIOUS if request.prev_kv else 0) | (FRAGMENT if request.fragment else 0)
    options |= NO_PUT if pb.WatchCreateRequest.NOPUT in request.filters else 0
    return options | (NO_DELETE if pb.WatchCreateRequest.NODELETE in request.filters else 0)


def _describe_reason(error: BaseException) -> str:
    """Return an error as gRPC for Go prints it. Clients compare this text."""
    code, text = describe_error(error)
    if isinstance(error, AccessDenied) and error.reason is DenialReason.SHARE_LIMIT:  # no client compares this one
        text += f": {error}"
    return f"rpc error: code = {CODE_NAMES[code]} desc = {text}"


def _gather_past(watcher: Watcher, changes: list[Changes]) -> list[Changes]:
    """Return `changes` with the watcher's next changes, for one response.

    Read twice, to cover etcd's 1,000 revisions if the events are small. Continue while a read ends with a large value.
    """
    gathered, size_bytes, is_first = list(changes), 0, True
    while changes and not watcher.is_current and (is_first or len(changes[-1].events[-1][2] or b"") >= LARGE_BYTES):
        size_bytes += sum([sent_bytes(event, with_previous=True) for each in changes for event in each.events])
        if size_bytes >= CATCH_UP_BYTES:
            break
        changes, is_first = watcher.take(), False
        gathered += changes
    return gathered
