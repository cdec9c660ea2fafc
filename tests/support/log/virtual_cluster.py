"""Three brokers behind a network in virtual time. Channels and steps are real; the contents of answers are not."""

import asyncio
import math

from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.brokers import Brokers
from sharedlogkv.kafka.cluster.channel import Channel
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.handshake import LoginRefused
from sharedlogkv.kafka.cluster.metadata import Metadata, PartitionMetadata
from sharedlogkv.kafka.cluster.partition import Partition
from sharedlogkv.kafka.cluster.produce import Produced
from sharedlogkv.network.steps import Step

ADDRESSES = FIRST, SECOND, THIRD = tuple(Address(host, 9092) for host in ("first", "second", "third"))
TOPIC_ID = "ours"
ROUND_TRIPS = {Step.DNS: 0, Step.TCP: 1, Step.TLS: 1, Step.FIRST_REQUEST: 1, Step.LOGIN: 3}


def now():
    return asyncio.get_running_loop().time()


def frame(message):
    return len(message).to_bytes(4) + message


class Wire(asyncio.Transport):
    """A transport with a channel on it. It passes each request to `on_request`, or else keeps it in `requests`."""

    def __init__(self, name="b:1", on_request=None):
        super().__init__()
        self.requests = []
        self.write = on_request or self.requests.append
        self.channel = Channel(name, "mé")
        self.channel.connection_made(self)

    def is_closing(self):
        return False

    def abort(self):
        asyncio.get_running_loop().call_soon(self.channel.connection_lost, None)


class VirtualCluster:
    """`FIRST` leads and coordinates until it is killed or frozen at `lost_at`. From `elected_at` on, `SECOND` does.

    Attributes:
        delays: further seconds for steps of connecting.
        stale: brokers that never learn of the election.
        has_rights, has_password: hold for new connections.
        attempts: the address of each attempt to connect.
    """

    def __init__(self, *, is_frozen=False, lost_at=math.inf, elected_at=math.inf, round_trip_seconds=0.0):
        self.is_frozen, self.lost_at, self.elected_at = is_frozen, lost_at, elected_at
        self.round_trip_seconds = round_trip_seconds
        self.session_seconds = self.bytes_per_second = math.inf
        self.delays = {}
        self.topic_id = TOPIC_ID
        self.stale = set()
        self.has_rights = self.has_password = True
        self.coordinator_code = self.epoch = 0
        self.attempts, self.connections, self.lookup_times = [], [], []

    def build_brokers(self, *bootstrap):
        return Brokers(bootstrap or [SECOND], self.connect)

    def build_partition(self, *bootstrap):
        return Partition(self.build_brokers(*bootstrap), "topic", TOPIC_ID)

    def is_lost(self, address):
        return address == FIRST and now() >= self.lost_at

    def count_open(self):
        return sum(connection.channel.is_open for connection in self.connections)

    async def connect(self, address, attempt):
        self.attempts.append(address)
        for step, round_trips in ROUND_TRIPS.items():
            async with attempt.take(step):
                await asyncio.sleep(round_trips * self.round_trip_seconds + self.delays.get(step, 0))
                if step is Step.TCP and self.is_lost(address):
                    await asyncio.sleep(3600 if self.is_frozen else 0)
                    raise ConnectionRefusedError("refused")
                if step is Step.LOGIN and not self.has_password:
                    raise LoginRefused("wrong password")
        self.connections.append(VirtualConnection(self, address))
        return self.connections[-1]


class VirtualConnection(BrokerConnection):
    """A connection to one broker of the cluster."""

    def __init__(self, cluster, address):
        super().__init__(address, Wire(str(address), self._answer).channel)
        self._cluster, self._has_rights, self._busy_until = cluster, cluster.has_rights, 0.0
        self.usable_until = self._session_end = now() + cluster.session_seconds
        self.versions = dict.fromkeys(range(64), (0, 12))
        self.is_forgotten = False  # by a NAT

    def _answer(self, request):
        cluster = self._cluster
        is_lost = cluster.is_lost(self.address)
        if now() > self._session_end or (is_lost and not cluster.is_frozen):
            self._loop.call_soon(self.channel.eof_received)
        elif not is_lost and not self.is_forgotten:
            seconds = cluster.round_trip_seconds + len(request) / cluster.bytes_per_second
            self._busy_until = max(self._busy_until + 1e-6, now() + seconds)
            self._loop.call_at(self._busy_until, self.channel.data_received, frame(request[8:12]))

    def _find_leader_id(self):
        return int(now() >= self._cluster.elected_at and self.address not in self._cluster.stale)

    async def _make_round_trip(self, body=b""):
        await self.channel.send(0, 0, body)

    async def read_versions(self):
        await self._make_round_trip()

    async def describe(self, topic, *, with_operations=False):
        await self._make_round_trip()
        self._cluster.lookup_times.append(now())
        leader_id = self._find_leader_id()
        live = {number: address for number, address in enumerate(ADDRESSES) if number >= leader_id}
        code = 0 if self._has_rights else KafkaError.TOPIC_AUTHORIZATION_FAILED
        return Metadata(live, {0: PartitionMetadata(leader_id, leader_epoch=leader_id)}, code, self._cluster.topic_id)

    async def find_coordinator(self, transactional_id):
        await self._make_round_trip()
        return self._cluster.coordinator_code, ADDRESSES[self._find_leader_id()]

    async def init_producer_id(self, transactional_id):
        await self._make_round_trip()
        self._cluster.epoch += 1
        return 0, 1, self._cluster.epoch

    async def produce(self, topic, batch):
        await self._make_round_trip(batch)
        return Produced(0 if self._has_rights else KafkaError.TOPIC_AUTHORIZATION_FAILED, 0)
