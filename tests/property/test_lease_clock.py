"""No state of the log lets a new leader end a lease before its promise, and leases without a keepalive end.

The planner, the timers and the map are real. The checks decode the JSON of the log themselves.
"""

import json
from random import Random

from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.lease.lease_records import (
    LEASE_CLOCK_KEY,
    Lease,
    decode_lease,
    decode_lease_clock,
    encode_lease,
    lease_key,
)
from sharedlogkv_replica.core.lease.lease_timers import MIN_CLOCK_LEASES
from sharedlogkv_replica.core.lease.leases import MAX_TTL_SECONDS
from sharedlogkv_replica.core.records import (
    Entry,
    LeaseId,
    Offset,
    Revision,
    entry_bound_bytes,
    lease_id_of,
    records_from,
)
from sharedlogkv_replica.core.revisions import record_bound_bytes
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.transactions import (
    CheckpointLease,
    ExpireLease,
    GrantLease,
    KeepLeaseAlive,
    LeaseOperation,
    RevokeLease,
    Transaction,
)
from sharedlogkv_replica.errors import ReplicaError

CROWD = [lease_id_of(100 + number) for number in range(MIN_CLOCK_LEASES + 8)]
USED = [lease_id_of(number) for number in range(1, 5)]
CROWD_TTL_SECONDS = 600

randoms = st.integers().map(Random)


def drop_clock(value: bytes) -> bytes:
    return json.dumps({name: field for name, field in json.loads(value).items() if name != "clock"}).encode()


class LedLog:
    """A compacted log, its leader, and the promises that clients have got."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.log: dict[bytes, bytes] = {}
        self.written: list[bytes] = []
        self.promised: dict[LeaseId, float] = {}
        self.now, self.epoch = 0.0, 1
        self.fail_over()
        self.queue += [(GrantLease(lease, CROWD_TTL_SECONDS),) for lease in CROWD]
        self.commit()

    def fail_over(self, *, has_old_donor: bool = False) -> None:
        self.store, self.queue = Store(), list[tuple[LeaseOperation, ...]]()
        entries = [Entry(key, drop_clock(value) if has_old_donor else value) for key, value in self.log.items()]
        self.store.apply(records_from(Offset(0), entries))
        clock_seconds = decode_lease_clock(self.store.own_records.newest.get(LEASE_CLOCK_KEY), self.epoch)
        self.timers = self.store.leases.start_timers(self.epoch, clock_seconds)

    def poll(self, seconds: float) -> None:
        self.now += seconds
        self.queue += [(ExpireLease(lease),) for lease in self.timers.poll_expired(self.now, limit=100)]
        due = self.timers.poll_checkpoints(self.now, self.store.leases.checkpoint_count, limit=100)
        self.queue += [(CheckpointLease(lease),) for lease in due]

    def submit(self) -> None:
        """Queue a transaction at any place. A revocation or a second grant may make it fail after a keepalive."""
        random, lease = self.random, self.random.choice(USED)
        choices = (GrantLease(lease, random.choice((4, 20, 90))), KeepLeaseAlive(lease), RevokeLease(lease))
        operations = tuple(random.choices(choices, (3, 4, 1), k=random.choice((1, 1, 2, 3))))
        self.queue.insert(random.randint(0, len(self.queue)), operations)

    def commit(self, *, fails: bool = False) -> None:
        planner = BatchPlanner(self.store, revision=Revision(1), room_bytes=1 << 20, now=self.now)
        promised = dict(self.promised)
        while self.queue:
            operations = self.queue.pop(0)
            try:
                results = planner.add(Transaction(operations)).results
            except ReplicaError:
                continue
            for operation, result in zip(operations, results, strict=True):
                if isinstance(operation, RevokeLease):
                    del promised[operation.lease]
                elif isinstance(operation, GrantLease | KeepLeaseAlive):
                    promised[operation.lease] = self.now + (result or operation).ttl_seconds
        if not fails:
            self.promised = promised
            self.apply(planner.entries)

    def apply(self, entries: list[Entry]) -> None:
        self.store.apply(records_from(Offset(len(self.written)), entries))
        for entry in entries:
            self.written.append(entry.key)
            self.log.pop(entry.key, None)
            self.log |= {} if entry.value is None else {entry.key: entry.value}

    def repeat_records(self) -> None:
        """Write the records again, as after a loss."""
        self.apply([Entry(key, self.log[key]) for key in map(lease_key, USED) if key in self.log])

    def logged_seconds(self, lease: LeaseId) -> int:
        """Return the time that a new leader of the same epoch would give the lease."""
        if lease_key(lease) not in self.log:
            return 0
        record, clock = json.loads(self.log[lease_key(lease)]), json.loads(self.log.get(LEASE_CLOCK_KEY, "{}"))
        if record.get("checkpointEpoch") != self.epoch:
            return record["ttl"]
        has_clock = "clock" in record and clock.get("checkpointEpoch") == self.epoch
        return max(0, record["remaining"] - (max(0, clock["seconds"] - record["clock"]) if has_clock else 0))

    def check_promises(self) -> None:
        for lease, promised in self.promised.items():
            assert self.now + self.logged_seconds(lease) >= promised
            if (deadline := self.timers.deadline(lease)) is not None:
                assert deadline >= promised

    def lead(self, seconds: float, kept: list[LeaseId]) -> None:
        """Let time pass, with a keepalive for each lease in `kept` twice a second."""
        for _ in range(int(2 * seconds)):
            self.poll(0.5)
            self.queue += [(KeepLeaseAlive(lease),) for lease in kept]
            self.commit()
        self.check_promises()


@given(randoms)
def test_no_lease_can_end_before_its_promise(random):
    log = LedLog(random)
    for _ in range(300):
        match random.choices(("submit", "poll", "commit", "repeat", "term", "epoch"), (30, 30, 30, 3, 2, 0.3))[0]:
            case "submit":
                log.submit()
            case "poll":
                log.poll(random.choice((0.125, 0.5, 2.25)))
            case "commit":
                log.commit(fails=random.random() < 0.15)
            case "repeat":
                log.repeat_records()
            case "term":
                log.fail_over(has_old_donor=random.random() < 0.2)
            case _:
                log.epoch += 1
                log.fail_over()
        log.check_promises()


@given(randoms)
def test_untouched_leases_end_although_leaders_change_often_and_a_few_records_suffice(random):
    log, kept = LedLog(random), CROWD[: random.randint(0, 8)]
    while len(log.store.leases.granted) > len(kept):
        assert log.now < 3 * CROWD_TTL_SECONDS
        log.fail_over()
        log.lead(random.uniform(10, 100), kept)
    assert [log.written.count(lease_key(lease)) for lease in CROWD] == [2] * len(CROWD), (
        "a grant, and its removal or end"
    )
    assert log.written.count(LEASE_CLOCK_KEY) < log.now / 5


def test_leases_that_all_get_keepalives_write_only_their_grants():
    log = LedLog(Random(0))
    log.lead(300, CROWD)
    assert log.written == [*map(lease_key, CROWD)]


def test_a_minority_of_untouched_leases_makes_the_others_write_nothing():
    log, kept = LedLog(Random(0)), [lease_id_of(1000 + number) for number in range(len(CROWD) + 1)]
    log.queue += [(GrantLease(lease, 60),) for lease in kept]
    log.commit()
    log.lead(100, kept)
    assert {log.written.count(lease_key(lease)) for lease in kept} == {1}
    assert max(map(log.logged_seconds, CROWD)) < CROWD_TTL_SECONDS - 30


def test_leases_follow_the_clock_again_after_an_earlier_release_has_dropped_its_times():
    log = LedLog(Random(0))
    log.lead(50, [])
    log.fail_over(has_old_donor=True)
    log.lead(300, [])
    assert {log.written.count(lease_key(lease)) for lease in CROWD} == {2}
    assert max(map(log.logged_seconds, CROWD)) < CROWD_TTL_SECONDS - 200


def test_a_keepalive_for_a_grant_that_has_failed_does_not_stop_the_clock():
    log = LedLog(Random(0))
    log.queue += [(GrantLease(USED[0], 90),), (KeepLeaseAlive(USED[0]),)]
    log.commit(fails=True)
    log.lead(20, [])
    assert LEASE_CLOCK_KEY in log.written


def test_a_grant_with_a_checkpoint_fits_each_batch_that_the_plain_grant_fits():
    store, lease = Store(), Lease(MAX_TTL_SECONDS, "", ends_when_empty=False)
    store.leases.start_timers(1 << 48, 10**10)
    plain = encode_lease(USED[0], lease)
    room_bytes = record_bound_bytes(plain.key, plain.value)
    planner = BatchPlanner(store, revision=Revision(1), room_bytes=room_bytes, now=0.0)
    planner.add(Transaction((GrantLease(USED[0], lease.ttl_seconds),)))
    [entry] = planner.entries
    assert (b'"clock"' in entry.value, entry_bound_bytes(entry) <= room_bytes) == (True, True)


@given(st.sampled_from([None, "x", -1, 10**11, 1e300, [], {}]))
def test_a_time_of_an_unknown_form_shortens_no_lease_and_hides_none(time):
    clock = json.dumps({"seconds": time, "checkpointEpoch": 1}).encode()
    assert decode_lease_clock((Offset(0), LEASE_CLOCK_KEY, clock, None), 1) == 0
    fields = {"ttl": 9, "user": "", "endsWhenEmpty": False, "remaining": 5, "checkpointEpoch": 1, "clock": time}
    assert decode_lease(json.dumps(fields).encode()) == Lease(9, "", False, 5, 1)
