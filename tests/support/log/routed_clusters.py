"""Two clusters with a topic of the same name, behind addresses that can be swapped. They serve whole clients."""

import asyncio
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from types import SimpleNamespace

from confluent_kafka import KafkaError

from sharedlogkv.kafka.admin import client
from sharedlogkv.kafka.admin.errors import RequestFailed
from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.metadata import METADATA_KEY
from sharedlogkv.kafka.cluster.produce import Produced
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.log.kafka.log import KafkaLocation, KafkaLog
from tests.support.log.fetched_cluster import TOPIC, FetchedCluster, FetchedConnection
from tests.support.log.kafka import COMPACTED
from tests.support.log.virtual_cluster import ADDRESSES, now

BOOTSTRAP = Address("bootstrap", 9092)
COORDINATOR_ID = 1


class ServingCluster(FetchedCluster):
    """Also serves writers and queries. `edit` changes each answer to Metadata. `uses` counts batches and epochs."""

    def __init__(self, name, addresses):
        super().__init__()
        self.connection_class = _Connection
        self.cluster_id = self.topic_id = name
        self.addresses = addresses
        self.edit = lambda metadata: metadata
        self.config = {**COMPACTED, "delete.retention.ms": "86400000"}
        self.config_codes = []
        self.produce_code = self.uses = 0


class RoutedClusters:
    """All clients that are created from now on reach the cluster and the broker that `routes` has for an address."""

    def __init__(self, monkeypatch):
        self.ours = ServingCluster("ours", ADDRESSES)
        self.other = ServingCluster("other", [Address("other", port) for port in (1, 2, 3)])
        self.ours.append(3)
        self.other.append(50)
        self.other.epoch, self.other.config["delete.retention.ms"] = 7, "1000"
        self.attempt_times = []
        self.repair()
        monkeypatch.setattr(client, "connect", self._connect)
        monkeypatch.setattr(client, "read_config", lambda connection, *_: connection.read_config())

    def repair(self):
        """Let new connections reach the right brokers. Open ones stay where they are."""
        self.routes = {BOOTSTRAP: (self.ours, 0)}
        for cluster in (self.ours, self.other):
            self.routes |= {address: (cluster, number) for number, address in enumerate(cluster.addresses)}

    def divert(self, addresses, cluster, broker_id=0):
        self.routes |= dict.fromkeys(addresses, (cluster, broker_id))
        self.ours.cut_connections()

    @asynccontextmanager
    async def open_log(self, **options):
        log = KafkaLog(KafkaLocation([BOOTSTRAP], TOPIC), **options)
        try:
            await log.open()
            yield log
        finally:
            await log.close()

    async def _connect(self, address, attempt, **_):
        self.attempt_times.append(now())
        cluster, broker_id = self.routes[address]
        return await cluster.connect(address, attempt, broker_id=broker_id)


@asynccontextmanager
async def follow(log, start=0):
    """Read and poll as a replica does. After the first second, yield all that the log tells."""
    seen = SimpleNamespace(position=start, error=None, ids=set(), ends=set())

    async def read():
        try:
            async for batch in log.read(start):
                seen.position = batch.position
        except ReplicaError as error:
            seen.error = error

    async def poll():
        while True:
            with suppress(ReplicaError):
                seen.ids.add(await log.identify())
                seen.ends.add(await log.end())
            await asyncio.sleep(1)

    tasks = [asyncio.create_task(read()), asyncio.create_task(poll())]
    try:
        await asyncio.sleep(1)
        yield seen
    finally:
        for task in tasks:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task


class _Connection(FetchedConnection):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.versions = dict.fromkeys(range(80), (0, 12)) | self.versions

    async def read_versions(self):
        await self.channel.send(METADATA_KEY, 0, b"")

    async def describe(self, topic, **_):
        metadata, cluster = await super().describe(topic), self._cluster
        brokers = dict(enumerate(cluster.addresses))
        return cluster.edit(replace(metadata, brokers=brokers, cluster_id=cluster.cluster_id))

    async def read_config(self):
        await self.read_versions()
        cluster = self._cluster
        if code := cluster.config_codes.pop() if cluster.config_codes else cluster.topic_code:
            raise RequestFailed(code)
        return cluster.config

    async def find_coordinator(self, _):
        await self.read_versions()
        return 0, self._cluster.addresses[COORDINATOR_ID]

    async def init_producer_id(self, transactional_id):
        await self.read_versions()
        if transactional_id and self._id != COORDINATOR_ID:
            return KafkaError.NOT_COORDINATOR, -1, -1
        self._cluster.uses += 1
        return 0, 1, self._cluster.uses

    async def produce(self, *_):
        await self.read_versions()
        self._cluster.uses += 1
        code = self._cluster.produce_code or self._check_leader()
        return Produced(code, -1 if code else self._cluster.append()[0])
