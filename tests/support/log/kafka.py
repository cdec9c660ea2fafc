"""A real Kafka for tests: an administrator, producers of other programs, and the `LogSite` for the log's contract."""

import asyncio
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Any, Final

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ElectionType,
    KafkaError,
    KafkaException,
    Producer,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    ResourceType,
)

from sharedlogkv_replica.core.records import Entry, Position
from sharedlogkv_replica.log.base import REV_HEADER, USER_HEADER
from sharedlogkv_replica.log.kafka.encode import build_headers
from sharedlogkv_replica.log.kafka.log import KafkaLog, parse_location
from sharedlogkv_replica.log.kafka.topic_settings import format_topic_id
from tests.support.waiting import wait_until

COMPACTED: Final = {
    "cleanup.policy": "compact",
    "message.timestamp.type": "LogAppendTime",
    "min.compaction.lag.ms": "600000",
}
ANSWER_SECONDS: Final = 30.0
_METADATA_SECONDS: Final = 2.0
_PATIENT: Final = {"request_timeout": ANSWER_SECONDS, "operation_timeout": ANSWER_SECONDS}
"""By default, a whole call has only the timeout of one socket. That is too short for a broker that has just started."""


class KafkaCluster:
    """An administrator of a Kafka cluster. All methods block, so async tests call them in a thread.

    Args:
        bootstrap_servers: `host:port[,host:port...]`.
    """

    def __init__(self, bootstrap_servers: str) -> None:
        self.bootstrap_servers = bootstrap_servers
        self._properties = {"bootstrap.servers": bootstrap_servers, "allow.auto.create.topics": False, "log_level": 0}
        # This short timeout leaves time to ask the other brokers if one of them is frozen.
        timeout_ms = int(_METADATA_SECONDS * 1000)
        self._admin = AdminClient({**self._properties, "socket.timeout.ms": timeout_ms})

    def create_topic(
        self, topic: str, *, config: Mapping[str, str] = COMPACTED, partitions: int = 1, replication_factor: int = 1
    ) -> str:
        """Create a topic, wait until the brokers know it, and return its id."""
        new = NewTopic(topic, partitions, replication_factor, config=dict(config))
        self._answer(self._admin.create_topics([new], **_PATIENT)[topic])
        # The next broker that is asked may not know the topic yet.
        return wait_until(lambda: self.topic_id(topic), what=f"the new topic {topic}", timeout_seconds=ANSWER_SECONDS)

    @contextmanager
    def new_topic(self, prefix: str, *, config: Mapping[str, str] = COMPACTED) -> Iterator[str]:
        """Create an empty topic, yield its name, and delete the topic."""
        topic = f"{prefix}-{uuid.uuid4().hex[:12]}"
        self.create_topic(topic, config=config)
        yield topic
        self.delete_topic(topic)

    def delete_topic(self, topic: str) -> None:
        """Delete a topic if it exists, and wait until it is gone."""
        if self.topic_id(topic) is not None:
            self._answer(self._admin.delete_topics([topic], **_PATIENT)[topic])
            self._wait(lambda: self.topic_id(topic) is None, f"the end of the topic {topic}")

    def topic_id(self, topic: str) -> str | None:
        """Return the id of the topic that has this name now; None if there is none."""
        try:
            futures = self._admin.describe_topics(TopicCollection([topic]), request_timeout=ANSWER_SECONDS)
            described = self._answer(futures[topic])
        except KafkaException as error:
            if error.args[0].code() == KafkaError.UNKNOWN_TOPIC_OR_PART:
                return None
            raise
        return format_topic_id(described.topic_id)

    def leader(self, topic: str) -> int:
        """Return the id of the broker that leads the topic's only partition; -1 if there is no leader."""
        return int(self._partition(topic).leader)

    def preferred_leader(self, topic: str) -> int:
        """Return the id of the broker that should lead the topic's one partition."""
        return int(self._partition(topic).replicas[0])

    def elect_preferred_leader(self, topic: str) -> None:
        """Let the preferred leader lead the topic's one partition, and return once it does."""
        broker = self.preferred_leader(topic)

        def leads() -> bool:
            if self.leader(topic) == broker:
                return True
            self._answer(self._admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition(topic, 0)]))
            return False

        self._wait(leads, f"broker {broker} to lead {topic}")

    def elect_unclean_leader(self, topic: str) -> None:
        """Let the first running broker in `assigned_brokers` lead a partition without a leader, whatever it lacks."""
        self._answer(self._admin.elect_leaders(ElectionType.UNCLEAN, [TopicPartition(topic, 0)]))

    def assigned_brokers(self, topic: str) -> list[int]:
        """Return the ids of the brokers that keep the topic's only partition, in the order of preference."""
        return list(self._partition(topic).replicas)

    def in_sync(self, topic: str) -> int:
        """Return the number of in-sync replicas of the topic's only partition."""
        return len(self._partition(topic).isrs)

    def _partition(self, topic: str) -> Any:
        """Return the metadata of the topic's only partition. This works while a broker is dead or frozen."""

        def ask() -> Any:
            try:
                return self._admin.list_topics(topic, timeout=_METADATA_SECONDS).topics[topic].partitions[0]
            except KafkaException as error:
                raise ConnectionError(error) from error

        return wait_until(ask, what=f"the metadata of {topic}", timeout_seconds=ANSWER_SECONDS, every_seconds=0)

    def broker_count(self) -> int:
        """Return the number of brokers."""
        return len(self._answer(self._admin.describe_cluster()).nodes)

    def configure_topic(self, topic: str, config: Mapping[str, str]) -> None:
        """Change settings of a topic."""
        entries = [
            ConfigEntry(name, value, incremental_operation=AlterConfigOpType.SET) for name, value in config.items()
        ]
        resource = ConfigResource(ResourceType.TOPIC, topic, incremental_configs=entries)
        self._answer(self._admin.incremental_alter_configs([resource], request_timeout=ANSWER_SECONDS)[resource])

    def add_partition(self, topic: str) -> None:
        """Give a topic with one partition a second one."""
        self._answer(self._admin.create_partitions([NewPartitions(topic, 2)])[topic])
        self._wait(lambda: len(self._admin.list_topics(topic).topics[topic].partitions) == 2, "the new partition")

    def configure_broker(self, broker: int, config: Mapping[str, str | None]) -> None:
        """Change settings of a broker. None restores the setting in the broker's own configuration."""
        entries = [
            ConfigEntry(
                name,
                value,
                incremental_operation=AlterConfigOpType.DELETE if value is None else AlterConfigOpType.SET,
            )
            for name, value in config.items()
        ]
        resource = ConfigResource(ResourceType.BROKER, str(broker), incremental_configs=entries)
        self._answer(self._admin.incremental_alter_configs([resource])[resource])

    def delete_records(self, topic: str, position: Position) -> None:
        """Delete all records below the position. For this, the topic needs the policy `delete` for a moment."""
        partition = TopicPartition(topic, 0, position)
        self.configure_topic(topic, {"cleanup.policy": "compact,delete"})

        def deleted() -> bool:
            try:
                self._answer(self._admin.delete_records([partition])[partition])
            except KafkaException as error:
                # The controller knows the new policy. The leader gets it a little later.
                if error.args[0].code() != KafkaError.POLICY_VIOLATION:
                    raise
                return False
            return True

        self._wait(deleted, f"the deletion of records of {topic}")
        self.configure_topic(topic, {"cleanup.policy": "compact"})

    def produce(self, topic: str, entries: Sequence[Entry], *, partition: int = 0) -> None:
        """Append the entries as another program with an idempotent producer, and wait for the acknowledgements."""
        producer = Producer({**self._properties, "enable.idempotence": True, "linger.ms": 0})
        self._send(producer, topic, entries, partition)
        assert producer.flush(ANSWER_SECONDS) == 0

    def transact(self, topic: str, entries: Sequence[Entry], *, commit: bool) -> None:
        """Write the entries in a transaction of another program, end it, and wait until its marker is in the log."""
        marker = self.stable_end(topic) + len(entries)
        self.end_transaction(self.begin_transaction(topic, entries), commit=commit)
        self._wait(lambda: self.stable_end(topic) > marker, f"the marker of a transaction in {topic}")

    def begin_transaction(self, topic: str, entries: Sequence[Entry]) -> Producer:
        """Write the entries in a transaction of another program, and leave it open. Return its producer."""
        producer = Producer({**self._properties, "transactional.id": f"test-{uuid.uuid4()}"})
        producer.init_transactions(ANSWER_SECONDS)
        producer.begin_transaction()
        self._send(producer, topic, entries)
        assert producer.flush(ANSWER_SECONDS) == 0
        return producer

    @staticmethod
    def end_transaction(producer: Producer, *, commit: bool) -> None:
        """Commit or abort the producer's open transaction."""
        if commit:
            producer.commit_transaction(ANSWER_SECONDS)
        else:
            producer.abort_transaction(ANSWER_SECONDS)

    def read(self, topic: str) -> list[Entry]:
        """Return all records of the topic's one partition, from its beginning to its present end."""
        consumer = Consumer(
            {
                "bootstrap.servers": self.bootstrap_servers,
                "group.id": "test",
                "enable.auto.commit": False,
                "auto.offset.reset": "earliest",
                "enable.partition.eof": True,
                "log_level": 0,
            }
        )
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        end = self.stable_end(topic)
        entries: list[Entry] = []
        try:
            while True:
                for message in consumer.consume(1000, 0.1):
                    error, offset = message.error(), message.offset()
                    if error is None:
                        headers = dict(message.headers() or [])
                        rev, user = headers.get(REV_HEADER), headers.get(USER_HEADER, b"")
                        entries.append(Entry(message.key() or b"", message.value(), rev, user))
                    # The last entry may be the marker of a transaction. Then the client only reports the end.
                    if (offset or 0) >= end - 1 and (error is None or error.code() == KafkaError._PARTITION_EOF):
                        return entries
        finally:
            consumer.close()

    def stable_end(self, topic: str) -> int:
        """Return the last stable offset: consumers that read only committed records can read everything below it."""
        # The admin client's request for offsets can crash the process (see `sharedlogkv.kafka.admin`).
        consumer = Consumer({**self._properties, "group.id": "test", "isolation.level": "read_committed"})
        try:
            return consumer.get_watermark_offsets(TopicPartition(topic, 0), timeout=ANSWER_SECONDS)[1]
        finally:
            consumer.close()

    @staticmethod
    def _send(producer: Producer, topic: str, entries: Sequence[Entry], partition: int = 0) -> None:
        for entry in entries:
            headers: list[tuple[str, str | bytes | None]] = [*build_headers(entry)]
            while True:
                try:
                    producer.produce(topic, value=entry.value, key=entry.key, partition=partition, headers=headers)
                    break
                except BufferError:  # the producer's queue is full
                    producer.poll(0.1)

    @staticmethod
    def _wait(condition: Callable[[], bool], what: str) -> None:
        wait_until(condition, what=what, timeout_seconds=ANSWER_SECONDS, every_seconds=0.005)

    @staticmethod
    def _answer(future: "Future[Any]") -> Any:
        return future.result(ANSWER_SECONDS)


class KafkaSite:
    """A `LogSite` with a topic of its own. Create it in the test's event loop."""

    def __init__(self, cluster: KafkaCluster, *, replication_factor: int = 1) -> None:
        self.cluster = cluster
        self.topic = f"log-{uuid.uuid4().hex[:12]}"
        self._replication_factor = replication_factor
        self._handles: list[KafkaLog] = []
        self._transaction: Producer | None = None

    @property
    def url(self) -> str:
        """Address of the log, as in the replica's option `--log`."""
        return f"kafka://{self.cluster.bootstrap_servers}/{self.topic}"

    def handle(self, *, expected_id: str | None = None) -> KafkaLog:
        return self.keep(KafkaLog(parse_location(self.url), expected_id=expected_id))

    def keep(self, log: KafkaLog) -> KafkaLog:
        """Return the same handle. The site closes it at the end."""
        self._handles.append(log)
        return log

    async def create(self, config: Mapping[str, str] = COMPACTED, *, partitions: int = 1) -> str:
        """Create the topic, and return its id."""
        return await asyncio.to_thread(
            self.cluster.create_topic,
            self.topic,
            config=config,
            partitions=partitions,
            replication_factor=self._replication_factor,
        )

    async def produce(self, entries: Sequence[Entry]) -> None:
        await asyncio.to_thread(self.cluster.produce, self.topic, entries)

    async def transact(self, entries: Sequence[Entry], *, commit: bool) -> None:
        await asyncio.to_thread(self.cluster.transact, self.topic, entries, commit=commit)

    async def begin_transaction(self, entries: Sequence[Entry]) -> None:
        self._transaction = await asyncio.to_thread(self.cluster.begin_transaction, self.topic, entries)

    async def end_transaction(self, *, commit: bool) -> None:
        assert self._transaction is not None, "no transaction is open"
        await asyncio.to_thread(self.cluster.end_transaction, self._transaction, commit=commit)

    async def delete_before(self, position: Position) -> None:
        await asyncio.to_thread(self.cluster.delete_records, self.topic, position)

    async def delete(self) -> None:
        await asyncio.to_thread(self.cluster.delete_topic, self.topic)

    async def recreate(self, *, batch_limit_bytes: int | None = None) -> None:
        limit = {} if batch_limit_bytes is None else {"max.message.bytes": str(batch_limit_bytes)}
        await self.delete()
        await self.create({**COMPACTED, **limit})

    async def close(self) -> None:
        """Close all handles, and delete the topic."""
        for log in self._handles:
            await log.close()
        await self.delete()
