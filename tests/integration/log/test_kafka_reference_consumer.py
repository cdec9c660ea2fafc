"""The log yields the same records as confluent-kafka's consumer, on random topics of a real broker.

Each topic mixes all codecs, plain batches, and interleaved transactions. It is read from several offsets: with open
transactions, after their end, and after compaction. `SEED=7` draws other topics.
"""

import asyncio
import os
import random
import time
from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from sharedlogkv_replica.log.base import REV_HEADER, USER_HEADER
from sharedlogkv_replica.log.kafka.log import KafkaLog, parse_location
from tests.support.log.kafka import KafkaCluster
from tests.support.log.kafka_broker import prepare_broker
from tests.support.log.site import batches_to
from tests.support.waiting import HANG_SECONDS, wait_until
from tools.testbed.kafka import java

SEED = os.environ.get("SEED") or "0"
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
LIMIT_BYTES = 4 << 20
BROKER_PROPERTIES = f"""
# The tests wait for the cleaner.
log.cleaner.backoff.ms=50
log.cleaner.dedupe.buffer.size=2000000
# Fetches end within batches and transactions.
fetch.max.bytes=30000
message.max.bytes={LIMIT_BYTES}
# The broker starts faster.
transaction.state.log.num.partitions=1
offsets.topic.num.partitions=1
"""
BEFORE_COMPACTION = {"cleanup.policy": "compact", "min.compaction.lag.ms": "3600000"}
DURING_COMPACTION = {"min.compaction.lag.ms": "0", "min.cleanable.dirty.ratio": "0", "segment.ms": "1"}
TOPICS = {
    "times of the producers": {},
    "times of the broker": {"message.timestamp.type": "LogAppendTime"},
    "tombstones and markers expire": {"delete.retention.ms": "0"},
}


@pytest.fixture(scope="module")
def cluster():
    with prepare_broker("reference", None, {}) as broker:
        broker.start(java(), BROKER_PROPERTIES)
        yield KafkaCluster(broker.address())


def build_properties(cluster):
    return {"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0, "retry.backoff.ms": 5}


def build_consumer(cluster, isolation_level):
    properties = {
        "group.id": "reference",
        "isolation.level": isolation_level,
        "enable.auto.commit": False,
        "enable.partition.eof": True,
        "auto.offset.reset": "error",
        "check.crcs": True,
        "fetch.wait.max.ms": 5,
    }
    return Consumer(build_properties(cluster) | properties)


class RandomTopic:
    """Writes a topic, and knows its offsets.

    Attributes:
        end: the position after all records and markers.
        batch_ends: the position after each batch and each marker.
        open_transactions: the first offset of each open transaction, by its producer.
    """

    def __init__(self, cluster, name, chance):
        self.cluster, self.name, self.chance = cluster, name, chance
        self.end, self.batch_ends, self.open_transactions = 0, [], {}
        self.plain = [self._build_producer(codec, {}) for codec in CODECS]
        self.transactional = [self._build_producer(codec, {"transactional.id": name + codec}) for codec in CODECS]
        for producer in self.transactional:
            producer.init_transactions(HANG_SECONDS)
        self._committed = build_consumer(cluster, "read_committed")
        self._uncommitted = build_consumer(cluster, "read_uncommitted")

    def _build_producer(self, codec, properties):
        # Only `flush` ends a batch.
        batching = {"compression.type": codec, "linger.ms": 10_000, "message.max.bytes": LIMIT_BYTES}
        producer = Producer(build_properties(self.cluster) | batching | properties)
        producer.list_topics(self.name, HANG_SECONDS)  # Otherwise it looks the topic up after a second.
        return producer

    def close(self):
        self._committed.close()
        self._uncommitted.close()

    @property
    def stable_end(self):
        return min(self.open_transactions.values(), default=self.end)

    def write_interleaved(self):
        """Write batches of all producers. Each transactional one commits and aborts, and commits after an abort."""
        scripts = {producer: ["write"] * 2 for producer in self.plain}
        for producer in self.transactional:
            outcomes = [self.chance.choice(("commit", "abort")), "abort", "commit"]
            scripts[producer] = [step for end in outcomes for step in (*["write"] * self.chance.randint(1, 2), end)]
        turns = [producer for producer, script in scripts.items() for _ in script]
        for producer in self.chance.sample(turns, len(turns)):
            if (step := scripts[producer].pop(0)) == "write":
                self.write_random(producer)
            else:
                self.end_transaction(producer, commit=step == "commit")

    def write_random(self, producer):
        """Write a batch. Compaction will remove none, some or nearly all of its records."""
        (count,) = self.chance.choices((1, 3, 40, 700), weights=(4, 6, 6, 1))
        unique_share = self.chance.choice((0, 0.3, 1))
        self.write(producer, [self._draw_record(self.end + index, unique_share) for index in range(count)])

    def _draw_record(self, offset, unique_share):
        chance = self.chance
        headers = [(REV_HEADER, b"%d" % offset), (USER_HEADER, chance.choice(("ada", "zoë"))), ("other", None)]
        return {
            "key": b"\xff%d" % offset if chance.random() < unique_share else b"key%d" % chance.randrange(20),
            # The repetition matters: librdkafka sends a batch uncompressed if it does not shrink.
            "value": chance.choices((None, b"", chance.randbytes(20) * chance.randint(4, 20)), weights=(1, 1, 8))[0],
            "headers": chance.sample(headers, chance.randint(0, len(headers))),
            "timestamp": time.time_ns() // 10**6 - chance.randrange(60_000),
        }

    def write(self, producer, records):
        if producer in self.transactional and producer not in self.open_transactions:
            producer.begin_transaction()
            self.open_transactions[producer] = self.end
        for record in records:
            producer.produce(self.name, partition=0, **record)
        assert producer.flush(HANG_SECONDS) == 0
        self._await_offsets(len(records))

    def end_transaction(self, producer, *, commit):
        self.cluster.end_transaction(producer, commit=commit)
        del self.open_transactions[producer]
        self._await_offsets(1)

    def _await_offsets(self, count):
        """Wait until the broker shows the new offsets. It writes a marker after it has answered the producer."""
        self.end += count
        self.batch_ends.append(self.end)

        def has_them():
            consumers, partition = (self._committed, self._uncommitted), TopicPartition(self.name, 0)
            ends = [each.get_watermark_offsets(partition, HANG_SECONDS)[1] for each in consumers]
            return ends == [self.stable_end, self.end]

        wait_until(has_them, what=f"the end {self.end}", timeout_seconds=HANG_SECONDS, every_seconds=0.005)

    def compact(self, *, drops_tombstones):
        """Start the cleaner, and wait until it can remove no further record that a consumer sees."""
        self.cluster.configure_topic(self.name, DURING_COMPACTION)

        def is_compacted():
            # The cleaner runs only after a further record has closed a segment.
            self.write(self.plain[0], [{"key": b"filler%d" % self.end, "value": b""}])
            _, keys, values, *_ = zip(*self.consume(0), strict=True)
            return len(set(keys)) == len(keys) and not (drops_tombstones and None in values)

        wait_until(is_compacted, what="compaction", timeout_seconds=HANG_SECONDS)

    def consume(self, start):
        """Return offset, key, value, revision, user and time of each record, as confluent-kafka reads them."""
        records = []
        self._committed.assign([TopicPartition(self.name, 0, start)])
        while (message := self._committed.poll(HANG_SECONDS)).error() is None:
            headers = dict(message.headers() or [])
            rev, user = headers.get(REV_HEADER), headers.get(USER_HEADER, b"").decode()
            records.append((message.offset(), message.key(), message.value(), rev, user, message.timestamp()[1]))
        assert (message.error().code(), message.offset()) == (KafkaError._PARTITION_EOF, self.stable_end)
        return records


async def read_log(topic, start):
    """Return the records as our log reads them, in the form of `RandomTopic.consume`."""
    log = KafkaLog(parse_location(f"kafka://{topic.cluster.bootstrap_servers}/{topic.name}"))
    try:
        await log.open()
        assert (await log.stable_end(), await log.end()) == (topic.stable_end, topic.end)
        batches = await batches_to(log, topic.stable_end, start=start)
    finally:
        await log.close()
    assert (batches[-1].position, log.counters.undecodable_records) == (topic.stable_end, 0)
    pairs = (pair for batch in batches for pair in zip(batch.records, batch.origins, strict=True))
    return [(*record, origin.user, origin.logged_ms) for record, origin in pairs]


def compare_readers(topic):
    """Compare both readers from the first offset, the last one, the edges of batches, and any other offsets."""
    chance, end = topic.chance, topic.stable_end
    edges = [offset for after in topic.batch_ends if after < end for offset in (after - 1, after)]
    for start in (0, end - 1, *chance.sample(edges, 4), *chance.sample(range(end), 2)):
        ours, reference = asyncio.run(read_log(topic, start)), topic.consume(start)
        for record, expected in zip([*ours, "end"], [*reference, "end"], strict=True):  # a diff of the lists is slow
            assert record == expected, f"SEED={SEED}, from the offset {start}"


@pytest.mark.parametrize("kind", TOPICS)
def test_the_log_yields_the_records_of_the_reference_consumer(cluster, kind):
    chance = random.Random(f"{SEED} {kind}")
    with (
        cluster.new_topic("reference", config=BEFORE_COMPACTION | TOPICS[kind]) as name,
        closing(RandomTopic(cluster, name, chance)) as topic,
    ):
        topic.write(chance.choice(topic.plain[1:]), [{"key": b"large", "value": chance.randbytes(1500) * 1000}])
        topic.write_interleaved()
        first, second, third = chance.sample(topic.transactional, 3)
        for producer in (first, chance.choice(topic.plain), second, third, first):
            topic.write_random(producer)
        topic.end_transaction(third, commit=True)
        compare_readers(topic)

        topic.end_transaction(first, commit=True)
        topic.end_transaction(second, commit=False)
        compare_readers(topic)

        topic.compact(drops_tombstones="delete.retention.ms" in TOPICS[kind])
        compare_readers(topic)
