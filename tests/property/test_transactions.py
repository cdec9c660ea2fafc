"""The planner and the map carry out transactions and leases exactly as a plain model does.

Each run is a random sequence of events at a leader: batches of random transactions, repeated requests, batches that
fail, timers that run out, and failovers to a replica that has replayed the compacted log.
"""

from random import Random

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.changes import past_view
from sharedlogkv_replica.core.changes.history import History
from sharedlogkv_replica.core.changes.past_view import PastViews
from sharedlogkv_replica.core.control_records import BatchHeader, Compaction, Term, encode_control_record
from sharedlogkv_replica.core.lease.lease_timers import EXPIRY_RETRY_SECONDS
from sharedlogkv_replica.core.records import (
    NO_LEASE,
    Entry,
    LeaseId,
    LogRecord,
    Offset,
    Position,
    Revision,
    records_from,
)
from sharedlogkv_replica.core.revisions import RevisionTracker, record_bound_bytes, revision_of
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.batch_planner import READ_LIMIT_KEYS, BatchPlanner
from sharedlogkv_replica.core.writes.branches import Branch
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import (
    Delete,
    ExpireLease,
    Get,
    Put,
    RequestId,
    RequestMismatch,
    Transaction,
    TransactionResult,
    WriteResult,
)
from sharedlogkv_replica.errors import ReplicaError, TransactionTooLarge
from tests.property.branch_model import draw_etcd_transaction, run_transaction
from tests.property.store_model import UNLIMITED, StoreModel, draw_quotas, draw_transaction

SMALL_ROOM_BYTES = 1000
"""A batch of this size has room for some records, and a lease may have four keys."""


class Leader:
    """The planner and the map of a leader, beside the model."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.room_bytes = random.choice((SMALL_ROOM_BYTES, UNLIMITED))
        self.model = StoreModel(
            max_bytes=random.choice((3000, UNLIMITED)),
            max_keys_of_lease=4 if self.room_bytes == SMALL_ROOM_BYTES else UNLIMITED,
        )
        self.store, self.revisions, self.window = Store(), RevisionTracker(), IdempotencyWindow()
        self.store.max_bytes = self.model.max_bytes
        self._change_quotas()
        self.timers = self.store.leases.start_timers(1)
        self.views = PastViews(self.store, History())
        self.views.history.restart(Revision(1))
        self.compact_revision = 0
        self.log: list[LogRecord] = []
        self.now = 0.0
        self.queue: list[Transaction] = []
        self.sent: list[Transaction] = []  # with a request id
        self.completed: dict[str, tuple[RequestId, TransactionResult]] = {}
        self.reported_at: dict[LeaseId, float] = {}  # when the timers have last returned a lease

    def _change_quotas(self) -> None:
        removed = dict.fromkeys(self.model.quotas, 0)
        self.model.quotas = draw_quotas(self.random) if self.random.random() < 0.5 else {}
        self.store.quotas.set_limits(removed | self.model.quotas)
        assert not self.store.count_quotas_slice()

    def submit(self) -> None:
        """Queue a new transaction, or one with the request id of an earlier one, at any place."""
        transaction = self.random.choice((draw_transaction, draw_etcd_transaction))(self.random, self.model)
        match self.random.choices(("no id", "new id", "repetition", "reused id"), (10, 6, 3, 1))[0]:
            case "repetition" if self.sent:
                transaction = self.random.choice(self.sent[-5:])
            case "reused id" if self.sent:
                name = f"request-{self.random.randrange(len(self.sent))}"
                transaction = msgspec.structs.replace(transaction, request=RequestId(name, str(self.random.random())))
            case "new id":
                transaction = msgspec.structs.replace(transaction, request=RequestId(f"request-{len(self.sent)}", "f"))
                self.sent.append(transaction)
            case _:
                pass
        self.queue.insert(self.random.randint(0, len(self.queue)), transaction)

    def run_timers(self) -> None:
        """Let time pass, and queue the expiries. The timers must report each overdue lease at once, and repeat it."""
        self.now += self.random.choice((0.25, 1.0, 2.0))
        expired = self.timers.poll_expired(self.now, limit=100)
        overdue = self.model.overdue_leases(self.now)
        self.reported_at |= dict.fromkeys(expired, self.now)
        assert set(expired) <= overdue
        assert all(self.reported_at[lease] > self.now - EXPIRY_RETRY_SECONDS for lease in overdue)
        for name, lease in self.model.leases.items():
            if lease.deadline is None:
                self.model.leases[name] = lease._replace(deadline=self.now + lease.ttl_seconds)
        self.queue += [Transaction((ExpireLease(lease),)) for lease in expired]

    def commit(self, *, fails: bool) -> None:
        """Plan a batch from the queue, and apply it unless its append fails."""
        before, completed = self.model, dict(self.completed)
        planner = BatchPlanner(
            self.store,
            revision=Revision(before.revision),
            room_bytes=self.room_bytes,
            now=self.now,
            past_views=self.views,
            compact_revision=self.compact_revision,
        )
        while self.queue and self._plan(planner, self.queue[0]):
            del self.queue[0]
        assert sum(record_bound_bytes(entry.key, entry.value) for entry in planner.entries) <= self.room_bytes
        if fails:
            self.model, self.completed = before, completed
            self._adopt_later_deadlines()
            return
        header = encode_control_record(planner.batch_header(Term(0), batch=len(self.log) + 1))
        records = records_from(Offset(len(self.log)), [header, *planner.entries])
        self.log += records
        events = []
        for _, record in self.revisions.apply(self.store.apply(records, events), Position(len(self.log))):
            if isinstance(record, Compaction):
                self.compact_revision = record.revision
            else:
                assert isinstance(record, BatchHeader)
                self.window.add(record, timestamp_ms=1, now=self.now)
        self.views.history.add(events, self.revisions.revision)
        assert (self.revisions.revision, self.compact_revision) == (self.model.revision, self.model.compact_revision)

    def _adopt_later_deadlines(self) -> None:
        """Copy the map's deadlines to the model. An unconfirmed keepalive may extend a deadline, but not shorten it."""
        for name, lease in self.model.leases.items():
            deadline = self.timers.deadline(name)
            if lease.deadline is not None:
                assert deadline is not None
                assert deadline >= lease.deadline
                self.model.leases[name] = lease._replace(deadline=deadline)

    def _plan(self, planner: BatchPlanner, transaction: Transaction) -> bool:
        """Plan a transaction as `WriteQueue` does, and compare it with the model. Return False if the batch is full."""
        request, entries_before = transaction.request, len(planner.entries)
        after, expected = self._expect(transaction)
        result: WriteResult | type[ReplicaError] | None
        try:
            result = (None if request is None else self.window.find(request)) or planner.add(transaction)
        except ReplicaError as error:
            result = type(error)
        if result is None or (result is TransactionTooLarge and self._may_exceed_batch(transaction)):
            is_building_view = self.views.count_events_after(Revision(0)) > past_view.STEP_EVENTS
            assert result is not None or not planner.is_empty or is_building_view, "an empty batch has no room"
            self._adopt_later_deadlines()
            after = self.model
        else:
            assert result == expected, f"{transaction} on {self.model}"
        if after is self.model:
            assert len(planner.entries) == entries_before
        else:
            self._check_records(planner.entries[entries_before:], after, transaction.user)
            if request is not None and isinstance(result, TransactionResult):
                self.completed[request.id] = request, result
        self.model = after
        assert planner.revision == after.revision
        return result is not None

    def _expect(self, transaction: Transaction) -> tuple[StoreModel, WriteResult | type[ReplicaError]]:
        """Return the next state, and the result or the error. The state is the same object if nothing is evaluated."""
        request = transaction.request
        if request is not None and request.id in self.completed:
            first, result = self.completed[request.id]
            repeated = TransactionResult(result.revision, result.succeeded, repeated=True)
            return self.model, repeated if request == first else RequestMismatch()
        try:
            return run_transaction(self.model, transaction, now=self.now)
        except ReplicaError as error:
            return self.model, type(error)

    def _may_exceed_batch(self, transaction: Transaction) -> bool:
        """Return whether the planner may refuse the transaction as too large for a batch.

        The model does not know the sizes of records. A single put and the end of a lease fit every batch.
        """
        branches = (transaction.then, transaction.otherwise)
        is_large = any(
            len(branch) > 1 or any(isinstance(each, (Delete, Branch)) for each in branch) for branch in branches
        )
        return is_large and self.room_bytes == SMALL_ROOM_BYTES

    def _check_records(self, entries: list[Entry], after: StoreModel, user: str) -> None:
        """Check that each changed key has one record, and that all records have the next revision and the user."""
        assert all(entry.user.decode() == (user if entry.rev else "") for entry in entries)
        before = self.model
        changed = {key for key in before.keys | after.keys if before.keys.get(key) != after.keys.get(key)}
        records = [(entry.key, revision_of(entry.rev)) for entry in entries if entry.rev is not None]
        assert sorted(records) == [(key, before.revision + 1) for key in sorted(changed)]

    def fail_over(self) -> None:
        """Begin a new term, with the same map or with one from the compacted log. The limits may change."""
        if self.random.random() < 0.5:
            compacted_below = self.random.randint(0, len(self.log))
            newest = {key: offset for offset, key, _, _ in self.log[:compacted_below]}
            self.store = Store()
            self.store.max_bytes = self.model.max_bytes = self.random.choice((1500, 3000, UNLIMITED))
            self.store.apply([each for each in self.log if each[0] >= compacted_below or newest[each[1]] == each[0]])
            self.views = PastViews(self.store, History())
            self.views.history.restart(Revision(self.model.revision))
            self.model.states = {self.model.revision: self.model.keys}
        self._change_quotas()
        self.timers = self.store.leases.start_timers(1)
        self.model.leases = {name: lease._replace(deadline=None) for name, lease in self.model.leases.items()}

    def check_map(self) -> None:
        """Compare the map with the model: the keys and their headers, the size, the leases, and their keys."""
        store, model = self.store, self.model
        assert list(store.scan(b"", None)) == list(model.stored.items())
        assert store.size_bytes == model.size_bytes
        assert [quota.key_bytes for quota in store.quotas.all] == [
            model.used_bytes(quota.start, quota.end) for quota in store.quotas.all
        ]
        granted = {name: lease.parts()[:3] for name, lease in store.leases.granted.items()}
        assert granted == {name: lease[:3] for name, lease in model.leases.items()}
        keys = {name: sorted(model.keys_of(name)) for name in model.leases if model.keys_of(name)}
        assert dict(store.leases.keys.items()) == keys
        sizes = {name: sum(record_bound_bytes(key, None) for key in keys[name]) for name in keys}
        assert dict(store.leases.deletion_bytes.items()) == sizes
        assert [name for name, _ in store.leases.scan(NO_LEASE)] == sorted(model.leases)
        assert not store.leases.orphans


@given(st.integers(min_value=0, max_value=1 << 32))
@settings(max_examples=150)
def test_transactions_and_leases_have_the_results_and_effects_of_the_model(seed: int) -> None:
    random = Random(seed)
    leader = Leader(random)
    for _ in range(25):
        leader.run_timers()
        for _ in range(random.choice((1, 3, 12))):
            leader.submit()
        leader.commit(fails=random.random() < 0.15)
        if random.random() < 0.08:
            leader.fail_over()
        leader.check_map()


@given(st.integers(0, 3), st.integers(0, 3), st.integers(0, 3))
@settings(max_examples=25)
def test_a_read_of_a_prefix_is_complete_or_refused(surplus: int, deleted: int, created: int) -> None:
    """A read of more than `READ_LIMIT_KEYS` keys is refused. Earlier changes in the same batch affect the count."""
    keys = [b"k%04d" % number for number in range(READ_LIMIT_KEYS - 1 + surplus)]
    new_keys = [b"k%04dx" % number for number in range(created)]
    store = Store()
    store.apply(records_from(Offset(0), [Entry(key, b"") for key in keys]))
    planner = BatchPlanner(store, revision=Revision(5000), room_bytes=UNLIMITED, now=0.0)
    planner.add(Transaction((*(Delete(key) for key in keys[:deleted]), *(Put(key, b"") for key in new_keys))))
    read, expected = Transaction((Get(b"k", is_prefix=True),)), sorted(keys[deleted:] + new_keys)
    if len(expected) > READ_LIMIT_KEYS:
        with pytest.raises(TransactionTooLarge):
            planner.add(read)
        return
    result = planner.add(read)
    assert isinstance(result, TransactionResult)
    assert isinstance(result.results[0], list)
    assert [key for key, _, _ in result.results[0]] == expected
