"""The Kafka reader against a model of the log, and its parsers against damaged input."""

import asyncio
import struct
from contextlib import suppress
from random import Random

from aiokafka.protocol.fetch import FetchResponse_v11
from hypothesis import example, given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.log.kafka.read.fetch_codec import parse_fetched
from tests.support import virtual_time
from tests.support.log.fetched_cluster import FetchedCluster
from tests.support.log.record_batches import build_stored, decode_all, seal

SEEDS = st.integers(0, 1 << 32)


def mutate(data, random):
    data = bytearray(data)
    for _ in range(random.randint(1, 3)):
        at = random.randrange(len(data))
        data[at : at + random.choice([0, 1, 1, 1, 4])] = random.choice([random.randbytes(1), b"\x81", b"\xff" * 4, b""])
    return bytes(data)


class Model:
    """Changes a cluster at random. `committed` has the offsets that a reader must deliver."""

    def __init__(self, random):
        self.random, self.committed, self.pending = random, [], {}
        self.cluster = FetchedCluster(version=random.randint(4, 14), round_trip_seconds=random.choice([0.001, 0.15]))
        self.cluster.limit_bytes = random.choice([1, 150, 400, 1 << 20])

    def write(self):
        cluster, random = self.cluster, self.random
        producer = random.choice([-1, -1, 1, 2])
        cluster.end += random.choice([0, 0, 0, 5])  # compaction has removed whole batches
        if producer >= 0 and random.random() < 0.4:
            commits = random.random() < 0.5
            cluster.end_transaction(producer, commits=commits)
            self.committed += self.pending.pop(producer, []) * commits
        else:
            kept = random.sample(range(4), random.randint(0, 4))
            offsets = cluster.append(4, kept=kept, flags=random.randint(0, 4), producer=producer)
            (self.committed if producer < 0 else self.pending.setdefault(producer, [])).extend(offsets)

    def elect(self):
        self.cluster.elect(self.random.randrange(3))

    def damage_next_answer(self):
        def damage(data):
            self.cluster.damage = bytes
            at = self.random.randrange(16, 61)
            return data[:at] + bytes([data[at] ^ 1 << self.random.randrange(8)]) + data[at + 1 :]

        self.cluster.damage = damage


@settings(max_examples=25)
@given(SEEDS)
def test_a_reader_delivers_exactly_the_committed_records_through_faults(seed):
    async def run():
        random = Random(seed)
        model = Model(random)
        cluster = model.cluster
        for _ in range(random.randrange(15)):
            model.write()
        start = random.randint(0, cluster.stable_end)
        steps = [model.write] * 10 + [model.elect, cluster.cut_connections, model.damage_next_answer] * 2
        async with cluster.read(start, zone=random.choice(["", "a"])) as reading:
            for step in random.sample(steps, len(steps)):
                step()
                await asyncio.sleep(random.choice([0, 1, 10]) * cluster.round_trip_seconds)
            end = max([start, *(batch.end for batch in cluster.stored if batch.end <= cluster.stable_end)])
            for _ in range(300):
                if reading.position < end:
                    await asyncio.sleep(0.1)
        assert (reading.error, reading.position, reading.counters.undecodable_records) == (None, end, 0)
        expected = [(each, b"%d" % each, b"v", None) for each in sorted(model.committed) if start <= each < end]
        assert [record for batch in reading.batches for record in batch.records] == expected
        assert reading.counters.read_records == len(expected)

    virtual_time.run(run())


@settings(max_examples=25)
@given(st.integers(0, 2), st.integers(0, 26), st.integers(0, 7), st.sampled_from([1, 160, 999]))
@example(0, 7, 0, 999)  # the first offset falls
@example(1, 7, 1, 160)  # the last offset rises
@example(1, 7, 1, 999)  # an offset in the middle rises
def test_a_bit_of_a_header_that_flips_on_its_way_changes_no_record(batch, byte, bit, limit_bytes):
    async def run():
        cluster = FetchedCluster()
        cluster.end, cluster.limit_bytes = 15, limit_bytes
        offsets = [each for _ in range(6) for each in cluster.append(2)]

        def damage(data):
            cluster.damage, damaged = bytes, bytearray(data)
            damaged[(batch * len(cluster.stored[0].data) + byte) % len(data)] ^= 1 << bit
            return bytes(damaged)

        cluster.damage = damage
        async with cluster.read(15) as reading:
            await asyncio.sleep(0.4)
        records = [record[:2] for batch in reading.batches for record in batch.records]
        assert records == [(each, b"%d" % each) for each in offsets]

    virtual_time.run(run())


@settings(max_examples=25)
@given(SEEDS)
def test_a_malformed_batch_with_a_right_checksum_costs_only_its_own_records(seed):
    random = Random(seed)
    records = [(offset, b"key", b"value" * 9, ("slkv-rev", b"7"), ("other", None)) for offset in range(3)]
    whole, following = build_stored(0, 3, records, flags=random.choice([0, 0, 1, 2, 3, 4])), [(3, b"k", b"v")]
    for _ in range(10):
        data = seal(whole.data[:27] + mutate(whole.data[27:], random)) + build_stored(3, 4, following).data
        offsets = [record[0] for batch in decode_all(data, most_records=2) for record in batch.records]
        assert offsets == sorted(set(offsets))
        assert offsets[-1] == 3


@settings(max_examples=25)
@given(SEEDS)
def test_a_damaged_answer_is_refused_or_has_only_true_records(seed):
    random = Random(seed)
    data = b"".join(build_stored(offset, offset + 1, [(offset, b"k", b"v")]).data for offset in range(2))
    answer = FetchResponse_v11(0, 0, 0, [("log", [(0, 0, 2, 2, 0, [(1, 1)], -1, data)])]).encode()
    for _ in range(10):
        damaged = mutate(data, random)
        with suppress(ValueError, struct.error):
            damaged = parse_fetched(11, mutate(answer, random)).data
        assert {record[1:] for batch in decode_all(damaged) for record in batch.records} <= {(b"k", b"v", None)}
