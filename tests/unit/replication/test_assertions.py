"""The assertions of the data path: a bug ends the replica, and no content of the log and no request does."""

import asyncio
import contextlib
from random import Random

import pytest

from sharedlogkv_replica.aio.completion import CompletionQueue
from sharedlogkv_replica.core.changes.event_list import EventList
from sharedlogkv_replica.core.changes.feeds import Feeds
from sharedlogkv_replica.core.changes.history import History
from sharedlogkv_replica.core.control_records import (
    BatchHeader,
    Compaction,
    LossReport,
    OffsetNumbering,
    RecordedRequest,
    RevisionSkip,
    encode_control_record,
)
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.packed_origins import NO_PACKED_ORIGIN
from sharedlogkv_replica.core.records import BARRIER, Batch, Entry
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import Delete, Get, Put, RaiseRevision, RevokeLease, Transaction
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from tests.support.eventually import eventually
from tests.support.log.memory import Fault, MemoryBroker
from tests.support.replica.sent_batches import SentBatches
from tests.support.replica.transactions import put
from tests.unit.replication.committer_bench import bench

pytestmark = pytest.mark.asyncio

LEASE = "694d77aa9e38260f"
EVENT = (b"key", b"1", b"value", None, NO_PACKED_ORIGIN)


def header(revision, **others):
    return encode_control_record(BatchHeader(term=1, batch=1, records=0, revision=revision, **others))


def plan_after(revision):
    return BatchPlanner(Store(), revision=revision, room_bytes=100_000, now=0.0)


async def await_failure(task):
    """Return the message of the assertion that ends `task`."""
    with pytest.raises(AssertionError) as failure:
        await asyncio.wait_for(task, 60)
    return str(failure.value)


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda store: setattr(store, "data_bytes", 0), "the size fits the keys"),
        (lambda store: setattr(store.leases, "checkpoint_count", 1), "only granted leases have checkpoints"),
        (lambda store: store.leases.deletion_bytes.put(LEASE, 1), "each lease with keys has a size"),
        (lambda store: store.leases.orphans.setdefault(LEASE), "orphans have keys"),
    ],
)
async def test_the_map_notices_a_wrong_counter_with_the_next_batch(damage, message):
    store = Store()
    store.apply([(0, b"key", b"value", None)])
    damage(store)
    with pytest.raises(AssertionError, match=message):
        store.apply([])


async def test_a_list_of_events_notices_wrong_bounds():
    events = EventList(chunk_events=2)
    events.extend([EVENT] * 3)
    with pytest.raises(AssertionError, match="only existing events are dropped"):
        events.drop_before(4)
    events.first = 2
    with pytest.raises(AssertionError, match="an event's number tells its chunk"):
        events.extend([])


async def test_feeds_refuse_events_that_the_history_lacks():
    feeds = Feeds(History())
    feeds.open(((b"", None),))
    with pytest.raises(AssertionError, match="the history gets the events first"):
        feeds.add([EVENT])


@pytest.mark.parametrize(
    ("revs", "revision", "message"),
    [
        ([], 8, "a leader never lowers the revision"),
        ([], 10, "a new revision has a record"),
        ([b"11"], 11, "a batch takes the next revision"),
        ([b"10"], 11, "a batch ends at the revision of its header"),
    ],
)
async def test_a_batch_with_a_gap_in_its_revisions_gets_no_header(revs, revision, message):
    planner = plan_after(9)
    planner.entries.extend([Entry(b"key", b"value", rev) for rev in revs])
    planner.revision = revision
    with pytest.raises(AssertionError, match=message):
        planner.batch_header(1, batch=1)


async def test_the_queue_notices_a_write_that_it_has_twice():
    queue, pending = SentBatches().queue, PendingWrite(put(b"key", b"value"), 1e12, CompletionQueue())
    queue.submit(pending)
    queue.submit(pending)
    with pytest.raises(AssertionError, match="each waiting write is queued or held"):
        queue.take_batch(plan_after(9), leader_lease_holds=lambda: True)


async def test_the_queue_notices_a_wrong_size():
    queue, pending = SentBatches().queue, PendingWrite(put(b"key", b"value"), 1e12, CompletionQueue())
    queue.submit(pending)
    pending.size_bytes += 1
    with pytest.raises(AssertionError, match="only waiting writes take room"):
        queue.take_batch(plan_after(9), leader_lease_holds=lambda: True)


async def test_the_queue_notices_a_wrong_count_of_waiting_writes():
    queue = SentBatches().queue
    queue._room.writes += 1
    with pytest.raises(AssertionError, match="each waiting write is queued or held"):
        queue.take_batch(plan_after(9), leader_lease_holds=lambda: True)


async def test_the_idempotency_window_notices_a_request_that_never_expires():
    window = IdempotencyWindow()
    requests = (RecordedRequest(9, "id", "fingerprint"),)
    window.add(BatchHeader(term=1, batch=1, records=0, revision=9, requests=requests), timestamp_ms=0, now=0.0)
    window._groups.clear()
    with pytest.raises(AssertionError, match="each remembered request has a time to expire"):
        window.forget_expired(0, now=0.0)


@pytest.mark.parametrize(
    ("batch", "message"),
    [
        (Batch([], 1, 0), "the position never falls"),
        (Batch([(1, b"key", b"old", None)], 2, 0), "no record is applied twice"),
    ],
)
async def test_a_batch_that_goes_back_ends_the_follower_even_if_the_caller_survives(batch, message):
    broker = MemoryBroker()
    broker.append([BARRIER, BARRIER])
    async with bench(broker) as made:
        with pytest.raises(AssertionError, match=message):
            made.follower.state.apply(batch)
        assert not made.follower.state.readiness.ready
        assert await await_failure(made.following) == message


async def test_a_history_that_is_out_of_step_ends_the_follower():
    async with bench() as made:
        made.follower.state.recorder.history.revision = 7
        made.broker.append([BARRIER])
        assert await await_failure(made.following) == "the history is in step with the map"


async def test_a_revision_that_falls_without_a_restart_of_the_history_ends_the_follower():
    async with bench() as made:
        state = made.follower.state
        made.broker.append([header(9)])
        await eventually(lambda: state.parts.revisions.revision == 9)

        def lower_the_revision():
            state.parts.revisions.revision = 3
            return 3

        # Compiled methods can't be patched, so use this callback. It runs after the history receives the batch.
        state.revision_waiters._reached, state.revision_waiters.has_targets = lower_the_revision, True
        made.broker.append([header(9)])
        assert await await_failure(made.following) == "the revision falls only with a restart of the history"


async def test_a_write_outside_a_term_ends_the_committer():
    async with bench() as made:
        made.committer.queue.refusal = None
        made.write(put(b"key", b"value"))
        assert await await_failure(made.committing) == "a leader writes only in its term"


async def test_a_write_of_two_records_ends_a_committer_without_a_leader():
    async with bench(needs_term=False) as made:
        made.write(Transaction((Put(b"a", b"1"), Put(b"b", b"2"))))
        assert await await_failure(made.committing) == "without a leader, each write takes one offset"


async def test_a_map_that_changes_behind_the_plan_ends_the_committer():
    async with bench() as made:
        await made.take_over()
        with made.log.stalled_reader():
            made.broker.fault = Fault.UNREACHABLE
            made.write(put(b"key", b"value"))
            await eventually(lambda: made.committer.in_flight is not None)
            made.follower.state.store.apply([(0, b"unplanned", b"value", b"1")])
            made.broker.fault = None
            assert await await_failure(made.committing) == "the size is as planned"


FORGED = [
    Entry(b"a", b"foreign"),
    Entry(b"a", None),
    Entry(b"b", b"from the future", b"999999999999999999"),
    Entry(b"b", b"from the past", b"1"),
    Entry(b"c", b"damaged", b"7 x"),
    Entry(b"\0c", b"without its lease", b"5 5 1 " + LEASE.encode()),
    Entry(b"\0T", b"{damaged"),
    Entry(b"", b"without a key"),
    encode_lease(LEASE, Lease(5, "", ends_when_empty=True, remaining_seconds=3, checkpoint_epoch=1)),
    encode_lease(LEASE, None),
    header(0),
    header(3, requests=(RecordedRequest(99, "id", "print"),), rewrites_below=1),
    header(10**18),
    encode_control_record(OffsetNumbering()),
    encode_control_record(Compaction(10**9)),
    encode_control_record(LossReport(50)),
    encode_control_record(RevisionSkip(2, 0)),
]

UNCHECKED = [
    (Put(b"a", b"value"),),
    (Put(b"b", b"leased", LEASE, 5), Delete(b"a")),
    (Delete(b"", is_prefix=True),),
    (Get(b"a"),),
    (RevokeLease(LEASE),),
    (RaiseRevision(1000),),
    (Put(b"a", b"1"), Put(b"a", b"22")),
    (Put(b"", b"value"),),
    (Put(b"\0T", header(1).value),),
    (Put(b"c", b"value", "no id", 5),),
]
"""Operations as a peer could send them: the leader trusts that its peers have checked them."""


@pytest.mark.parametrize("seed", range(5))
async def test_forged_records_and_unchecked_writes_trigger_no_assertion(seed):
    random = Random(seed)
    async with bench() as made:
        await made.take_over()
        for _ in range(60):
            made.broker.fault = random.choice([None, Fault.UNREACHABLE])  # then the records overtake the planned batch
            writes = [made.write(Transaction(each)) for each in random.sample(UNCHECKED, random.randint(1, 2))]
            await asyncio.sleep(0.01)
            if random.random() < 0.5:
                made.broker.append(random.sample(FORGED, random.randint(1, 3)))
                await asyncio.sleep(0.01)
            made.broker.fault = None
            for write in writes:
                with contextlib.suppress(ReplicaError):
                    await write
            assert not made.following.done(), made.following.exception()
            assert not made.committing.done(), made.committing.exception()
        assert made.committer.queue.counters.written > 0


async def test_a_forged_revision_that_no_header_can_continue_triggers_no_assertion():
    async with bench() as made:
        await made.take_over()
        made.broker.append([header((1 << 63) - 1)])
        await eventually(lambda: made.follower.state.position == made.broker.end)
        await made.write(put(b"key", b"value"))
        assert not made.committing.done()
