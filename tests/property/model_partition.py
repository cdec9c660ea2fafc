"""A model of a partition's leader: sequences, epochs, and the faults that a request can meet.

The rules are those of KIP-98 for a producer without transactions, as the tests on a real broker show them
(tests/integration/log/test_kafka_writer.py, test_kafka_fenced.py). It coordinates one transactional id, too.
"""

import asyncio
import collections
import enum
import struct
from collections.abc import Iterable
from dataclasses import dataclass, field

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.backoff import REFUSAL_SECONDS
from sharedlogkv.kafka.cluster.brokers import Brokers
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.metadata import Metadata, PartitionMetadata
from sharedlogkv.kafka.cluster.partition import Partition
from sharedlogkv.kafka.cluster.produce import Produced
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.log.kafka.partition_leader import PartitionLeader
from tests.support.log.virtual_cluster import Wire

ADDRESS = Address("model", 9092)
_HEADER = struct.Struct(">qiibIhiqqqhii")
_REMEMBERED_BATCHES = 5
_TRANSACTIONAL_ID_SECONDS = 7 * 86_400.0


class Happening(enum.Enum):
    """Fate of one request and of its response."""

    ANSWERED = "all is well"
    REQUEST_LOST = "the connection breaks before the request arrives"
    ANSWER_LOST = "the connection breaks before the answer arrives"
    LATE = "the connection breaks, and the request arrives later"
    HANGS = "the request arrives, and no answer ever comes"
    HANGS_LATE = "no answer ever comes, and the request arrives later"
    NOT_LEADER = "the leader says that it is none, and does nothing"
    STEPPED_DOWN = "the leader appends, and then says that it is none"
    NOT_REPLICATED = "the leader appends, and says that it was not replicated in time"
    TOO_FEW_REPLICAS = "the leader refuses for want of replicas"
    FENCED = "somebody fences the producer, and then the request arrives"
    DENIED = "the broker refuses for want of rights; on a new connection, to tell who leads"


@dataclass
class _State:
    epoch: int
    next_sequence: int
    batches: "collections.deque[tuple[int, int, int]]" = field(
        default_factory=lambda: collections.deque(maxlen=_REMEMBERED_BATCHES)
    )


class ModelPartition:
    """The partition, with a script of faults for the requests.

    Args:
        script: fate of each request, in order. After its end, all requests are answered.

    Attributes:
        fences: whether batches of an epoch below the highest one are refused, as they must be.
        has_coordinator: whether the transaction coordinator answers. It forgets an id after a week without a new epoch.
        batches: first offset and bytes of every batch in the partition.
        connections: number of connections that were asked for.
    """

    def __init__(self, script: Iterable[Happening]) -> None:
        self.fences = True
        self.has_coordinator = True
        self.connections = 0
        self._newest: ProducerIdentity | None = None  # of the transactional id
        self._newest_at = 0.0
        self._script = iter(script)
        self.batches: list[tuple[int, bytes]] = []
        self._end = 0
        self._states: dict[int, _State] = {}
        self._late: list[bytes] = []
        self._producer_ids = 0

    def build_leader(self) -> PartitionLeader:
        """Return the connections of a new writer."""
        return PartitionLeader(Partition(Brokers([ADDRESS], self.connect), "t"))

    async def connect(self, *_: object) -> "ModelConnection":
        """Return a connection, or raise `ConnectionError`, as the script says."""
        self.connections += 1
        happening = self.happens()
        if happening in (Happening.REQUEST_LOST, Happening.TOO_FEW_REPLICAS):
            raise ConnectionError(happening.value)
        return ModelConnection(self, denied=happening is Happening.DENIED)

    def happens(self) -> Happening:
        """Return the next step of the script."""
        return next(self._script, Happening.ANSWERED)

    def take_producer_id(self) -> ProducerIdentity:
        """Return a new producer id."""
        self._producer_ids += 1
        return ProducerIdentity(self._producer_ids, 0)

    def raise_epoch(self) -> ProducerIdentity:
        """Return the next epoch of the transactional id."""
        now = asyncio.get_running_loop().time()
        newest = self._newest if now < self._newest_at + _TRANSACTIONAL_ID_SECONDS else None
        self._newest_at = now
        self._newest = ProducerIdentity(newest.producer_id, newest.epoch + 1) if newest else self.take_producer_id()
        return self._newest

    def forget_producer(self) -> None:
        """Give the transactional id another producer id, as after its last epoch."""
        self._newest = None

    def arrive_later(self, batch: bytes) -> None:
        """Delay a request until `deliver_late`."""
        self._late.append(batch)

    def deliver_late(self) -> None:
        """Carry out all delayed requests, without responses."""
        late, self._late = self._late, []
        for batch in late:
            self.append(batch)

    def fence(self, batch: bytes) -> None:
        """Fence the producer of this batch, as another replica does."""
        producer_id = _HEADER.unpack_from(batch)[9]
        self._states[producer_id] = _State(epoch=32_767, next_sequence=1)

    def append(self, batch: bytes) -> tuple[int, int]:
        """Append a batch if the rules allow it. Return the error code and the first offset."""
        producer_id, epoch, sequence, count = _HEADER.unpack_from(batch)[9:]
        state = self._states.get(producer_id)
        if state is None or epoch > state.epoch:
            if state is not None and sequence != 0:
                return 45, -1
            state = self._states[producer_id] = _State(epoch, sequence)
        elif epoch < state.epoch and self.fences:
            return 47, -1
        for first, records, offset in state.batches:
            if (first, records) == (sequence, count):
                return 0, offset
        if sequence != state.next_sequence:
            return 45, -1
        offset = self._end
        self._end += count
        self.batches.append((offset, batch))
        state.batches.append((sequence, count, offset))
        state.next_sequence = sequence + count
        return 0, offset


class ModelConnection(BrokerConnection):
    """A connection without a socket."""

    def __init__(self, partition: ModelPartition, *, denied: bool) -> None:
        self._partition = partition
        self._denied = denied
        super().__init__(ADDRESS, Wire().channel)
        self.versions = dict.fromkeys(range(64), (0, 12))

    def _lose(self, happening: Happening) -> ConnectionError:
        self.abort()
        return ConnectionError(happening.value)

    async def describe(self, topic: str | None, *, with_operations: bool = False) -> Metadata:
        if self._denied:  # A refused connection is kept for this time. One step of the script is one refusal.
            await asyncio.sleep(REFUSAL_SECONDS)
        return Metadata({0: ADDRESS}, {0: PartitionMetadata(0)}, 29 if self._denied else 0)

    async def find_coordinator(self, transactional_id: str) -> tuple[int, Address]:
        if not self._partition.has_coordinator:
            await self.channel.send(0, 0, b"")  # gets no answer
        return 0, ADDRESS

    async def init_producer_id(self, transactional_id: str | None) -> tuple[int, int, int]:
        code, producer = self._init_producer_id(transactional_id)
        return code, producer.producer_id, producer.epoch

    def _init_producer_id(self, transactional_id: str | None) -> tuple[int, ProducerIdentity]:
        match self._partition.happens():
            case Happening.REQUEST_LOST | Happening.ANSWER_LOST as happening:
                raise self._lose(happening)
            case Happening.NOT_LEADER:
                return 15, ProducerIdentity(-1, -1)
            case Happening.DENIED:
                return 31, ProducerIdentity(-1, -1)
            case _ if transactional_id is None:
                return 0, self._partition.take_producer_id()
            case _:
                return 0, self._partition.raise_epoch()

    async def produce(self, topic: str, batch: bytes) -> Produced:
        return Produced(*await self._produce(batch))

    async def _produce(self, batch: bytes) -> tuple[int, int]:
        assert self.alive
        partition = self._partition
        happening = partition.happens()
        match happening:
            case Happening.ANSWERED:
                return partition.append(batch)
            case Happening.REQUEST_LOST:
                raise self._lose(happening)
            case Happening.ANSWER_LOST:
                partition.append(batch)
                raise self._lose(happening)
            case Happening.LATE:
                partition.arrive_later(batch)
                raise self._lose(happening)
            case Happening.HANGS | Happening.HANGS_LATE:
                partition.append(batch) if happening is Happening.HANGS else partition.arrive_later(batch)
                await asyncio.sleep(3600)
                raise self._lose(happening)
            case Happening.NOT_LEADER:
                return 6, -1
            case Happening.STEPPED_DOWN:
                code, _ = partition.append(batch)
                return code or 6, -1
            case Happening.NOT_REPLICATED:
                code, _ = partition.append(batch)
                return code or 7, -1
            case Happening.TOO_FEW_REPLICAS:
                return 19, -1
            case Happening.DENIED:
                return 29, -1
            case Happening.FENCED:
                partition.fence(batch)
                return partition.append(batch)
