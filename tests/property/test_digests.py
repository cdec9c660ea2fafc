"""Correct replicas never differ from the leader's digests, and a recount finds damage and nothing else.

In each run a leader's replica reads every record at once, and its sums go into the headers. Other replicas start late,
lose their connection, and read a log that is compacted meanwhile.
"""

import asyncio
from collections.abc import Iterable
from dataclasses import replace
from random import Random

import pytest

from sharedlogkv_replica.core.access.accounts import User, encode_user
from sharedlogkv_replica.core.control_records import (
    BATCH_HEADER_KEY,
    BatchHeader,
    Compaction,
    LossReport,
    Restore,
    RestorePhase,
    RevisionSkip,
    UrlAnnouncement,
    UrlExpiry,
    decode_control_record,
    encode_control_record,
)
from sharedlogkv_replica.core.digests import Digest
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.records import BARRIER, Entry, LeaseId, Offset, Revision, records_from
from sharedlogkv_replica.core.repair.digest_check import DigestState
from sharedlogkv_replica.core.repair.recount import Recount
from sharedlogkv_replica.core.storage.store import Store
from tests.property.written_log import WrittenLog
from tests.support import virtual_time
from tests.support.log.memory import MemoryBroker
from tests.support.log.slow_log import BreakingLog
from tests.support.replica import damage
from tests.support.replica.app import build_replica

COMPACTION_LAG_SECONDS = 10.0
LEASE_IDS = [LeaseId(f"{number:016x}") for number in range(1, 4)]


class DigestingBroker(MemoryBroker):
    """Adds a digest to each batch header, as a leader that has applied every record."""

    def __init__(self) -> None:
        super().__init__(compaction_lag_seconds=COMPACTION_LAG_SECONDS, tombstone_seconds=40)
        self.leader = Store()
        self.writes_digests = True
        self.intruder: Entry | None = None  # comes between the leader's plan and its next batch

    def append(self, entries: Iterable[Entry], producer: None = None) -> Offset:
        first, *rest = entries
        header = decode_control_record(first.key, first.value) if first.key == BATCH_HEADER_KEY else None
        if isinstance(header, BatchHeader) and self.writes_digests:
            first = encode_control_record(replace(header, digest=Digest(self.log_id, self.end, self.leader.digest)))
            intruder, self.intruder = self.intruder, None
            if intruder is not None:
                self.append([intruder])
        offset = super().append([first, *rest], producer)
        self.leader.apply(records_from(offset, [first, *rest]))
        return offset


def draw_own_record(random: Random) -> Entry:
    """Return a record that changes no key."""
    number, url = Revision(random.randrange(1, 9)), random.choice("xy")
    control = (
        Compaction(number),
        Restore(random.choice(list(RestorePhase)), revision=number),
        LossReport(Revision(0)),
        RevisionSkip(number, 0),
        UrlAnnouncement(url, "store", is_configured=False),
        UrlExpiry(url),
    )
    lease = random.choice((None, Lease(number, "ada", False), Lease(9, "bob", True, number, 7)))
    others = (
        encode_lease(random.choice(LEASE_IDS), lease),
        encode_user(url, random.choice((None, User(narrowed_at=number)))),
        Entry(b"\x00Slkv/of-a-later-release", random.choice((None, b"%d" % number))),
        Entry(b"\x00U", random.choice((b"{}", b"of another program"))),
        BARRIER,
    )
    return random.choice([*map(encode_control_record, control), *others, *others])


class World:
    """A log, and the replicas that follow it."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.broker = DigestingBroker()
        self.written = WrittenLog(self.broker, random)
        self.logs: list[BreakingLog] = []
        self.checks = []
        self.tasks: list[asyncio.Task] = []
        self.alarms = []

    def start_replica(self) -> None:
        log = BreakingLog(self.broker, self.random)
        log.batch_seconds = self.random.choice((0, 0, 0.3))
        replica = build_replica(log)
        self.logs.append(log)
        self.checks.append(replica.state.digest_check)
        self.tasks.append(asyncio.create_task(replica.follower.run()))
        # The check asks for a doubt before it counts a mismatch. Not even one mismatch may count.
        replica.state.digest_check.has_doubt = lambda: bool(self.alarms.append(replica.position))

    def write(self) -> None:
        random, written = self.random, self.written
        kinds = {"batch": 40, "own": 25, "foreign": 5, "intruder": 3, "marker": 2, "claim": 3, "offsets": 1, "owner": 1}
        match random.choices(list(kinds), list(kinds.values()))[0]:
            case "batch":
                written.write()
            case "own":
                written.write_record(draw_own_record(random))
            case "foreign" if written.is_led:
                written.write_foreign()
            case "intruder":
                self.broker.intruder = random.choice((Entry(b"intruder", random.randbytes(2)), draw_own_record(random)))
            case "marker":
                written.add_marker()
            case "claim":
                self.broker.writes_digests = random.random() < 0.8  # or the leader has an earlier release
                written.claim()
            case "offsets" if written.is_led:
                written.number_by_offsets()
            case "owner":
                written.name_owner(takes_over=True)

    async def step(self) -> None:
        random, log = self.random, self.random.choice(self.logs)
        match random.choices(("write", "compact", "away", "back", "error", "wait"), (50, 12, 2, 4, 2, 30))[0]:
            case "write":
                self.write()
            case "compact":
                self.broker.compact_below(random.choice((self.broker.end, random.randint(0, self.broker.end))))
            case "away":
                log.is_connected.clear()
            case "back":
                log.is_connected.set()
            case "error":
                log.breaks = True
            case _:
                await asyncio.sleep(random.choice((0, 0.05, 1.0, 3.0)))


async def run(seed: int) -> None:
    world = World(Random(seed))
    world.written.write()  # the content of an adopted topic
    world.written.claim()
    try:
        for _ in range(3):
            world.start_replica()
            for _ in range(100):
                await world.step()
        for log in world.logs:
            log.is_connected.set()
        world.broker.writes_digests, world.broker.intruder = True, None
        world.written.claim()
        for _ in range(20):
            await asyncio.sleep(1)
            world.written.write()
        await asyncio.sleep(1)
        assert world.alarms == []
        assert [check.state for check in world.checks] == [DigestState.MATCHES] * 3
    finally:
        for task in world.tasks:
            task.cancel()
        await asyncio.gather(*world.tasks, return_exceptions=True)


@pytest.mark.parametrize("seed", range(5))
def test_a_correct_replica_never_differs_from_the_leader_and_ends_with_a_match(seed: int) -> None:
    virtual_time.run(run(seed))


def draw_changes(random: Random, count: int) -> list[Entry]:
    """Return writes and deletions of keys with small and large values, of leases, and of other own records."""
    entries = []
    for _ in range(count):
        value = random.choice((None, b"", b"small", b"small", random.randbytes(600)))
        rev = random.choice((None, b"7", b"9 7 2", b"9 7 2 " + random.choice(LEASE_IDS).encode()))
        is_own = random.random() < 0.2
        entries.append(draw_own_record(random) if is_own else Entry(b"key/%d" % random.randrange(150), value, rev))
    return entries


def build_store(random: Random) -> Store:
    store = Store()
    store.apply(records_from(Offset(0), draw_changes(random, 300)))
    return store


def recount_beside_writes(store: Store, random: Random) -> str:
    recount = Recount(store, slice_entries=random.choice((1, 7, 500)))
    while recount.next_slice():
        store.apply(records_from(Offset(1000), draw_changes(random, 3)))
    return recount.damaged_part


@pytest.mark.parametrize("seed", range(5))
def test_a_recount_finds_nothing_in_an_intact_store_that_changes_meanwhile(seed: int) -> None:
    random = Random(seed)
    store = build_store(random)
    assert [recount_beside_writes(store, random) for _ in range(2)] == [""] * 2


@pytest.mark.parametrize("seed", range(5))
def test_a_recount_finds_a_flipped_bit_even_if_the_key_is_written_meanwhile(seed: int) -> None:
    random = Random(seed)
    store = build_store(random)
    damage.flip_bit(store, random.choice([key for key, found in store.scan(b"", None) if found[1]]))
    assert recount_beside_writes(store, random) == "keys"


def test_a_recount_finds_every_flipped_bit_in_a_block_that_changes_a_read() -> None:
    random = Random(0)
    store = build_store(random)
    contents, found = list(store.scan(b"", None)), 0
    for _ in range(60):
        key = random.choice(contents)[0]
        members, number = damage.find_block(store, key)
        intact = members[number]
        damage.flip_random_bit(store, key, random)
        recount = Recount(store)
        assert not recount.next_slice()
        if recount.damaged_part:
            found += 1
        else:
            assert list(store.scan(b"", None)) == contents == [(key, store.get(key)) for key, _ in contents]
        members[number] = intact
    assert found > 40  # the other bits are of times and users


@pytest.mark.parametrize("seed", range(5))
def test_the_sums_do_not_depend_on_a_load_in_bulk_or_on_replaced_records(seed: int) -> None:
    records = records_from(Offset(0), draw_changes(Random(seed), 400))
    followed, loaded, compacted = Store(), Store(), Store()
    followed.apply(records)
    loaded.begin_load()
    loaded.apply(records)
    while loaded.end_load_slice():
        pass
    compacted.apply(sorted(record for record in {each[1]: each for each in records}.values() if record[2] is not None))
    assert followed.digest == loaded.digest == compacted.digest
