"""Three brokers that answer a reader's requests in virtual time. They use aiokafka's codecs of Fetch."""

import asyncio
import io
import math
import struct
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass, field

from aiokafka.protocol import fetch, offset
from aiokafka.protocol.types import Array, Int16, Int32, Int64, Schema, String
from confluent_kafka import KafkaError

from sharedlogkv.kafka.admin.queries import LIST_OFFSETS_KEY
from sharedlogkv.kafka.cluster.brokers import Brokers
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.metadata import METADATA_KEY, Metadata, PartitionMetadata
from sharedlogkv.kafka.cluster.partition import Partition
from sharedlogkv.network.steps import Step
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.kafka.read.fetch_requests import EPOCH_END_KEY, FETCH_KEY
from sharedlogkv_replica.log.kafka.read.reader import KafkaReader
from tests.support.log.record_batches import CONTROL, TRANSACTIONAL, build_stored
from tests.support.log.virtual_cluster import ADDRESSES, ROUND_TRIPS, Wire, frame, now

TOPIC = "log"
NEAR_ID = 2
"""The broker in the zone of every reader that names one."""

_PACKET_BYTES = 1 << 16
_EPOCH_ENDS = Array(("code", Int16), ("partition", Int32), ("epoch", Int32), ("end", Int64))
_EPOCH_ANSWER = Schema(("pause", Int32), ("topics", Array(("name", String("utf-8")), ("partitions", _EPOCH_ENDS))))


@dataclass
class Broker:
    """The faults of one broker, and the number of its fetches."""

    is_killed: bool = False
    is_frozen: bool = False
    end: float = math.inf  # of its copy
    stale_view: tuple[int, int] | None = None  # a leader's id and epoch
    fetch_code: int = 0
    offsets_code: int = 0
    fetches: int = 0


@dataclass
class Reading:
    """The results of a reader so far."""

    reader: KafkaReader
    counters: LogCounters
    position: int
    batches: list = field(default_factory=list)
    error: ReplicaError | None = None

    @property
    def offsets(self):
        return [record[0] for batch in self.batches for record in batch.records]


class FetchedCluster:
    """One partition. `damage` changes the data of each answer. `aborted` has producer, first offset and marker."""

    def __init__(self, *, version=11, round_trip_seconds=0.001):
        self.version, self.round_trip_seconds = version, round_trip_seconds
        self.bytes_per_second = math.inf
        self.limit_bytes = 1 << 30
        self.sends_whole_batch = self.waits = True
        self.ignores_zone = False  # names the nearest broker to every reader
        self.fetch_seconds = 0.0
        self.damage = bytes
        self.silent_step = None
        self.brokers = [Broker() for _ in ADDRESSES]
        self.leader_id = self.epoch = self.beginning = self.end = self.pause_ms = self.topic_code = 0
        self.topic_id = "first"
        self.in_sync = range(len(ADDRESSES))
        self.connection_class = FetchedConnection
        self.stored, self.aborted, self.open_transactions, self.connections = [], [], {}, []
        self.changed = asyncio.Event()

    @property
    def stable_end(self):
        return min([self.end, *self.open_transactions.values()])

    def append(self, count=1, value=b"v", *, kept=None, flags=0, producer=-1):
        """Append a batch. Compaction has left the records with the indexes `kept`. Return their offsets."""
        offsets = [self.end + index for index in range(count) if kept is None or index in kept]
        if producer >= 0:
            self.open_transactions.setdefault(producer, self.end)
            flags |= TRANSACTIONAL
        self._store(count, [(each, b"%d" % each, value) for each in offsets], flags, producer)
        return offsets

    def end_transaction(self, producer, *, commits):
        first = self.open_transactions.pop(producer, None)
        if first is not None and not commits:
            self.aborted.append((producer, first, self.end))
        self._store(1, [(self.end, int(commits).to_bytes(4), bytes(6))], TRANSACTIONAL | CONTROL, producer)

    def elect(self, leader_id, *, end=None):
        """Begin a leader epoch. The records from `end` on are lost."""
        self.leader_id, self.epoch, self.end = leader_id, self.epoch + 1, self.end if end is None else end
        self.stored = [batch for batch in self.stored if batch.end <= self.end]
        self._wake()

    def cut_connections(self):
        for connection in self.connections:
            connection.channel.eof_received()

    @asynccontextmanager
    async def read(self, start=0, *, after=None, apply_seconds=0.0, **options):
        """Read in the background. Check at the end that the reader has closed its connections."""
        brokers, counters = Brokers(ADDRESSES, self.connect), LogCounters()
        options.setdefault("known_end", lambda: self.end)
        partition = Partition(brokers, TOPIC, self.topic_id)
        reader = KafkaReader(partition, start=start, counters=counters, **options)
        if after:
            reader.continue_after(after.reader)
        reading = Reading(reader, counters, start)

        async def follow():
            try:
                async with aclosing(reader.batches()) as batches:
                    async for batch in batches:
                        assert all(reading.position <= record[0] < batch.position for record in batch.records)
                        reading.batches.append(batch)
                        reading.position = batch.position
                        await asyncio.sleep(apply_seconds)
            except ReplicaError as error:
                reading.error = error

        task = asyncio.create_task(follow())
        try:
            yield reading
        finally:
            reader.stop()
            await task
            assert not any(each.has_fetched and each.channel.is_open for each in self.connections)
            await brokers.close()

    def _store(self, count, records, flags, producer):
        start, self.end = self.end, self.end + count
        self.stored.append(build_stored(start, self.end, records, flags=flags, epoch=self.epoch, producer=producer))
        self._wake()

    def _wake(self):
        self.changed.set()
        self.changed = asyncio.Event()

    async def connect(self, address, attempt, *, broker_id=None):
        broker_id = ADDRESSES.index(address) if broker_id is None else broker_id
        broker = self.brokers[broker_id]
        for step, round_trips in ROUND_TRIPS.items():
            async with attempt.take(step):
                is_silent = step is self.silent_step or (step is Step.TCP and broker.is_frozen)
                await asyncio.sleep(3600 if is_silent else round_trips * self.round_trip_seconds)
                if step is Step.TCP and broker.is_killed:
                    raise ConnectionRefusedError("refused")
        self.connections.append(self.connection_class(self, address, broker_id))
        return self.connections[-1]


class FetchedConnection(BrokerConnection):
    """A connection to `address` that has reached the broker `broker_id`."""

    def __init__(self, cluster, address, broker_id):
        self._requests = asyncio.Queue()
        super().__init__(address, Wire(str(address), self._requests.put_nowait).channel)
        self.versions = {FETCH_KEY: (0, cluster.version), LIST_OFFSETS_KEY: (0, 2)}
        if cluster.version >= 9:
            self.versions[EPOCH_END_KEY] = (2, 4)
        self.has_fetched = self.is_forgotten = False
        self._cluster, self._id = cluster, broker_id
        self._broker = cluster.brokers[self._id]
        serving = asyncio.create_task(self._serve())
        self.channel.closed.add_done_callback(lambda _: serving.cancel())

    @property
    def _view(self):
        return self._broker.stale_view or (self._cluster.leader_id, self._cluster.epoch)

    async def describe(self, topic, *, with_operations=False):
        await self.channel.send(METADATA_KEY, 0, b"")
        partitions = {0: PartitionMetadata(*self._view, in_sync=self._cluster.in_sync)}
        return Metadata(dict(enumerate(ADDRESSES)), partitions, self._cluster.topic_code, self._cluster.topic_id)

    async def _serve(self):
        handlers = {FETCH_KEY: self._fetch, LIST_OFFSETS_KEY: self._list_offsets, EPOCH_END_KEY: self._find_epoch_end}
        while True:
            request = await self._requests.get()
            key, version, name_bytes = struct.unpack_from(">4xhh4xh", request)
            await asyncio.sleep(self._cluster.round_trip_seconds / 2)
            body = b"" if key == METADATA_KEY else await handlers[key](version, request[14 + name_bytes :])
            await asyncio.sleep(self._cluster.round_trip_seconds / 2)
            if self._broker.is_killed:
                self.channel.eof_received()
            if self._broker.is_frozen or self.is_forgotten:
                return
            answer = io.BytesIO(frame(request[8:12] + body))
            while packet := answer.read(_PACKET_BYTES):
                await asyncio.sleep(len(packet) / self._cluster.bytes_per_second)
                self.channel.data_received(packet)

    def _check_leader(self, asked_epoch=None, *, may_follow=False):
        leader_id, epoch = self._view
        if asked_epoch not in (None, epoch):
            return KafkaError.FENCED_LEADER_EPOCH if asked_epoch < epoch else KafkaError.UNKNOWN_LEADER_EPOCH
        return self._cluster.topic_code or (
            KafkaError.NOT_LEADER_FOR_PARTITION * (leader_id != self._id and not may_follow)
        )

    async def _fetch(self, version, body):
        kind, cluster = getattr(fetch, f"FetchRequest_v{version}"), self._cluster
        request = kind.decode(body)
        assert (request.encode(), request.isolation_level) == (body, 1)
        [(_, [(_, *fields)])] = request.topics
        epoch, position, size_bytes = fields.pop(0) if version >= 9 else None, fields[0], fields[-1]
        self.has_fetched = True
        self._broker.fetches += 1
        session = [0, 0] * (version >= 7)
        if cluster.pause_ms:
            return kind.RESPONSE_TYPE(cluster.pause_ms, *session, []).encode()
        await asyncio.sleep(cluster.fetch_seconds)
        nearest_id = (
            NEAR_ID if version >= 11 and (request.rack_id or cluster.ignores_zone) and self._id != NEAR_ID else -1
        )
        until = now() + cluster.waits * request.max_wait_time / 1000
        while True:
            end = min(cluster.end, self._broker.end)
            code = self._broker.fetch_code or self._check_leader(epoch, may_follow=version >= 11)
            code = code or KafkaError.OFFSET_OUT_OF_RANGE * (not cluster.beginning <= position <= end)
            stable_end = min(end, cluster.stable_end)
            data = b"" if code or nearest_id >= 0 else self._read(position, stable_end, size_bytes)
            if code or data or nearest_id >= 0:
                break
            try:
                async with asyncio.timeout_at(until):
                    await cluster.changed.wait()
            except TimeoutError:
                break
        aborted = [(producer, first) for producer, first, marker in cluster.aborted if marker >= position] or None
        partition = (0, code, end, stable_end, *[-1] * (version >= 5), aborted, *[nearest_id] * (version >= 11), data)
        return kind.RESPONSE_TYPE(0, *session, [(TOPIC, [partition])]).encode()

    def _read(self, position, end, size_bytes):
        cluster = self._cluster
        batches = [batch.data for batch in cluster.stored if position < batch.end <= end]
        if not batches:
            return b""
        size_bytes = max(min(size_bytes, cluster.limit_bytes), cluster.sends_whole_batch * len(batches[0]))
        return cluster.damage(b"".join(batches)[:size_bytes])

    async def _list_offsets(self, version, body):
        [(_, [(_, which)])] = offset.OffsetRequest_v2.decode(body).topics
        found = self._cluster.beginning if which == -2 else min(self._cluster.end, self._broker.end)
        code = self._broker.offsets_code or self._check_leader()
        return offset.OffsetResponse_v2(0, [(TOPIC, [(0, code, -1, found)])]).encode()

    async def _find_epoch_end(self, version, body):
        current_epoch, epoch = struct.unpack(">ii", body[-8:])
        end = next((batch.start for batch in self._cluster.stored if batch.epoch > epoch), self._cluster.end)
        found = (epoch, end) if epoch <= current_epoch else (-1, -1)
        return _EPOCH_ANSWER.encode((0, [(TOPIC, [(self._check_leader(current_epoch), 0, *found)])]))
