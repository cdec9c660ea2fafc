"""The rules of a watch, for all protocols: its start, its keys, its rights, its progress, and its memory.

A protocol opens a `Watcher`. Each time the watcher is ready and the client takes more, the protocol makes these calls:

    changes = watcher.read()      # checks the caller again, if the rules have changed or its credentials have expired
    ...                           # send them, in as many steps as needed
    watcher.mark_sent()
    if watcher.take_progress():   # only behind all events, so progress never overtakes an event
        ...                       # send `watcher.revision`
"""

import asyncio
from collections.abc import Callable
from typing import Final, Literal, TypeAlias, final

from sharedlogkv_replica.core.access.authorization import Action, Caller, KeyRange, allowed_ranges, key_end
from sharedlogkv_replica.core.changes.event_list import Selection, object_bytes
from sharedlogkv_replica.core.changes.feeds import Changes, Feed, Ranges, Watch, sent_bytes
from sharedlogkv_replica.core.changes.moments import Moment
from sharedlogkv_replica.core.health.memory_budget import MIN_TRANSFER_BYTES
from sharedlogkv_replica.core.reads.token import Token
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.tenants.shares import Pool
from sharedlogkv_replica.errors import AccessDenied, DenialReason, HistoryGone, Overloaded, TokenOfAnotherLog
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.resources.load import READS
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.counters import ServiceCounters
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.long_poll import LongPoll
from sharedlogkv_replica.service.past import find_revision_in_history
from sharedlogkv_replica.service.tenants.hidden_past import HiddenPast
from sharedlogkv_replica.service.tenants.shares import require_share, tenant_of

Start: TypeAlias = Revision | Token | Moment | Literal["now", "oldest"]
"""A watch shows the events after this revision or moment."""

WATCHER_BYTES: Final = 2650
"""Approximate memory of a watcher with its range, beside the bounds of the range."""

_SAMPLE_EVENTS: Final = 32
_LIST_ITEM_BYTES: Final = 9  # a pointer, and the spare room of a list

_NO_CHANGES: Final[list[Changes]] = []


@final
class WatchService:
    """Opens the watches and long polls of one replica.

    Attributes:
        guard: checks the callers.
        counters: counters for the metrics.
        load: books the CPU time.
        history: the events.
        watches: the cursors into the history.
        memory: memory of the watchers of `open_whole`.
        senders: the number of watchers that are sending a list of changes, by the `id` of the list.
    """

    def __init__(self, replica: Replica, guard: Guard, hidden: HiddenPast, counters: ServiceCounters) -> None:
        self._replica = replica
        self._hidden = hidden
        self.guard: Final = guard
        self.counters: Final = counters
        self.load: Final = replica.state.load
        self.history: Final = replica.history
        self.watches: Final = replica.watches
        self.memory: Final = Pool("memory for watches", lambda: replica.budget.watchers_bytes)
        self.senders: Final[dict[int, int]] = {}
        guard.policy_listeners.append(self.watches.wake_all)  # watches and long polls then check their caller
        guard.account_listeners.append(self.watches.wake_users)

    def staleness_ms(self) -> int | None:
        """Return the maximum age of an acknowledged write that a current watcher may lack. None if unknown."""
        return self._replica.state.staleness_ms()

    def open(
        self, call: Call, key_range: KeyRange, *, after: Start, with_previous: bool, needs_whole_range: bool
    ) -> "Watcher":
        """Open a watch of the keys in `key_range` that the caller may read. The protocol must start and close it.

        Args:
            call: an admitted call. Several watchers may share it.
            key_range: the keys.
            after: the start, which may be in the future.
            with_previous: True if each event needs the value that it has replaced.
            needs_whole_range: True to refuse a caller that may read only a part of the range.

        Raises:
            AccessDenied: the caller may not read the whole range, and has to.
            HistoryGone: the history does not reach back to the start, and the keys may have changed since.
            PastOutOfReach: the start is a moment before the history.
            TokenOfAnotherLog: the start is a token of another log.
            Overloaded: there is no room for another range.
        """
        if needs_whole_range:
            self.guard.require(call, Action.READ, key_range)
        ranges = _readable_ranges(call.require_caller(), key_range)
        revision = self._find_start(after, with_previous=with_previous)
        if after == "oldest":
            revision = Revision(max(revision, self._hidden.find_start(call, key_range)))
        self._hidden.require_visible(call, key_range, revision)
        tenant = tenant_of(call.require_caller())
        watch = self.watches.open(
            ranges, after=revision, with_previous=with_previous, on_ready=_do_nothing, tenant=tenant
        )
        return Watcher(self, watch, call, key_range)

    def open_whole(self, call: Call, key_range: KeyRange, *, after: Revision, with_previous: bool) -> "Watcher":
        """Like `open`, by the rules of etcd's API.

        The caller must be allowed to read the whole range, and `Compact` limits the start. A connection can have any
        number of such watchers, so their memory is limited here, and each tenant has a share of it.
        """
        self.guard.require(call, Action.READ, key_range)
        size_bytes = WATCHER_BYTES + 2 * (len(key_range[0]) + len(key_range[1] or b""))
        tenant = require_share(self.guard.audit, call, self.memory, size_bytes)
        self._require_room(size_bytes)
        self._hidden.require_visible(call, key_range, after)
        self.require_not_compacted(after)
        watch = self.watches.open(
            (key_range,),
            after=after,
            with_previous=with_previous,
            on_ready=_do_nothing,
            takes_last_write=True,
            tenant=tenant,
        )
        watcher = Watcher(self, watch, call, key_range)
        watcher.reserved_bytes = size_bytes
        self.memory.add(watcher.tenant, size_bytes)
        return watcher

    def require_not_compacted(self, after: Revision) -> None:
        """Raise `HistoryGone` if `Compact` has removed events after this revision. Those of its own revision stay."""
        oldest = self._replica.state.parts.compact_revision - 1
        if after < oldest:
            raise HistoryGone(after, oldest)

    def find_restart(self, gone: HistoryGone, *, with_previous: bool) -> int:
        """Return the oldest revision after which `open_whole` can start a watch that has ended with `gone`."""
        history = self.history
        oldest = history.oldest_exact_revision if with_previous else history.oldest_revision
        return max(gone.oldest_revision, oldest, self._replica.state.parts.compact_revision - 1)

    def can_afford(self, size_bytes: int) -> bool:
        """Return whether one message may take this much memory."""
        return size_bytes <= self.watches.budget.transfer_limit_bytes + MIN_TRANSFER_BYTES

    def _require_room(self, size_bytes: int) -> None:
        if self.memory.total + size_bytes > self.watches.budget.watchers_bytes:
            raise Overloaded("this replica has no memory for another watch; retry on another one")

    def _find_start(self, after: Start, *, with_previous: bool) -> Revision:
        history = self.history
        if isinstance(after, Token):
            token_id = self._replica.state.parts.find_token_id(self._replica.log_id)
            if after.log_id != token_id:
                raise TokenOfAnotherLog(after.log_id, token_id)
            return after.revision
        if isinstance(after, Moment):
            return find_revision_in_history(self._replica, after)
        if after == "now":
            return history.revision
        if after == "oldest":
            return history.oldest_exact_revision if with_previous else history.oldest_revision
        return after

    def poll(self, call: Call, key: bytes, *, wait_seconds: float, is_unchanged: Callable[[], bool]) -> LongPoll:
        """Wait until `is_unchanged`, which looks at `key`, returns False, or the caller must be checked again."""

        def keeps_waiting() -> bool:
            return self.guard.is_still_admitted(call) and is_unchanged()

        return LongPoll(
            self.watches,
            (key, key_end(key)),
            tenant=tenant_of(call.require_caller()),
            user=call.require_caller().account,
            revision=self.history.revision,
            wait_seconds=wait_seconds,
            keeps_waiting=keeps_waiting,
        )


@final
class Watcher:
    """One open watch of a client.

    Attributes:
        feed: identifies the watched ranges. Watchers with the same feed get the same events, and can share their bytes.
        unsent: the result of the last `read`, until `mark_sent`. Other watchers may have the same list.
        tenant: the tenant of its caller at its start.
        reserved_bytes: its part of `WatchService.memory`.
    """

    def __init__(self, service: WatchService, watch: Watch, call: Call, key_range: KeyRange) -> None:
        self.feed: Final[Feed] = watch.feed
        self.unsent = _NO_CHANGES
        self.tenant: Final = tenant_of(call.require_caller())
        self.reserved_bytes = 0
        self._service = service
        self._watch = watch
        self._call = call
        self._key_range = key_range
        self._checked_caller = call.require_caller()
        self._is_progress_due = False
        self._timer: asyncio.TimerHandle | None = None
        service.watches.set_user(watch, self._checked_caller.account)

    @property
    def revision(self) -> Revision:
        """The watcher has read all events up to this revision. It is above the map's if the start is in the future."""
        return self._watch.revision

    @property
    def is_current(self) -> bool:
        """True if all events of the map were sent."""
        return not self.unsent and self._service.watches.is_current(self._watch) and not self._watch.has_lost_map

    @property
    def held_bytes(self) -> int:
        """Approximate memory of `unsent`. The list counts in equal parts for the watchers that share it.

        The history's memory counts once the history has dropped it. A sample gives the size of decoded events.
        """
        if not self.unsent:
            return 0
        history, senders = self._service.history, self._service.senders[id(self.unsent)]
        events = self.unsent[-1].events  # the earlier changes are small together
        if isinstance(events, Selection):
            return (_LIST_ITEM_BYTES * len(events) + events.count_dropped_bytes(history.events)) // senders
        step = 1 + len(events) // _SAMPLE_EVENTS
        sample = events[::step]
        own_bytes = step * sum([object_bytes(event) for event in sample]) // senders
        if self.unsent[-1].first_revision > history.oldest_revision:
            return own_bytes
        return own_bytes + step * sum([sent_bytes(event, with_previous=True) for event in sample])

    def start(self, on_ready: Callable[[], None]) -> None:
        """From the next turn of the loop on, call `on_ready` when there may be something to send. It must not raise."""
        self._watch.on_ready = on_ready
        self.wake()

    def wake(self) -> None:
        """Call `on_ready` again soon, after the other watchers have had their turn."""
        self._service.watches.wake(self._watch)

    def read(self) -> list[Changes]:
        """Return `unsent`. If it is empty, first read the next changes. The caller must not change the list.

        Raises:
            AccessDenied: the caller may no longer read exactly the same keys.
            HistoryGone: the watcher has fallen behind the history.
            NotReady: the map was dropped.
        """
        changes = self.take()
        if changes and not self.unsent:
            self.unsent = changes
            self._service.senders[id(changes)] = self._service.senders.get(id(changes), 0) + 1
        return changes

    def take(self) -> list[Changes]:
        """Like `read`, for a protocol that sends the changes at once. They do not become `unsent`."""
        service = self._service
        service.load.book_to(READS)
        service.guard.admit_again(self._call)
        if self._call.caller is not self._checked_caller:
            self._check_ranges()
        if self.unsent:
            return self.unsent
        try:
            changes = service.watches.read(self._watch)
        except HistoryGone:
            service.counters.watches_behind += 1
            raise
        if changes:
            service.counters.watch_deliveries += 1
        return changes

    def mark_sent(self) -> None:
        """Empty `unsent`."""
        if self.unsent:
            senders = self._service.senders
            if others := senders.pop(id(self.unsent)) - 1:
                senders[id(self.unsent)] = others
            self.unsent = _NO_CHANGES

    def request_progress(self, delay_seconds: float = 0.0) -> None:
        """Make progress due after this time. Do not call it again until `take_progress` has returned True."""
        if delay_seconds:
            self._timer = asyncio.get_running_loop().call_later(delay_seconds, self._make_progress_due)
        else:
            self._is_progress_due = True

    def take_progress(self) -> bool:
        """Return True, once, if progress is due, and all events up to `revision` were sent."""
        if not (self._is_progress_due and self.is_current):
            return False
        self._is_progress_due = False
        return True

    def close(self) -> None:
        """End the watch. Idempotent."""
        self.mark_sent()
        self._service.watches.close(self._watch)
        self._service.memory.add(self.tenant, -self.reserved_bytes)
        self.reserved_bytes = 0
        self._watch.on_ready = _do_nothing  # it refers to this watcher, so only the garbage collector would free both
        if self._timer is not None:
            self._timer.cancel()

    def _make_progress_due(self) -> None:
        self._is_progress_due = True
        self.wake()

    def _check_ranges(self) -> None:
        caller = self._call.require_caller()
        if _readable_ranges(caller, self._key_range) != self.feed.ranges:
            detail = "the rules for the watched keys have changed; list the keys again, and begin a new watch"
            raise AccessDenied(DenialReason.FORBIDDEN, detail, user=caller.name)
        self._checked_caller = caller
        self._service.watches.set_user(self._watch, caller.account)


def _readable_ranges(caller: Caller, key_range: KeyRange) -> Ranges:
    return tuple(allowed_ranges(caller, Action.READ, *key_range))


def _do_nothing() -> None:
    pass
