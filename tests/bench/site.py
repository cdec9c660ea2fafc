"""Resources that all benchmarks share: the Kafka cluster, filled topics, and a folder for the programs' files."""

import functools
import itertools
import random
import time
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from confluent_kafka import Consumer, Producer, TopicPartition

from sharedlogkv_replica.log.base import REV_HEADER
from tests.bench.errors import BenchError
from tests.support.log.kafka import KafkaCluster

KEYS: Final = 1_000_000
VALUE_BYTES: Final = 100
REPLAY_RECORDS: Final = 1_000_000

# The operator's topic settings. Each measurement chooses its own replication factor.
TOPIC_CONFIG: Final = {
    "cleanup.policy": "compact",
    "delete.retention.ms": "604800000",
    "message.timestamp.type": "LogAppendTime",
    "min.compaction.lag.ms": "600000",
    "segment.ms": "3600000",
    "unclean.leader.election.enable": "false",
}

_TOMBSTONE_SHARE: Final = 0.1
_QUEUED_RECORDS: Final = 200_000
_FLUSH_SECONDS: Final = 120.0
_WARM_UP_SECONDS: Final = 40.0
_WARM_UP_RECORDS: Final = 32


def key_name(number: int) -> bytes:
    """A key of 20 bytes; the load generators use the same names."""
    return b"key-%016d" % number


class Site:
    """The environment in which the benchmarks run.

    Attributes:
        python: The interpreter of the virtual environment that is measured.
        program: The command that starts a replica, without options.
        baseline: The same command for the replica of another checkout; None if none was named.
        folder: For logs and data of the programs; on the disk that the machine's temporary files are on.
        say: Prints a progress message.
    """

    def __init__(
        self,
        bootstrap_servers: str,
        *,
        python: Path,
        program: Sequence[str],
        baseline: Sequence[str] | None,
        folder: Path,
        say: Callable[[str], None],
    ) -> None:
        self.bootstrap_servers = bootstrap_servers
        self.python = python
        self.program = program
        self.baseline = baseline
        self.folder = folder
        self.say = say
        self._cluster = KafkaCluster(bootstrap_servers)
        self._topics: list[str] = []

    def log_url(self, topic: str) -> str:
        """Return the topic's URL for the replica's option `--log`."""
        return f"kafka://{self.bootstrap_servers}/{topic}"

    def create_topic(self, *, copies: int = 1, partitions: int = 1, config: Mapping[str, str] = TOPIC_CONFIG) -> str:
        """Create an empty topic, and return its name. All its copies except one must be in sync.

        The topic is deleted when the site is closed.

        Raises:
            BenchError: There are too few brokers.
        """
        brokers = self._cluster.broker_count()
        if brokers < copies:
            raise BenchError(f"{copies} brokers are needed, and there are {brokers}: name other measurements")
        topic = f"bench-{uuid.uuid4().hex[:12]}"
        in_sync = {"min.insync.replicas": str(max(1, copies - 1))}
        self._cluster.create_topic(
            topic, config={**config, **in_sync}, partitions=partitions, replication_factor=copies
        )
        self._topics.append(topic)
        return topic

    def create_filled_topic(self, *, keys: int, copies: int, further: Iterable[tuple[bytes, bytes | None]] = ()) -> str:
        """Create a topic with distinct keys of 20 bytes, values of 100 bytes and `further` records. Return its name."""
        topic = self.create_topic(copies=copies)
        small = ((key_name(number), b"x" * VALUE_BYTES) for number in _shuffled(keys))
        self._fill(topic, ((key, value, False) for key, value in itertools.chain(small, further)))
        return topic

    def overwrite_keys(self, topic: str, *, keys: int, seed: int) -> None:
        """Write each key of a filled topic again, in another order, with a value of 50 to 150 bytes."""
        chance = random.Random(seed)
        numbers = chance.sample(range(keys), keys)
        self._fill(topic, ((key_name(number), b"y" * chance.randint(50, 150), False) for number in numbers))

    def warm_up(self) -> None:
        """Write and read small batches on all brokers, so that their JIT compilers finish before the measurements.

        A broker in production has run for a long time. A new broker interprets or compiles much of its code during its
        first tens of thousands of requests. Most measurements send fewer requests than that.
        """
        self.say(f"warming up the brokers for {_WARM_UP_SECONDS:.0f} s")
        brokers = self._cluster.broker_count()
        topic = self.create_topic(copies=min(3, brokers), partitions=brokers)  # each broker leads one partition
        common = {"bootstrap.servers": self.bootstrap_servers, "log_level": 0}
        small = {"linger.ms": 0, "batch.num.messages": _WARM_UP_RECORDS, "enable.idempotence": True}
        producer = Producer(common | small)
        consumer = Consumer(common | {"group.id": topic, "fetch.wait.max.ms": 100})
        consumer.assign([TopicPartition(topic, partition, 0) for partition in range(brokers)])
        end = time.monotonic() + _WARM_UP_SECONDS
        partitions = itertools.cycle(range(brokers))
        while time.monotonic() < end:
            partition = next(partitions)
            for _ in range(_WARM_UP_RECORDS):
                producer.produce(topic, value=b"x" * VALUE_BYTES, key=key_name(0), partition=partition)
            while len(producer) > 4 * _WARM_UP_RECORDS:
                producer.poll(0.01)
            consumer.consume(1000, 0)
        producer.flush(_FLUSH_SECONDS)
        consumer.close()

    @functools.cached_property
    def million_keys(self) -> str:
        """A topic with `KEYS` keys of 20 bytes, each put once and in no order, with values of 100 bytes."""
        self.say(f"filling a topic with {KEYS:,} keys")
        return self.create_filled_topic(keys=KEYS, copies=1)

    @functools.cached_property
    def replay_records(self) -> str:
        """A topic with `REPLAY_RECORDS` records; a tenth are deletions, and every one has the header `slkv-rev`."""
        self.say(f"filling a topic with {REPLAY_RECORDS:,} records, deletions and headers among them")
        topic = self.create_topic()
        self._fill(topic, self._mixed_records())
        return topic

    def close(self) -> None:
        """Deletes the topics."""
        for topic in self._topics:
            self._cluster.delete_topic(topic)

    @staticmethod
    def _mixed_records() -> Iterator[tuple[bytes, bytes | None, bool]]:
        chance = random.Random(0)
        numbers = _shuffled(REPLAY_RECORDS)
        for count, number in enumerate(numbers):
            if count and chance.random() < _TOMBSTONE_SHARE:
                yield key_name(numbers[chance.randrange(count)]), None, True
            else:
                yield key_name(number), b"x" * VALUE_BYTES, True

    def _fill(self, topic: str, records: Iterator[tuple[bytes, bytes | None, bool]]) -> None:
        producer = Producer(
            {
                "bootstrap.servers": self.bootstrap_servers,
                "enable.idempotence": True,
                "linger.ms": 5,
                "queue.buffering.max.messages": 2 * _QUEUED_RECORDS,
                "log_level": 0,
            }
        )
        for count, (key, value, with_header) in enumerate(records):
            header: list[tuple[str, str | bytes | None]] = [(REV_HEADER, b"%d" % (count + 1))]
            producer.produce(topic, value=value, key=key, partition=0, headers=header if with_header else None)
            if count % 1000 == 0:
                producer.poll(0)
                while len(producer) > _QUEUED_RECORDS:
                    producer.poll(0.05)
        left = producer.flush(_FLUSH_SECONDS)
        assert left == 0, f"{left} records were not acknowledged within {_FLUSH_SECONDS} s"


def _shuffled(count: int) -> list[int]:
    """Return the numbers below `count`, shuffled in the same way in each run."""
    numbers = list(range(count))
    random.Random(0).shuffle(numbers)
    return numbers
