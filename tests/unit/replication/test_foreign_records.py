"""Records of another program in a store with a leader are applied at once, and then get a revision."""

import asyncio
from collections.abc import Iterable, Sequence
from random import Random

import pytest

from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import Entry, Offset
from sharedlogkv_replica.core.storage.foreign_records import NO_VERSION
from sharedlogkv_replica.core.writes.transactions import Get, Transaction, TransactionResult
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.log.fenced_writer import Appended
from sharedlogkv_replica.replication.commit.batch_builder import REWRITE_INTERVAL_SECONDS
from sharedlogkv_replica.replication.commit.write_queue import BATCH_RECORDS
from sharedlogkv_replica.replication.leadership.take_over import QUIET_SECONDS
from sharedlogkv_replica.replication.replica import Replica
from tests.support.eventually import eventually
from tests.support.log.memory import MemoryBroker
from tests.support.log.slow_log import SlowLog
from tests.support.replica.owned_store import await_owner, new_store, owned_replica
from tests.support.replica.status import describe_replica
from tests.support.replica.transactions import if_version, is_written, put
from tests.unit.replication.committer_bench import keys_in

pytestmark = pytest.mark.asyncio


class RacingBroker(MemoryBroker):
    """Appends a record of another program just before a batch of the leader.

    Attributes:
        racing: this record. It is appended once, before the next batch that writes its key.
        values: the last value of each key that a client or another program has written.
    """

    def __init__(self) -> None:
        super().__init__()
        self.racing: Entry | None = None
        self.values: dict[bytes, bytes | None] = {}

    def append(self, entries: Iterable[Entry], producer: ProducerIdentity | None = None) -> Offset:
        entries = list(entries)
        if producer is not None and self.racing is not None and self.racing.key in [entry.key for entry in entries]:
            self.append([self.racing])
            self.racing = None
        self.values |= {entry.key: entry.value for entry in entries if producer is None or entry.value == b"client"}
        return super().append(entries, producer)


class SlowRewritesLog(SlowLog):
    """Needs longer for a full batch than the interval between two rewrites."""

    async def _append_batch(
        self, entries: Sequence[Entry], producer: ProducerIdentity | None, deadline: float
    ) -> Appended:
        await asyncio.sleep(1.05 * REWRITE_INTERVAL_SECONDS * len(entries) / BATCH_RECORDS)
        return await super()._append_batch(entries, producer, deadline)


async def await_rewrites(replica: Replica, broker: MemoryBroker) -> None:
    await eventually(lambda: replica.position == broker.end and not replica.store.foreign.pending)


async def test_a_foreign_record_does_not_take_a_revision_that_the_leader_may_give_to_a_write() -> None:
    """Otherwise this replica would accept the token of a write that it lacks."""
    broker = await new_store("prod")
    async with owned_replica(broker, "", write_mode=WriteMode.READ_ONLY) as replica:
        revision = replica.revision
        broker.append([Entry(b"foreign", b"1")])
        await eventually(lambda: replica.store.get(b"foreign"))
        assert replica.revision == revision
        assert describe_replica(replica)["foreignRecords"] == 1


async def test_foreign_values_and_deletions_get_the_next_revisions_also_after_a_take_over() -> None:
    broker = await new_store("prod")
    async with owned_replica(broker, "staging") as replica:
        await asyncio.sleep(QUIET_SECONDS)
        replica.take_over.request((await await_owner(replica, "prod")).store_id)
        await await_owner(replica, "staging")
        revision = replica.revision
        broker.append([Entry(b"foreign", b"1"), Entry(b"key", None)])
        await await_rewrites(replica, broker)
        assert dict(replica.store.scan(b"", None)) == {b"foreign": (b"%d" % (revision + 1), b"1")}
        assert replica.revision == revision + 2


async def test_a_new_leader_rewrites_foreign_records_but_not_the_content_of_an_adopted_topic() -> None:
    broker = MemoryBroker()
    broker.append([Entry(b"adopted", b"1")])
    async with owned_replica(broker, "prod") as replica:
        await await_owner(replica, "prod")
    broker.append([Entry(b"foreign", b"1")])
    async with owned_replica(broker, "prod") as replica:
        await await_rewrites(replica, broker)
    assert (keys_in(broker).count(b"adopted"), keys_in(broker).count(b"foreign")) == (1, 2)


async def test_a_new_replica_knows_the_foreign_records_after_compaction_has_removed_the_first_claim() -> None:
    broker = await new_store("prod")
    broker.append([Entry(b"%d" % number, b"") for number in range(3 * BATCH_RECORDS)])
    async with owned_replica(broker, "prod") as replica:
        await eventually(lambda: len(replica.store.foreign.pending) == 2 * BATCH_RECORDS)
    broker.compact()
    async with owned_replica(broker, "", write_mode=WriteMode.READ_ONLY) as new:
        assert new.store.foreign.pending == replica.store.foreign.pending


async def test_slow_rewrites_do_not_starve_clients() -> None:
    broker = await new_store("prod")
    async with owned_replica(broker, "prod", log=SlowRewritesLog(broker)) as replica:
        await replica.write(put(b"key", b"1"))
        broker.append([Entry(b"%d" % number, b"") for number in range(20 * BATCH_RECORDS)])
        await asyncio.sleep(2 * REWRITE_INTERVAL_SECONDS)
        assert is_written(await replica.write(put(b"key", b"2")))


async def test_a_record_that_is_too_large_for_a_rewrite_matches_no_version_and_holds_up_no_other() -> None:
    broker = await new_store("prod")
    async with owned_replica(broker, "prod") as replica:
        offset = broker.append([Entry(b"large", bytes(broker.batch_limit_bytes - 200))])
        broker.append([Entry(b"small", b"1")])
        await eventually(lambda: keys_in(broker).count(b"small") == 2)
        transaction = Transaction((), (if_version(b"large", offset + 1),), (Get(b"large", keys_only=True),))
        found = [(b"large", b"%d" % NO_VERSION, b"")]
        assert await replica.write(transaction) == TransactionResult(
            replica.revision, succeeded=False, results=(found,)
        )
        assert is_written(await replica.write(put(b"large", b"2", if_version(b"large"))))


async def test_a_key_that_another_program_writes_all_the_time_is_rewritten_once_in_each_interval() -> None:
    broker = await new_store("prod")
    async with owned_replica(broker, "prod") as replica:
        for _ in range(50):
            assert is_written(await replica.write(put(b"key", b"")))
            broker.append([Entry(b"foreign", b"")])
            await asyncio.sleep(REWRITE_INTERVAL_SECONDS / 10)
    assert keys_in(broker).count(b"foreign") - 50 in (5, 6)


@pytest.mark.parametrize("seed", range(20))
async def test_rewrites_lose_no_write_and_a_new_replica_gets_the_same_versions(seed: int) -> None:
    broker, random = RacingBroker(), Random(seed)
    async with owned_replica(broker, "prod") as replica:
        await await_owner(replica, "prod")
        for number in range(20):
            entry = Entry(random.choice((b"a", b"b", b"c")), random.choice((None, b"%d" % number, b"%d" % number)))
            match random.choice(("client", "foreign", "race")):
                case "client":
                    await replica.write(put(entry.key, b"client"))
                case "foreign":
                    broker.append([entry])
                case _:
                    broker.append([Entry(entry.key, b"outdated")])
                    broker.racing = entry
            await asyncio.sleep(random.choice((0.0, 0.3, 1.5)))
        await await_rewrites(replica, broker)
        items = dict(replica.store.scan(b"", None))
    assert {key: value for key, (_, value) in items.items()} == {k: v for k, v in broker.values.items() if v}
    broker.compact()
    async with owned_replica(broker, "", write_mode=WriteMode.READ_ONLY) as new:
        assert (dict(new.store.scan(b"", None)), new.revision) == (items, replica.revision)
        assert not new.store.foreign.pending
