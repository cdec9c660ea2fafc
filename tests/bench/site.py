"""Resources that all benchmarks share: the Kafka cluster, its topics, and a folder for the programs' files."""

import functools
import itertools
import random
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from sharedlogkv_replica.log.base import REV_HEADER
from tests.bench.errors import BenchError
from tests.bench.rounds import BASELINE, OURS
from tests.support.log.kafka import ANSWER_SECONDS, KafkaCluster
from tests.support.waiting import wait_until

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


def key_name(number: int) -> bytes:
    """A key of 20 bytes; the load generators use the same names."""
    return b"key-%016d" % number


class Site:
    """The environment in which the benchmarks run.

    Attributes:
        python: The interpreter of the virtual environment that is measured.
        program: The command that starts a replica, without options.
        baseline: The same command for the replica of another checkout; None if none was named.
        builds: Both commands, by the name of their side.
        folder: For logs and data of the programs; on the disk that the machine's temporary files are on.
        say: Prints a progress message.
        scale: The share of their full size at which the measurements of age run.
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
        scale: float = 1.0,
    ) -> None:
        self.bootstrap_servers = bootstrap_servers
        self.python = python
        self.program = program
        self.baseline = baseline
        self.builds = {OURS: program} | ({BASELINE: baseline} if baseline else {})
        self.folder = folder
        self.say = say
        self.scale = scale
        self._cluster = KafkaCluster(bootstrap_servers)
        self._admin = AdminClient({"bootstrap.servers": bootstrap_servers, "log_level": 0})
        self._topics: list[str] = []

    @functools.cached_property
    def brokers(self) -> dict[int, tuple[str, int]]:
        """The address of each broker, in the order of their ids."""
        found = self._admin.list_topics(timeout=ANSWER_SECONDS).brokers
        return {number: (found[number].host, found[number].port) for number in sorted(found)}

    def scaled(self, size: int) -> int:
        """Return a size at the scale of this run."""
        return max(1, round(size * self.scale))

    def log_url(self, topic: str) -> str:
        """Return the topic's URL for the replica's option `--log`."""
        return f"kafka://{self.bootstrap_servers}/{topic}"

    def create_topic(self, *, copies: int = 1, config: Mapping[str, str] = TOPIC_CONFIG) -> str:
        """Create an empty topic, and return its name. All its copies except one must be in sync.

        The first broker leads every topic, so only that broker needs a leader's warm-up. The topic is deleted when the
        site is closed.

        Raises:
            BenchError: There are too few brokers.
        """
        brokers = len(self.brokers)
        if brokers < copies:
            raise BenchError(f"{copies} brokers are needed, and there are {brokers}: name other measurements")
        topic = f"bench-{uuid.uuid4().hex[:12]}"
        in_sync = {"min.insync.replicas": str(max(1, copies - 1))}
        new = NewTopic(topic, 1, replica_assignment=[list(self.brokers)[:copies]], config={**config, **in_sync})
        self._admin.create_topics([new], operation_timeout=ANSWER_SECONDS)[topic].result()
        self._topics.append(topic)
        wait_until(lambda: self._cluster.topic_id(topic), what=f"the new topic {topic}", timeout_seconds=ANSWER_SECONDS)
        return topic

    @contextmanager
    def new_topic(self, *, copies: int, config: Mapping[str, str] = TOPIC_CONFIG) -> Iterator[str]:
        """Yield an empty topic, and delete it. Each idle partition slows down the fetches between brokers."""
        topic = self.create_topic(copies=copies, config=config)
        yield topic
        self._cluster.delete_topic(topic)
        self._topics.remove(topic)

    def create_foreign_topic(self, *, keys: int, further: Iterable[tuple[bytes, bytes | None]] = ()) -> str:
        """Return a topic that a plain producer has filled with distinct keys, and with `further` records."""
        topic = self.create_topic()
        small = ((key_name(number), b"x" * VALUE_BYTES) for number in _shuffled(keys))
        self._fill(topic, ((key, value, False) for key, value in itertools.chain(small, further)))
        return topic

    def overwrite_keys(self, topic: str, *, keys: int, seed: int) -> None:
        """Write each key of a foreign topic again, in another order, with a value of 50 to 150 bytes."""
        chance = random.Random(seed)
        numbers = chance.sample(range(keys), keys)
        self._fill(topic, ((key_name(number), b"y" * chance.randint(50, 150), False) for number in numbers))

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
