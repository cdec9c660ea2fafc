"""One partition of a real Kafka. The code under test connects through a proxy, and the test connects directly."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Final

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.brokers import Brokers
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.handshake import connect
from sharedlogkv.kafka.cluster.partition import Partition
from sharedlogkv.network.steps import Attempt
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.kafka.delivery import BatchDelivery
from sharedlogkv_replica.log.kafka.encode import build_batch
from sharedlogkv_replica.log.kafka.log import parse_location
from sharedlogkv_replica.log.kafka.partition_leader import PartitionLeader
from tests.support.log.kafka import KafkaSite
from tests.support.tcp_proxy import TcpProxy, tcp_proxy

NOW_MS: Final = 1_700_000_000_000


@dataclass
class ProxiedPartition:
    """The partition, and both connections to it.

    Attributes:
        site: the log.
        proxy: what stands between its brokers and `link`.
        link: what is under test goes by it.
        delivery: by that link, with its counters.
        direct: the way past the proxy.
        counters: of `link`.
    """

    site: KafkaSite
    proxy: TcpProxy
    link: PartitionLeader
    delivery: BatchDelivery
    direct: PartitionLeader
    counters: LogCounters

    async def produce(self, producer: ProducerIdentity, sequence: int, entries: Sequence[Entry]) -> int:
        """Send a batch under any producer identity, without the proxy. Return the broker's error code."""
        batch = build_batch(entries, producer=producer, sequence=sequence, now_ms=NOW_MS)
        connection = await self.direct.connection()
        return (await connection.produce(self.site.topic, batch)).error_code


@asynccontextmanager
async def proxied(site: KafkaSite) -> AsyncIterator[ProxiedPartition]:
    """Yield the partition of `site` behind a proxy. Close all writers before the block ends."""
    bootstrap = parse_location(site.url).bootstrap
    async with tcp_proxy() as proxy:

        async def connect_by_proxy(address: Address, attempt: Attempt) -> BrokerConnection:
            return await connect(Address("127.0.0.1", await proxy.port_to(*address)), attempt)

        counters = LogCounters()
        link = PartitionLeader(Partition(Brokers(bootstrap, connect_by_proxy), site.topic))
        direct = PartitionLeader(Partition(Brokers(bootstrap, connect), site.topic))
        try:
            yield ProxiedPartition(site, proxy, link, BatchDelivery(link, counters=counters), direct, counters)
        finally:
            await link.partition.brokers.close()
            await direct.partition.brokers.close()
