"""The follower records the history of its map, and wakes the watches. Time is virtual."""

import asyncio
import functools

import pytest

from sharedlogkv_replica.core.access.authorization import KeyRange
from sharedlogkv_replica.core.changes.feeds import MAX_INDEX_ENTRIES, Watch
from sharedlogkv_replica.core.changes.freed_room import KEEP_SECONDS
from sharedlogkv_replica.core.changes.history import History
from sharedlogkv_replica.core.health.memory_budget import MemoryBudget, Shortage, plan_memory
from sharedlogkv_replica.core.records import Entry, Offset, Revision
from sharedlogkv_replica.core.storage.store import Event, Store
from sharedlogkv_replica.core.writes.transactions import Put, Transaction
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import HistoryGone, NotReady, Overloaded
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.state.watches import Watches
from tests.support import virtual_time
from tests.support.eventually import eventually
from tests.support.log.memory import MemoryBroker
from tests.support.replica.owned_store import await_owner, owned_replica
from tests.support.replica.transactions import delete, put


class Watcher:
    """A watch of the keys that begin with `a`."""

    def __init__(self, replica: Replica, after: int) -> None:
        self._watches = replica.watches
        self.is_ready = asyncio.Event()
        self.watch = replica.watches.open(
            ((b"a", b"b"),), after=Revision(after), with_previous=False, on_ready=self.is_ready.set
        )

    def read(self) -> dict[int, dict[bytes, bytes | None]]:
        """Return the next changes, by revision."""
        self.is_ready.clear()
        found = self._watches.read(self.watch)
        return {changes.revision: {key: value for key, _, value, *_ in changes.events} for changes in found}

    async def read_when_ready(self) -> dict[int, dict[bytes, bytes | None]]:
        await eventually(self.is_ready.is_set)
        return self.read()


def test_only_an_open_watch_of_a_changed_key_is_woken() -> None:
    async def main() -> None:
        async with owned_replica(MemoryBroker(), "prod") as replica:
            watcher, closed = Watcher(replica, 0), Watcher(replica, 0)
            replica.watches.close(closed.watch)
            await replica.write(put(b"b", b"1"))
            await asyncio.sleep(1)
            assert not watcher.is_ready.is_set()
            await replica.write(Transaction((Put(b"a1", b"1"), Put(b"b", b"2"), Put(b"a2", b"2"))))
            assert await watcher.read_when_ready() == {replica.revision: {b"a1": b"1", b"a2": b"2"}}
            assert (closed.is_ready.is_set(), len(replica.watches)) == (False, 1)

    virtual_time.run(main())


def test_a_foreign_record_has_one_event_at_the_revision_of_its_rewrite() -> None:
    async def main() -> None:
        broker = MemoryBroker()
        async with owned_replica(broker, "prod") as replica:
            await await_owner(replica, "prod")
            revision = replica.revision
            watcher = Watcher(replica, revision)
            broker.append([Entry(b"a", b"foreign")])
            assert await watcher.read_when_ready() == {revision + 1: {b"a": b"foreign"}}

    virtual_time.run(main())


def test_a_new_replica_has_the_history_after_the_last_gap_of_compaction() -> None:
    async def main() -> None:
        broker = MemoryBroker(compaction_lag_seconds=0)
        async with owned_replica(broker, "prod") as old:
            await old.write(put(b"a", b"1"))
            await old.write(put(b"a", b"2"))
            broker.compact()
            revision = old.revision
            await old.write(delete(b"a"))
        async with owned_replica(broker, "prod") as new:
            assert Watcher(new, revision).read() == {revision + 1: {b"a": None}}
            with pytest.raises(HistoryGone):
                Watcher(new, revision - 2)

    virtual_time.run(main())


def test_a_watch_ends_when_the_map_is_dropped() -> None:
    async def main() -> None:
        broker = MemoryBroker()
        async with owned_replica(broker, "prod") as replica:
            await replica.write(put(b"a", b"1"))
            watcher = Watcher(replica, replica.revision)
            broker.lose_from(broker.end - 1)
            with pytest.raises(NotReady, match="another replica"):
                await watcher.read_when_ready()

    virtual_time.run(main())


def open_ranges(watches: Watches, *ranges: KeyRange, tenant: str = "shop") -> Watch:
    return watches.open(ranges, after=Revision(0), with_previous=False, on_ready=list, tenant=tenant)


def test_overlapping_ranges_leave_room_for_other_watches() -> None:
    watches = Watches(Store(), History(), MemoryBudget(), max_ranges=plan_memory(256 << 20).watched_ranges)
    for number in range(2000):
        open_ranges(watches, (b"a", b"b%04d" % number))
    open_ranges(watches, (b"x", b"y"), (b"z", None))
    assert len(watches) == 2001


def test_a_full_index_refuses_only_a_new_watch_of_several_ranges() -> None:
    watches, several = Watches(Store(), History(), MemoryBudget(), max_ranges=3), ((b"a", b"b"), (b"c", b"d"))
    first = open_ranges(watches, *several)
    with pytest.raises(Overloaded):
        open_ranges(watches, (b"e", b"f"), (b"g", b"h"))
    watches.close(first)
    open_ranges(watches, (b"e", b"f"), (b"g", b"h"))
    for number in range(10):
        open_ranges(watches, (b"%d" % number, None))
    open_ranges(watches, (b"e", b"f"), (b"g", b"h"))


def test_a_tenant_that_fills_the_index_leaves_room_for_the_ranges_of_another() -> None:
    watches = Watches(Store(), History(), MemoryBudget(), max_ranges=100)
    for number in range(200):
        open_ranges(watches, (b"%03d" % number, None))
    for number in range(44):
        open_ranges(watches, (b"a", b"b"), (b"c%d" % number, None))
    with pytest.raises(Overloaded, match="the user 'shop' has used up its share"):
        open_ranges(watches, (b"a", b"b"), (b"d", None))
    open_ranges(watches, (b"x", b"y"), (b"z", None), tenant="blog")


def test_a_tenants_watch_does_not_wait_for_the_round_of_another(replace_clocks) -> None:
    async def main() -> None:
        store, history, called = Store(), History(), []
        replace_clocks(slice_time=lambda: len(called) / 1000)
        watches = Watches(store, history, MemoryBudget(), max_ranges=MAX_INDEX_ENTRIES)
        for key in [b"a"] * 100 + [b"b"]:
            on_ready = functools.partial(called.append, key)
            watches.open(
                ((key, key + b"0"),), after=Revision(0), with_previous=False, on_ready=on_ready, tenant=str(key)
            )
        commit(store, history, watches, [b"a", b"b"])
        await eventually(lambda: len(called) == 101)
        assert called.index(b"b") < 5

    asyncio.run(main())


@pytest.mark.parametrize("tenant", ["a", ""])
def test_a_current_watch_survives_a_batch_that_exceeds_the_whole_history(tenant: str) -> None:
    async def main() -> None:
        async with owned_replica(MemoryBroker(), "prod") as replica:
            watches, history, seen = replica.watches, replica.history, []
            history.limit_bytes, flood = 50_000, put(b"flood", bytes(100_000))

            def read() -> None:
                seen.extend(changes.revision for changes in watches.read(watch))

            ranges = ((b"a", b"b"),)
            watch = watches.open(ranges, after=replica.revision, with_previous=True, on_ready=read, tenant=tenant)
            for _ in range(3):
                await replica.write(flood)
                result, _ = await asyncio.gather(replica.write(put(b"a", b"")), replica.write(flood))
                await eventually(lambda: history.size_bytes <= history.limit_bytes)
                assert seen.pop() == result.revision < history.oldest_revision

    virtual_time.run(main())


@pytest.mark.parametrize("write_mode", [WriteMode.LEADER, WriteMode.LEADERLESS])
@pytest.mark.parametrize("ended_by", ["time", "shortage", "new keys"])
def test_deleted_values_stay_in_the_history_until_their_memory_is_needed(ended_by: str, write_mode: WriteMode) -> None:
    async def main() -> None:
        async with owned_replica(MemoryBroker(), "prod", write_mode=write_mode) as replica:
            history = replica.history
            history.limit_bytes = 50_000
            written = await replica.write(put(b"old", bytes(100_000)))
            await replica.write(delete(b"old"))
            await asyncio.sleep(KEEP_SECONDS - 5)
            assert history.oldest_revision <= written.revision
            if ended_by == "shortage":
                replica.budget.shortage = Shortage.MILD
            elif ended_by == "new keys":
                await replica.write(put(b"new", bytes(100_000)))
            await asyncio.sleep(6 if ended_by == "time" else 2)
            assert history.size_bytes <= history.limit_bytes

    virtual_time.run(main())


def commit(store: Store, history: History, watches: Watches, *transactions: list[bytes]) -> None:
    """Record one batch of transactions that write these keys."""
    numbered = enumerate(transactions, history.revision + 1)
    events: list[Event] = []
    store.apply([(Offset(0), key, b"", b"%d" % revision) for revision, keys in numbered for key in keys], events)
    history.add(events, Revision(history.revision + len(transactions)))
    watches.add(events)


def read_all(watches: Watches, watch: Watch) -> list[tuple[int, int]]:
    """Return the revision and the number of events of each unread transaction."""
    found = []
    while not watches.is_current(watch):
        found += [(changes.revision, len(changes.events)) for changes in watches.read(watch)]
    return found


@pytest.mark.parametrize("sizes", [(513,), (1, 513), (300, 300), (513, 513), (1,) * 1100])
@pytest.mark.parametrize("is_one_batch", [False, True])
def test_a_quiet_watch_is_gone_only_if_the_history_drops_an_unread_event(
    sizes: tuple[int, ...], is_one_batch: bool
) -> None:
    async def main() -> None:
        store, history = Store(), History()
        watches = Watches(store, history, MemoryBudget(), max_ranges=MAX_INDEX_ENTRIES)
        early, late, slow = (
            watches.open(((b"a", b"b"),), after=Revision(0), with_previous=True, on_ready=list) for _ in range(3)
        )
        commit(store, history, watches, [b"a"])
        assert read_all(watches, early) == read_all(watches, late) == [(1, 1)]
        commit(store, history, watches, [b"b"])
        assert read_all(watches, late) == []
        transactions = [[b"b"], *([b"a%d" % number for number in range(size)] for size in sizes)]
        for batch in [transactions] if is_one_batch else [[each] for each in transactions]:
            commit(store, history, watches, *batch)
        history.forget_through(Revision(3))
        watches.history_trimmed()
        assert read_all(watches, early) == read_all(watches, late) == list(enumerate(sizes, 4))
        with pytest.raises(HistoryGone):
            watches.read(slow)

    virtual_time.run(main())


def test_a_quiet_watch_does_not_skip_a_restart_of_the_history_before_its_first_unread_event() -> None:
    async def main() -> None:
        store, history = Store(), History()
        watches = Watches(store, history, MemoryBudget(), max_ranges=MAX_INDEX_ENTRIES)
        watch = watches.open(((b"a", b"b"),), after=Revision(0), with_previous=False, on_ready=list)
        commit(store, history, watches, [b"b"], [b"a%d" % number for number in range(513)])
        history.deletions.begin_at(Revision(1))
        history.forget_through(Revision(1))
        watches.history_restarted()
        with pytest.raises(HistoryGone):
            watches.read(watch)

    virtual_time.run(main())


def test_a_batch_is_not_copied_to_each_of_many_overlapping_feeds() -> None:
    async def main() -> None:
        store, history = Store(), History()
        watches = Watches(store, history, MemoryBudget(), max_ranges=MAX_INDEX_ENTRIES)
        opened = [open_ranges(watches, (b"%03d" % number, None)) for number in range(500)]
        numbers = [number * 7 % 500 for number in range(500)]
        commit(store, history, watches, *([b"%03d" % number] for number in numbers))
        assert sum(len(watch.feed.numbers) for watch in opened) <= 20_000
        history.forget_through(Revision(20))
        watches.history_trimmed()
        for start, watch in enumerate(opened):
            expected = [(revision, 1) for revision, number in enumerate(numbers, 1) if number >= start]
            if expected[0][0] > history.oldest_revision:
                assert read_all(watches, watch) == expected
            else:
                with pytest.raises(HistoryGone):
                    watches.read(watch)

    virtual_time.run(main())
