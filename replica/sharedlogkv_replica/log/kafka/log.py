"""A shared log in partition 0 of a Kafka topic; implements `SharedLog`.

Three parts share one client of the cluster:

- Our own reader fetches (`read/`).
- Our own writers append (`writer`, and `log/fenced_writer.py` for a leader).
- The admin client queries the topic, and owns the connections (`topic_queries`).

On the topic, this needs the rights Describe, DescribeConfigs and Read, and to append also Write. A replica that may
lead also needs Write on the transactional id `sharedlogkv-<topic>`.

**Claims.** The log has one transactional id, but only its producer epoch is used. `InitProducerId` returns the same
producer id to every caller, each time with the next epoch. Batches carry this id, this epoch, and sequences that the
writer counts. There is no transaction and no marker. The partition's leader remembers the highest epoch of a producer
id. It refuses every batch of a lower epoch with INVALID_PRODUCER_EPOCH. A raised epoch fences nothing before a batch
uses it. So a leader continues while the coordinator is away. The producer id changes when it has expired or used up its
epochs.

Source: KIP-98 and KIP-360. Fencing without transactions was measured (ADR 4).
"""

import asyncio
import functools
import logging
import re
import weakref
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import Final

from confluent_kafka import IsolationLevel

from sharedlogkv.inputs.addresses import parse_brokers
from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.produce import PARTITION, Produced
from sharedlogkv.kafka.login import DEFAULT_CLIENT_ID
from sharedlogkv.kafka.tokens import Outage
from sharedlogkv.kafka.topic_settings import SETTINGS, KnownConfig, merge_declared
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import START, Batch, Entry, Offset, Position
from sharedlogkv_replica.errors import ConfigError, LogRefused, LogUnavailable, ReplicaError
from sharedlogkv_replica.log.base import LogDescription, SharedLog
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.fenced_writer import FencedWriter
from sharedlogkv_replica.log.kafka import versions
from sharedlogkv_replica.log.kafka.clock_check import ClockCheck
from sharedlogkv_replica.log.kafka.coordinator import Coordinator
from sharedlogkv_replica.log.kafka.delivery import BatchDelivery
from sharedlogkv_replica.log.kafka.fence_check import FenceCheck
from sharedlogkv_replica.log.kafka.partition_leader import PartitionLeader
from sharedlogkv_replica.log.kafka.preconnector import Preconnector
from sharedlogkv_replica.log.kafka.read.reader import KafkaReader
from sharedlogkv_replica.log.kafka.security import PLAINTEXT, KafkaSecurity
from sharedlogkv_replica.log.kafka.topic_queries import TopicQueries, is_topic_missing
from sharedlogkv_replica.log.kafka.topic_settings import (
    check_claimable,
    check_compacted,
    check_known,
    format_topic_id,
    parse_settings,
    parse_topic_id,
)
from sharedlogkv_replica.log.kafka.writer import UnfencedWriter
from sharedlogkv_replica.log.own_batches import OwnBatches
from sharedlogkv_replica.log.standby_pace import StandbyPace

logger = logging.getLogger(__name__)

_LOCATION: Final = re.compile(r"kafka://(?P<brokers>(?:[^/]|://)+)/(?P<topic>[A-Za-z0-9._-]{1,249})", re.ASCII)


@dataclass(frozen=True, slots=True)
class KafkaLocation:
    """Address of a log in Kafka.

    Attributes:
        bootstrap: addresses of one or more brokers. IPv6 addresses have no brackets.
        topic: name of the topic.
        protocols: the prefixes of addresses such as `SASL_SSL://kafka:9093`.
    """

    bootstrap: Sequence[Address]
    topic: str
    protocols: frozenset[str] = frozenset()

    @property
    def bootstrap_servers(self) -> str:
        """The addresses in librdkafka's format."""
        return ",".join(map(str, self.bootstrap))


def parse_location(url: str) -> KafkaLocation:
    """Return the location in a URL of the form `kafka://host:port[,host:port...]/topic`. IPv6 addresses have brackets.

    Raises:
        ConfigError: the URL has another form.
    """
    match = _LOCATION.fullmatch(url)
    if match is None or match["topic"] in (".", ".."):
        raise ConfigError(
            f"the log {url!r} is not of the form kafka://host:port[,host:port...]/topic "
            "(a topic: up to 249 letters, digits, dots, underscores and hyphens)"
        )
    try:
        brokers = parse_brokers(match["brokers"])
    except ValueError as error:
        raise ConfigError(f"the log {url!r} {error}") from error
    protocols = frozenset(broker.protocol for broker in brokers if broker.protocol)
    return KafkaLocation(tuple(Address(broker.host, broker.port) for broker in brokers), match["topic"], protocols)


class KafkaLog(SharedLog):
    """One replica's handle on a topic. Create and use it within one event loop.

    Args:
        location: brokers and topic.
        expected_id: the only topic id that `open` accepts, in either form of base64. None accepts any id at first.
        query_timeout_seconds: time for each query, without the time that a slow connection needs.
        security: how to connect.
        zone: see `KafkaReader`.
        client_id: name of the client, for quotas and the brokers' logs.
        declared_config: the values of settings that the broker does not report.
        writes: False if only the settings of a reader must be known.
    """

    def __init__(
        self,
        location: KafkaLocation,
        *,
        expected_id: str | None = None,
        query_timeout_seconds: float = 5.0,
        security: KafkaSecurity = PLAINTEXT,
        zone: str = "",
        client_id: str = DEFAULT_CLIENT_ID,
        declared_config: Mapping[str, str] | None = None,
        writes: bool = True,
    ) -> None:
        expected_id = None if expected_id is None else format_topic_id(expected_id)
        super().__init__(f"the topic {location.topic}", expected_id=expected_id, query_timeout_seconds=None)
        self._topic = location.topic
        self._security = security
        self._zone = zone
        self._declared_config = declared_config or {}
        self._writes = writes
        self._known: KnownConfig | None = None  # the settings at the last query
        self._notes: Sequence[str] = ()  # the last logged remarks on them
        self._clock_check = ClockCheck(self._recall_settings, self._is_stamped)
        self._last_end = Position(0)  # the last answer of the partition's leader
        self._other_partitions: Sequence[int] = ()
        self._queries = TopicQueries(
            location.bootstrap_servers,
            location.topic,
            security=security,
            client_id=client_id,
            timeout_seconds=query_timeout_seconds,
        )
        self._partition = self._queries.partition
        self._partition.topic_id = expected_id
        self._reader: KafkaReader | None = None
        self._readers: weakref.WeakSet[KafkaReader] = weakref.WeakSet()  # with those of scans
        self._deliveries: list[BatchDelivery] = []  # one for each writer
        delivery = self._new_delivery()
        self._writer = UnfencedWriter(delivery, counters=self.counters)
        self._preconnector = Preconnector([delivery.preconnect])
        self._claim_preconnectors: list[Preconnector] = []  # one for each fenced writer
        self._fence_check = FenceCheck(self._new_delivery(), counters=self.counters)
        self._shows_only_durable_records = True

    @property
    def shows_only_durable_records(self) -> bool:
        """See `SharedLog`. It is False once a writer of this handle has met a broker that does not promise it."""
        return self._shows_only_durable_records

    @property
    def clock_warning(self) -> str:
        """The risk that a test of the fence has found in the broker's timestamps; empty if there is none."""
        return self._clock_check.warning

    @property
    def echo_warning(self) -> str:
        """See `SharedLog`."""
        return self.clock_warning if self._clock_check.is_echo else ""

    @property
    def read_problem(self) -> str:
        """See `SharedLog`."""
        return self._reader.problem if self._reader else ""

    @property
    def broker_zone(self) -> str:
        """See `SharedLog`."""
        return self._partition.metadata.find_leader_rack(PARTITION)

    @property
    def token_outage(self) -> Outage | None:
        """See `SharedLog`."""
        return self._security.tokens.outage

    def _new_delivery(self, *, uses_claim: bool = False) -> BatchDelivery:
        requests = (*versions.WRITER_REQUESTS, *(versions.CLAIM_REQUESTS if uses_claim else ()))
        check_broker = functools.partial(self._check_broker, requests)
        leader = PartitionLeader(self._partition, check_broker=check_broker, on_answer=self._note_answer)
        delivery = BatchDelivery(
            leader, counters=self.counters, throttle=self.throttle, on_replaced=self._continuity.check_writable
        )
        self._deliveries.append(delivery)
        return delivery

    def _note_answer(self, produced: Produced) -> None:
        self.counters.quota_throttled_appends += produced.pause_seconds > 0
        self.throttle.note_answer(produced.pause_seconds)
        if produced.error_code == 0:
            self._clock_check.note_batch(produced.offset, produced.append_time_ms)

    def _check_broker(self, requests: Sequence[versions.Request], connection: BrokerConnection) -> None:
        """Raise `LogRefused` unless the broker offers the `requests`."""
        if missing := versions.describe_missing(requests, connection.versions):
            connection.abort()
            raise LogRefused(f"the broker {connection} {missing}")
        if self._shows_only_durable_records and not versions.shows_only_durable_records(connection.versions):
            self._shows_only_durable_records = False
            logger.warning(
                "a broker may show records before enough brokers have them, as Kafka before 3.7 does",
                extra={"broker": str(connection), "detail": versions.EARLY_READS},
            )

    async def open(self) -> LogDescription:
        """See `SharedLog.open`. The next reader takes the log as it is now, whatever earlier readers have seen."""
        description = await super().open()
        self._partition.topic_id = description.log_id
        self._reader, self._last_end = None, START
        return description

    async def _describe(self) -> LogDescription:
        topic, config = await self._queries.describe_with_config()
        log_id = parse_topic_id(self._topic, topic.topic_id)
        self._other_partitions = [number for number in topic.partitions if number != PARTITION]
        # A store that knows the topic's id has used it with one partition. Adding partitions moves no record.
        if self._other_partitions and not self._continuity.is_bound:
            raise LogRefused(
                f"the topic {self._topic} has {len(topic.partitions)} partitions; a log must have exactly one, since "
                f"there is no order between partitions; if they were added to the topic of a store, start the replica "
                f"with --topic-id={log_id} to use only partition 0"
            )
        known = self._note_settings(config)
        check_known(self._topic, known, writes=self._writes)
        check_compacted(self._topic, known)
        self._log_notes(known)
        if self._writes:  # Also a follower appends: a linearizable read may need a barrier.
            self._preconnector.start()
        for preconnector in self._claim_preconnectors:
            preconnector.start()
        return parse_settings(self._topic, log_id, known)

    def _note_settings(self, config: Mapping[str, str | None]) -> KnownConfig:
        self._known = merge_declared(config, self._declared_config)
        return self._known

    def _log_notes(self, known: KnownConfig) -> None:
        """Say once which settings the broker hides, and what the replica does about it."""
        notes = known.list_costs(writes=self._writes, chosen=SETTINGS)
        for each in known.list_unknown(writes=self._writes):
            notes.append(f"{each.name} is neither reported nor declared: with an unsafe value, {each.risk}")
        if declared := known.describe_declared(writes=self._writes):
            notes.append(f"the guarantees rest on the declaration of {declared}")
        if notes and notes != self._notes:
            logger.warning("the broker does not report some settings of the topic", extra={"detail": "; ".join(notes)})
        self._notes = notes

    async def _recall_settings(self) -> KnownConfig:
        return self._known or self._note_settings(await self._queries.describe_config())

    async def _is_stamped(self, position: Position) -> bool:
        reader = self._create_reader(position, LogCounters(), OwnBatches(), StandbyPace())
        async with aclosing(reader.batches()) as batches:
            async for _ in batches:
                if reader.is_first_record_stamped is not None:
                    return reader.is_first_record_stamped
        raise LogUnavailable("the log was closed")

    async def count_other_partitions_in_use(self) -> int:
        """See `SharedLog`. Only the partitions that the last `open` or `describe` has found count."""
        count = 0
        for partition in self._other_partitions:
            async with self._query():
                count += await self._queries.has_records(partition)
        return count

    async def _find_beginning(self) -> Position:
        return await self._queries.find_beginning()

    async def _find_end(self) -> Position:
        self._last_end = await self._queries.find_end(IsolationLevel.READ_UNCOMMITTED)
        return self._last_end

    async def _find_stable_end(self) -> Position:
        return await self._queries.find_end(IsolationLevel.READ_COMMITTED)

    async def _find_id(self) -> str | None:
        try:
            topic = await self._queries.describe()
        except LogRefused as error:
            if is_topic_missing(error):
                return None
            raise
        return parse_topic_id(self._topic, topic.topic_id)

    def _explain_timeout(self) -> ReplicaError:
        return self._queries.explain_timeout()

    def read(self, start: Position) -> AsyncGenerator[Batch, None]:
        """See `SharedLog.read`."""
        reader = self._create_reader(start, self.counters, self.own_batches, self.standby_pace)
        if self._reader is not None:
            reader.continue_after(self._reader)
        self._reader = reader
        return reader.batches()

    def scan(self, start: Position = START) -> AsyncGenerator[Batch, None]:
        """See `SharedLog.scan`."""
        return self._create_reader(start, LogCounters(), OwnBatches(), StandbyPace()).batches()

    def _create_reader(
        self, start: Position, counters: LogCounters, own_batches: OwnBatches, standby_pace: StandbyPace
    ) -> KafkaReader:
        reader = KafkaReader(
            self._partition,
            start=start,
            counters=counters,
            zone=self._zone,
            known_end=lambda: max(self._last_end, self._continuity.acknowledged_end),
            own_batches=own_batches,
            standby_pace=standby_pace,
        )
        self._readers.add(reader)
        if self._closed:
            reader.stop()
        return reader

    async def _append_unfenced(self, entries: Sequence[Entry], deadline: float) -> Offset:
        return await self._writer.append(entries, deadline)

    async def check_fence(self, *, timeout_seconds: float) -> None:
        """See `SharedLog.check_fence`."""
        deadline = asyncio.get_running_loop().time() + timeout_seconds
        await self._fence_check.run(deadline)
        try:
            await self._clock_check.run(deadline)
        except ReplicaError:
            self._fence_check.forget_producer()  # The answer to a duplicate says nothing about the clock.
            raise

    def fenced_writer(self, *, checks_topic: bool = True) -> FencedWriter:
        """See `SharedLog.fenced_writer`. Without `checks_topic`, it claims a topic with any id and any settings."""
        delivery = self._new_delivery(uses_claim=True)
        coordinator = Coordinator(self._partition, f"sharedlogkv-{self._topic}")
        preconnector = Preconnector([delivery.preconnect, coordinator.preconnect])
        self._claim_preconnectors.append(preconnector)

        async def close() -> None:
            preconnector.stop()
            await delivery.close()

        async def next_epoch(deadline: float) -> ProducerIdentity:
            if checks_topic:
                await self._check_claimable(deadline)
            return await delivery.raise_epoch(coordinator, deadline)

        return FencedWriter(
            delivery.append,
            next_epoch,
            check_clock=self._clock_check.run,
            wait_until_connected=preconnector.wait_for_first_round,
            close=close,
            continuity=self._continuity,
            counters=self.counters,
        )

    async def _check_claimable(self, deadline: float) -> None:
        """Check that the topic is still the opened one, and has the settings that a leader needs."""
        async with self._query(), asyncio.timeout_at(deadline):
            topic, config = await self._queries.describe_with_config()
        known = self._note_settings(config)
        log_id = parse_topic_id(self._topic, topic.topic_id)
        self._continuity.check_writable(log_id)
        check_known(self._topic, known, writes=True)
        check_claimable(self._topic, parse_settings(self._topic, log_id, known))

    async def close(self) -> None:
        """See `SharedLog.close`."""
        self._closed = True
        for reader in self._readers:
            reader.stop()
        for preconnector in (self._preconnector, *self._claim_preconnectors):
            preconnector.stop()
        for delivery in self._deliveries:
            await delivery.close()
        await self._queries.close()
