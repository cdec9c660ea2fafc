"""Watches and past reads show the true history of the store, or fail with `HistoryGone`.

Each run has a log and two replicas, and a random sequence of events: writes, compaction, outages, errors of the log's
reader, new replicas, and histories that have gone through a snapshot. Clients watch random ranges, read at their own
pace, and move between the replicas.
tests/models/Watch.tla is the model of these rules.
"""

import asyncio
import functools
import itertools
from collections.abc import Iterator
from dataclasses import dataclass
from random import Random
from unittest.mock import patch

from hypothesis import example, given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.changes import (
    deletions,
    feeds,
    freed_room,
    history,
    history_check,
    history_index,
    past_view,
    quiet_ranges,
)
from sharedlogkv_replica.core.changes.deleted_keys import DeletedKeys
from sharedlogkv_replica.core.changes.event_list import EventList
from sharedlogkv_replica.core.changes.feeds import Changes, Ranges, Watch
from sharedlogkv_replica.core.changes.history import DEFAULT_LIMIT_BYTES
from sharedlogkv_replica.core.records import START, Position, Revision
from sharedlogkv_replica.core.revisions import FOREIGN_REV, revision_of
from sharedlogkv_replica.core.snapshot.history import HistorySink, HistorySource
from sharedlogkv_replica.errors import HistoryGone, NotReady
from sharedlogkv_replica.replication.state import history_recorder
from tests.property.store_model import KEYS
from tests.property.written_log import WrittenLog, origin_at
from tests.support import virtual_time
from tests.support.log.memory import MemoryBroker
from tests.support.log.slow_log import BreakingLog
from tests.support.replica.app import build_replica

SEEDS = st.integers(min_value=0, max_value=1 << 32)
BOUNDS = (b"", b"a", b"a/1", b"a/1\0", b"a/2", b"a/3", b"a0", b"b", b"c")


@dataclass(frozen=True)
class Scenario:
    """The events that may happen in a run.

    Attributes:
        is_led: a leader numbers the changes at first.
        has_short_lag: the compaction lag is so short that a watch may merge transactions.
        compacts: compaction removes records.
        has_foreign_records: another program writes to the log.
        changes_numbering: the store is taken over, or changes its write mode.
        is_fault_free: the replicas have no faults and no small histories, so no accepted watch may fail.
        has_quiet_keys: most keys stay unchanged for long, and clients often return after a long time.
    """

    is_led: bool
    has_short_lag: bool = False
    compacts: bool = False
    has_foreign_records: bool = False
    changes_numbering: bool = False
    is_fault_free: bool = False
    has_quiet_keys: bool = False


class Replica:
    """A running follower."""

    def __init__(self, world: "World") -> None:
        random = world.random
        self.log = BreakingLog(world.broker, Random(random.random()))
        replica = build_replica(self.log)
        self.follower = replica.follower
        self._tombstone_seconds = world.tombstone_seconds
        self.history, self.watches = self.follower.state.recorder.history, self.follower.state.recorder.watches
        if not world.scenario.is_fault_free:
            self.history.limit_bytes = random.choice((2000, 10_000, DEFAULT_LIMIT_BYTES, DEFAULT_LIMIT_BYTES))
        self.task = asyncio.create_task(replica.keep_map())

    def reload_history(self) -> None:
        """Forget the history, and load it from a snapshot of itself. Within its limit, it reaches as far back."""
        state, history = self.follower.state, self.history
        reach = history.oldest_revision, history.oldest_exact_revision
        uses_freed_room = history.size_bytes > history.limit_bytes
        source, sink = HistorySource(history), HistorySink(history, state.store, state.parts.revisions)
        state.recorder.map_lost()
        history.deletions.set_log(compaction_lag_seconds=10.0, tombstone_seconds=self._tombstone_seconds)
        for part in iter(source.next_part, None):
            sink.add(part)
        sink.finish()
        state.recorder.snapshot_loaded(state.ownership.current, is_restoring=False)
        state.recorder.map_complete(state.completeness, has_skipped_records=False)
        assert uses_freed_room or (history.oldest_revision, history.oldest_exact_revision) == reach

    async def stop(self) -> None:
        """End the follower. Raises its exception if it has failed."""
        self.task.cancel()
        await asyncio.wait([self.task])
        if not self.task.cancelled():
            self.task.result()


class Client:
    """Watches some ranges, and compares each line with the true history."""

    def __init__(self, world: "World") -> None:
        random = world.random
        self.world = world
        bounds = sorted(random.sample(BOUNDS, random.randint(1, 4)))
        self.ranges: Ranges = tuple(itertools.zip_longest(bounds[::2], bounds[1::2]))
        if world.scenario.has_quiet_keys:
            at = random.randrange(len(BOUNDS) - 2)
            self.ranges = ((BOUNDS[at], BOUNDS[at + random.choice((1, 1, 2))]),)
        if world.clients and random.random() < 0.4:
            self.ranges = random.choice(world.clients).ranges
        self.keys = {key for key in KEYS for start, end in self.ranges if start <= key and (end is None or key < end)}
        self.with_previous = random.random() < 0.5
        self.revision = 0
        self.is_reading = True
        self.is_before_history = False  # the replica may need several reads to find out that it must refuse the watch
        self.replica: Replica | None = None
        self.watch: Watch | None = None

    def connect(self, replica: Replica) -> None:
        """Continue at a replica. If its history is gone, the oldest revision that it names must work."""
        self.disconnect()
        try:
            self._open(replica)
        except HistoryGone as gone:
            oldest = gone.oldest_revision
        else:
            return
        assert oldest > self.revision
        self.revision = oldest
        self._open(replica)

    def _open(self, replica: Replica) -> None:
        self.watch = replica.watches.open(
            self.ranges,
            after=Revision(self.revision),
            with_previous=self.with_previous,
            on_ready=self.read,
            takes_last_write=self.world.random.random() < 0.5,
        )
        self.replica, history = replica, replica.history
        oldest = history.oldest_exact_revision if self.with_previous else history.oldest_revision
        self.is_before_history = self.revision < oldest
        replica.watches.wake(self.watch)

    def disconnect(self) -> None:
        """Close the watch if it is open."""
        if self.replica is not None and self.watch is not None:
            self.replica.watches.close(self.watch)
        self.replica = self.watch = None

    def read(self) -> None:
        """Read once. Save failures in `world.failures`, because the event loop would only log an exception."""
        if not self.is_reading or self.replica is None or self.watch is None:
            return
        try:
            self._check(self.replica.watches.read(self.watch), self.watch.revision)
        except (HistoryGone, NotReady) as error:
            if self.world.scenario.is_fault_free and not self.is_before_history:
                self.world.failures.append(error)
            self.disconnect()
        except AssertionError as error:
            self.world.failures.append(error)
            self.disconnect()

    def _check(self, lines: list[Changes], progress: int) -> None:
        assert self.replica is not None
        assert self.revision <= progress <= max(self.revision, self.replica.history.revision)
        crossed = [each for each in self.world.log.discontinuities if self.revision < each <= progress]
        assert not crossed, f"the watch went from {self.revision} to {progress}"
        self.is_before_history = self.is_before_history and progress == self.revision
        for line in lines:
            self._check_line(line)
            self.revision = line.revision
        assert self.revision <= progress
        assert not self.changed_keys(progress), f"the progress to {progress} overtakes events after {self.revision}"
        self.revision = progress

    def _check_line(self, line: Changes) -> None:
        """Check that the line has each key that has changed since the last line, exactly once.

        A line may merge several transactions only if the compaction lag is short.
        """
        log, place = self.world.log, f"{line} after {self.revision}"
        assert line.revision > self.revision, place
        assert self.world.scenario.has_short_lag or not self.changed_keys(line.revision - 1), place
        assert sorted(event[0] for event in line.events) == sorted(self.changed_keys(line.revision)), place
        before, after = log.state_at(self.revision), log.state_at(line.revision)
        for key, rev, value, previous, origin in line.events:
            assert origin == origin_at(revision_of(rev)), place
            assert (None if value is None else (rev, value)) == after.get(key), place
            if self.with_previous and key not in self.world.uncertain_keys:
                assert (previous and previous[:2]) == before.get(key), place
                assert previous is None or key in log.foreign_keys or previous[2] == origin_at(revision_of(previous[0]))

    def changed_keys(self, revision: int) -> set[bytes]:
        """Return the watched keys that have changed after the client's revision, up to `revision`."""
        transactions = self.world.log.transactions
        return self.keys & {
            key for each in transactions if self.revision < each.revision <= revision for key in each.keys
        }


class World:
    """A log, two replicas, and their clients."""

    def __init__(self, random: Random, scenario: Scenario) -> None:
        self.random = random
        self.scenario = scenario
        self.tombstone_seconds = random.choice((12.0, 60.0) if scenario.has_quiet_keys else (30.0, 3600.0, 3600.0))
        self.broker = MemoryBroker(
            compaction_lag_seconds=6.0 if scenario.has_short_lag else 10.0, tombstone_seconds=self.tombstone_seconds
        )
        self.log = WrittenLog(self.broker, random)
        self.replicas: list[Replica] = []
        self.clients: list[Client] = []
        self.failures: list[Exception] = []
        self._was_led = False
        self._past_revision = 0
        if scenario.is_led:
            self.log.claim()
        self.log.name_owner(takes_over=False)

    @property
    def uncertain_keys(self) -> set[bytes]:
        """The keys whose past entries a replica may not know: compaction may replace them by a foreign record."""
        return self.log.foreign_keys if self.scenario.compacts else set()

    @property
    def ready_replicas(self) -> list[Replica]:
        """The replicas that serve requests."""
        return [replica for replica in self.replicas if replica.follower.state.readiness.ready]

    def change_log(self) -> None:
        """Apply one random event to the log."""
        random, scenario, log = self.random, self.scenario, self.log
        if scenario.has_quiet_keys:
            self._change_quiet_keys()
        match random.choices(("write", "marker", "compact", "foreign", "claim", "numbering"), (30, 1, 6, 6, 1, 2))[0]:
            case "marker":
                log.add_marker()
            case "compact" if scenario.compacts:
                self.broker.compact_below(
                    Position(random.choice((self.broker.end, random.randint(0, self.broker.end))))
                )
            case "foreign" if scenario.has_foreign_records and log.is_led:
                log.write_foreign()
            case "claim" if log.is_led:
                log.claim()
            case "numbering" if scenario.changes_numbering:
                self._change_numbering()
            case _:
                first, entries = log.write()
                if log.is_led and self.replicas and random.random() < 0.3:
                    self.replicas[0].follower.state.apply_own_batch(first, entries, 0)

    def _change_quiet_keys(self) -> None:
        """Sometimes let other keys become busy, and sometimes append a replica's summary of the deletions."""
        random, log = self.random, self.log
        if random.random() < 0.15:
            log.busy_keys = random.sample(KEYS, random.choice((1, 1, 2)))
        states = [replica.follower.state for replica in self.ready_replicas]
        current = [state for state in states if state.position == self.broker.end]
        if log.is_led and current and random.random() < 0.4:
            known = random.choice(current).recorder.history.deletions
            entry = known.summarize(Revision(log.revision), now_ms=clock.unix_ms(), room_bytes=1000)
            assert entry is not None
            log.write_record(entry)

    def _change_numbering(self) -> None:
        """Take the store over, or change the write mode.

        Left out: compaction of a log that a leader numbers for the second time. A replica that has read the first
        numbering may miss its end, and then treats the records between the two numberings as foreign.
        """
        log = self.log
        if self.random.random() < 0.2:
            log.name_owner(takes_over=True)
        elif not log.is_led and not (self._was_led and self.scenario.compacts):
            log.claim()
        elif log.is_led and log.revision < self.broker.end:  # after a take-over, the revisions are above the offsets
            log.number_by_offsets()
            self._was_led = True

    async def disturb_replica(self) -> None:
        """Apply one random fault to a replica."""
        replica = self.random.choice(self.replicas)
        match self.random.choice(("outage", "error", "replacement")):
            case "outage":
                replica.log.is_connected.clear()
                for _ in range(self.random.randrange(1, 15)):
                    await asyncio.sleep(self.random.choice((0.1, 1.0, 5.0)))
                    self.change_log()
                    self.move_client()
                replica.log.is_connected.set()
            case "error":
                replica.log.breaks = True
            case _:
                await replica.stop()
                self._disconnect_clients(replica)
                self.replicas[self.replicas.index(replica)] = Replica(self)

    def reload_history(self) -> None:
        """Give a replica its history as a start from a peer does. A donor holds no records back."""
        replica = self.random.choice(self.replicas)
        state = replica.follower.state
        if state.has_map and state.completeness.position == state.position:
            self._disconnect_clients(replica)
            replica.reload_history()

    def _disconnect_clients(self, replica: Replica) -> None:
        for client in self.clients:
            if client.replica is replica:
                client.disconnect()

    def move_client(self) -> None:
        """Let a client pause, continue, move to a replica, or begin anew in the past or in the future."""
        random, client = self.random, self.random.choice(self.clients)
        client.is_reading = random.random() < 0.8
        client.read()
        if self.ready_replicas and (client.watch is None or random.random() < 0.4):
            if random.random() < (0.9 if self.scenario.has_quiet_keys else 0.3):
                client.disconnect()
                client.revision = self._draw_revision() + random.choice((0, 0, 5))
            client.connect(random.choice(self.ready_replicas))

    def _draw_revision(self) -> int:
        recent = self.log.transactions[-self.random.choice((5, 30, 1000)) :]
        return self.random.choice(recent).revision

    def check_reads(self, replica: Replica) -> None:
        """Read the present, and a page at a past revision. Further pages use the same revision, at any replica."""
        self._check_read(replica, replica.history.revision, b"", None)
        if self.random.random() < 0.3:
            self._past_revision = self._draw_revision()
        if self._past_revision > replica.history.revision:
            return
        start, end = sorted(self.random.sample(BOUNDS, 2))
        try:
            self._check_read(replica, self._past_revision, start, self.random.choice((end, None)))
        except HistoryGone as gone:
            self._check_read(replica, gone.oldest_revision, start, end)

    def _check_read(self, replica: Replica, revision: int, start: bytes, end: bytes | None) -> None:
        while (view := replica.follower.state.recorder.past_views.at(Revision(revision))) is None:
            pass
        state, skipped = self.log.visible_state_at(revision), set(self.uncertain_keys)
        if self.log.state_at(revision) is self.log.state_at(replica.history.revision):
            # The replica may not have read all foreign records after its last transaction yet.
            pending = replica.follower.state.store.foreign.pending
            unread = {key for key, found in state.items() if found[0] == FOREIGN_REV}
            skipped = {*pending, *unread, *(self.log.state_at(revision).keys() - state.keys())}
        keys = [key for key in KEYS if key not in skipped]
        place = f"at revision {revision} of {replica.history.revision}"
        assert [view.get_visible(key) for key in keys] == [state.get(key) for key in keys], place
        page = [(key, state[key]) for key in keys if key in state and start <= key and (end is None or key < end)]
        assert [item for item in view.scan_visible(start, end) if item[1] and item[0] not in skipped] == page, place

    def check_end(self) -> None:
        """Check that the replicas have equal maps and a history since the last gap, and the watches have all events."""
        first, second = (replica.follower.state for replica in self.replicas)
        assert list(first.store.scan_visible(b"", None)) == list(second.store.scan_visible(b"", None))
        for replica in self.replicas:
            assert replica.follower.state.parts.revisions.revision == replica.history.revision == self.log.revision
            assert replica.history.size_bytes <= replica.history.limit_bytes
            if replica.history.limit_bytes == DEFAULT_LIMIT_BYTES and not self.scenario.changes_numbering:
                gapless_from = max(self._find_ends_of_gaps(), default=START)
                revisions = [revision for offset, revision in self.log.appends if offset >= gapless_from]
                assert replica.history.oldest_revision <= min(revisions, default=self.log.revision)
        for client in self.clients:
            if client.watch is not None and client.is_reading:
                assert not client.changed_keys(self.log.revision), "the watch was not woken"

    def _find_ends_of_gaps(self) -> Iterator[int]:
        offsets, position = set(), START
        while (batch := self.broker.fetch(position)) is not None:
            offsets |= {record[0] for record in batch.records}
            position = batch.position
        return (offset + 1 for offset in range(self.broker.end) if offset not in offsets)


async def run(random: Random, scenario: Scenario) -> None:
    world = World(random, scenario)
    for _ in range(random.choice((0, 30))):  # the replicas may start late, on a compacted log
        world.change_log()
        await asyncio.sleep(1.0)
    world.replicas = [Replica(world), Replica(world)]
    for _ in range(5):
        world.clients.append(Client(world))
    try:
        for _ in range(120):
            match random.choices(("log", "client", "replica", "snapshot", "wait"), (35, 25, 5, 2, 35))[0]:
                case "log":
                    world.change_log()
                case "client":
                    world.move_client()
                case "snapshot":
                    world.reload_history()
                case "replica" if not scenario.is_fault_free:
                    await world.disturb_replica()
                case _:
                    await asyncio.sleep(random.choice((0.0, 0.0, 0.05, 0.5, 2.0)))
            for replica in world.ready_replicas:
                world.check_reads(replica)
        await asyncio.sleep(15.0)
        if world.failures:
            raise world.failures[0]
        world.check_end()
    finally:
        for replica in world.replicas:
            await replica.stop()


def check(random: Random, scenario: Scenario) -> None:
    """Run a scenario. With small limits, even a short run fills the feeds, and a watch needs several reads."""
    limits = {
        "FEED_EVENTS": (2, 256),
        "READ_BYTES": (1, 200, 65_536),
        "SEARCH_BLOCKS": (1, 2, 256),
        "COPIED_EVENTS": (0, 4, 10_000),
    }
    chunk_events = random.choice((1, 3, 256))
    with (
        patch.object(history, "EventList", lambda _: EventList(chunk_events)),
        patch.multiple(feeds, **{name: random.choice(values) for name, values in limits.items()}),
        patch.object(freed_room, "KEEP_SECONDS", 5.0),  # so it often ends within a run
        patch.object(history_index, "BLOCK_EVENTS", random.choice((1, 3, 1024))),
        patch.object(quiet_ranges, "STEP_KEYS", random.choice((1, 256))),
        patch.object(deletions, "DeletedKeys", functools.partial(DeletedKeys, max_spans=random.choice((1, 2, 512)))),
        patch.object(past_view, "STEP_EVENTS", random.choice((2, 2000))),
        patch.object(history_check, "STEP_BYTES", random.choice((1, 10_000, 4 << 20))),
        patch.object(history_recorder, "CHECK_PAUSE_SECONDS", random.choice((0.02, 0.5))),
        patch.object(history_recorder.logger, "error") as report_wrong_history,
    ):
        virtual_time.run(run(random, scenario))
    report_wrong_history.assert_not_called()


@given(SEEDS)
@example(8418)  # a read of the compiled replica refuses a watch from before the history
@settings(max_examples=20)
def test_no_watch_fails_while_the_replicas_follow_the_log(seed: int) -> None:
    random = Random(seed)
    check(random, Scenario(is_led=random.random() < 0.7, compacts=True, has_foreign_records=True, is_fault_free=True))


@given(SEEDS)
@settings(max_examples=60)
def test_a_watch_gets_every_event_once_and_in_order_or_fails(seed: int) -> None:
    random = Random(seed)
    is_led, compacts, has_foreign_records = (random.random() < share for share in (0.7, 0.7, 0.4))
    check(random, Scenario(is_led, compacts=compacts, has_foreign_records=has_foreign_records))


@given(SEEDS)
@settings(max_examples=40)
def test_with_a_short_compaction_lag_a_watch_gets_the_differences_between_true_states(seed: int) -> None:
    random = Random(seed)
    check(random, Scenario(is_led=random.random() < 0.3, has_short_lag=True, compacts=True))


@given(SEEDS)
@example(3010)  # the history drops a deletion while a check of the range is unfinished
@settings(max_examples=40)
def test_no_watch_continues_across_a_take_over_or_into_a_numbering_by_offsets(seed: int) -> None:
    random = Random(seed)
    is_led, compacts = (random.random() < 0.6 for _ in range(2))
    check(random, Scenario(is_led, compacts=compacts, has_foreign_records=True, changes_numbering=True))


@given(SEEDS)
@settings(max_examples=20)
def test_a_watch_continues_from_before_the_history_only_if_it_misses_nothing(seed: int) -> None:
    random = Random(seed)
    is_led, has_foreign_records, changes_numbering = (random.random() < share for share in (0.85, 0.15, 0.2))
    faults = {"has_foreign_records": has_foreign_records, "changes_numbering": changes_numbering}
    check(random, Scenario(is_led, compacts=True, has_quiet_keys=True, **faults))
