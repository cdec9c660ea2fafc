"""The open watches of a replica. Tells each one when it has something to read (`core/changes/feeds.py`).

Each tenant has its own rounds (`watch_rounds.py`). Watches of the same ranges share a feed, which stays with the tenant
that has opened it.

One batch can exceed the whole history, for example if it replaces large values. So the history keeps new events until
the rounds have offered them, and no single batch ends a watch that is up to date.
"""

from collections.abc import Callable

from sharedlogkv_replica.core.changes.feeds import Changes, Feed, Feeds, Ranges, Watch
from sharedlogkv_replica.core.changes.history import KEEPS_NONE, History, revision_of_event
from sharedlogkv_replica.core.changes.quiet_ranges import QuietRanges
from sharedlogkv_replica.core.health.memory_budget import MemoryBudget
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.storage.store import Event, Store
from sharedlogkv_replica.core.tenants.shares import NO_TENANT, Pool
from sharedlogkv_replica.errors import HistoryGone, NotReady, Overloaded
from sharedlogkv_replica.replication.state.watch_rounds import Rounds


class Watches:
    """The open watches on one history; for use on one event loop.

    Args:
        store: the map.
        history: its events.
        budget: the memory of the replica.
        max_ranges: limit of the ranges of the watches that the access rules divide. They could fill the memory between
            two measurements. Other limits bound the watches of one range.

    Attributes:
        on_round_end: called after each round.
    """

    def __init__(self, store: Store, history: History, budget: MemoryBudget, *, max_ranges: int) -> None:
        self.budget = budget
        self._history = history
        self._feeds = Feeds(history)
        self.quiet_ranges = QuietRanges(store, history, self._feeds.history_index)
        self._watches: set[Watch] = set()
        self._divided_ranges = Pool("watched ranges", lambda: max_ranges)
        self._common_rounds = Rounds(NO_TENANT, self._note_round_end)
        self._tenant_rounds: dict[str, Rounds] = {}
        self._feed_rounds: dict[Feed, Rounds] = {}  # of the tenants' feeds
        self._users: dict[Watch, str] = {}  # see `set_user`
        self._by_user: dict[str, dict[Watch, None]] = {}
        self.on_round_end: Callable[[], None] = _do_nothing

    def __len__(self) -> int:
        return len(self._watches)

    # --- for the owner of a watch ---

    def open(
        self,
        ranges: Ranges,
        *,
        after: Revision,
        with_previous: bool,
        on_ready: Callable[[], None],
        takes_last_write: bool = False,
        tenant: str = NO_TENANT,
    ) -> Watch:
        """Open a watch of the events after the revision `after`, which may be in the future. The caller must close it.

        Raises:
            HistoryGone: the history does not reach back to this revision, and the ranges may have changed since. If
                this takes long to find out, `read` raises it instead.
            Overloaded: the tenant's share has no room for several ranges.
        """
        feed = self._feeds.open(ranges)
        if tenant and not feed.watches:
            self._assign(feed, tenant)
        watch = Watch(feed, after, with_previous, on_ready)
        watch.takes_last_write = takes_last_write
        self._watches.add(watch)
        watch.feed.watches[watch] = None
        try:
            self._history.require_events(after, with_previous=with_previous)
        except HistoryGone:
            if self.quiet_ranges.advance(watch) is None:
                self.close(watch)
                raise
        return watch

    def _assign(self, feed: Feed, tenant: str) -> None:
        divided = _count_divided(feed)
        if divided and not self._divided_ranges.allows(tenant, divided):
            self._feeds.close(feed)
            raise Overloaded(self._divided_ranges.explain_refusal(tenant))
        self._divided_ranges.add(tenant, divided)
        rounds = self._tenant_rounds.get(tenant)
        if rounds is None:
            rounds = self._tenant_rounds[tenant] = Rounds(tenant, self._note_round_end)
        rounds.feed_count += 1
        self._feed_rounds[feed] = rounds

    def _unassign(self, feed: Feed) -> None:
        rounds = self._feed_rounds.pop(feed, None)
        if rounds is not None:
            self._divided_ranges.add(rounds.tenant, -_count_divided(feed))
            rounds.feed_count -= 1
            if not rounds.feed_count:
                del self._tenant_rounds[rounds.tenant]

    def close(self, watch: Watch) -> None:
        """Close a watch. Idempotent."""
        if watch not in self._watches:
            return
        self._watches.remove(watch)
        del watch.feed.watches[watch]
        self.set_user(watch, "")
        if not watch.feed.watches:
            self._feeds.close(watch.feed)
            self.quiet_ranges.close(watch.feed)
            self._unassign(watch.feed)

    def read(self, watch: Watch) -> list[Changes]:
        """Return the next changes of a watch, and advance it. If there are more, `on_ready` is called again.

        Raises:
            HistoryGone: the watch has fallen behind the history, and may have missed a change.
            NotReady: the map was dropped.
        """
        if watch.has_lost_map:
            raise NotReady(
                "the replica reads the log again, or lacks an encryption key; continue the watch at another replica"
            )
        try:
            changes, reached = self._feeds.read(watch)
        except HistoryGone:
            skipped = self.quiet_ranges.advance(watch)
            if skipped is None:
                raise
            changes, reached = skipped
        self._history.require_undamaged(watch.revision)
        watch.revision = reached
        if not self.is_current(watch):
            self.wake(watch)
        return changes

    def is_current(self, watch: Watch) -> bool:
        """Return whether the watch has read all events of the map."""
        return watch.revision >= self._history.revision

    def wake(self, watch: Watch) -> None:
        """Call `on_ready` of the watch in the next round."""
        self._feed_rounds.get(watch.feed, self._common_rounds).wake(watch)

    def set_user(self, watch: Watch, user: str) -> None:
        """Name the user for which `wake_users` wakes an open watch; "" for none."""
        if former := self._users.pop(watch, ""):
            del self._by_user[former][watch]
            if not self._by_user[former]:
                del self._by_user[former]
        if user and watch in self._watches:
            self._users[watch] = user
            self._by_user.setdefault(user, {})[watch] = None

    def wake_users(self, users: set[str]) -> None:
        """Call `on_ready` of the watches of these users in the next round."""
        for user in sorted(users):  # the order of a set differs from run to run
            for watch in self._by_user.get(user, {}):
                self.wake(watch)

    def wake_all(self) -> None:
        """Call `on_ready` of every watch in the next round."""
        if self._watches:
            self._wake_feeds({watch.feed for watch in self._watches}, KEEPS_NONE)

    def _wake_feeds(self, feeds: set[Feed], after: int) -> None:
        if not self._feed_rounds:
            self._common_rounds.wake_feeds(feeds, after)
            return
        by_tenant: dict[str, list[Feed]] = {}
        for feed in feeds:
            by_tenant.setdefault(self._feed_rounds.get(feed, self._common_rounds).tenant, []).append(feed)
        for tenant in sorted(by_tenant):  # the order of a set differs from run to run
            self._tenant_rounds.get(tenant, self._common_rounds).wake_feeds(by_tenant[tenant], after)

    def _note_round_end(self) -> None:
        self.on_round_end()

    # --- for the follower ---

    def add(self, events: list[Event]) -> None:
        """Pass on new events of the history."""
        if self._watches and (changed := self._feeds.add(events)):
            self._wake_feeds(changed, revision_of_event(events[0]) - 1)

    def find_kept_after(self) -> int:
        """Return the argument of `History.trim`. It rises with `on_round_end`."""
        return min([self._common_rounds.kept_after, *[rounds.kept_after for rounds in self._tenant_rounds.values()]])

    def history_trimmed(self) -> None:
        """Note that the history has dropped its oldest events for lack of room."""
        self._feeds.trim()

    def history_restarted(self) -> None:
        """Note that the history may have missed events. Each watch learns whether it is affected."""
        self._feeds.restart()
        self.quiet_ranges.clear()
        self.wake_all()

    def map_lost(self) -> None:
        """End all watches, because the map was dropped."""
        for watch in self._watches:
            watch.has_lost_map = True
        self.history_restarted()


def _count_divided(feed: Feed) -> int:
    return len(feed.ranges) if len(feed.ranges) > 1 else 0


def _do_nothing() -> None:
    pass
