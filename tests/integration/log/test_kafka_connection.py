"""A writer's connection to a real Kafka, with and without TLS, on asyncio's event loop and on uvloop."""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Callable
from typing import Final
from unittest.mock import AsyncMock

import pytest
import uvloop

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.credentials import Credentials
from sharedlogkv.kafka.cluster.handshake import connect
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.log.kafka.encode import NO_PRODUCER, build_batch
from sharedlogkv_replica.log.kafka.log import parse_location
from tests.support.certificates import client_context, create_authority, issue
from tests.support.eventually import eventually
from tests.support.log.kafka import KafkaCluster
from tests.support.log.site import DEADLINE_SECONDS

AUTHORITY: Final = create_authority()
BATCH: Final = build_batch([Entry(b"k", bytes(300_000))], producer=NO_PRODUCER, sequence=-1, now_ms=1)


class Relay:
    """Passes one connection on to a broker.

    Attributes:
        is_silent: True while the broker's answers are dropped.
        client: the connection of the writer.
        ended: set when both connections are closed.
    """

    def __init__(self, broker: Address) -> None:
        self._broker = broker
        self.is_silent = False
        self.client: asyncio.StreamWriter | None = None
        self.ended = asyncio.Event()

    async def serve(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        self.client = to_client
        from_broker, to_broker = await asyncio.open_connection(*self._broker)
        await asyncio.gather(self._copy(from_client, to_broker), self._copy(from_broker, to_client))
        self.ended.set()

    async def _copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError), contextlib.closing(writer):
            while data := await reader.read(1 << 16):
                if not (self.is_silent and writer is self.client):
                    writer.write(data)


@contextlib.asynccontextmanager
async def relayed(broker: Address, *, tls: bool) -> AsyncIterator[tuple[BrokerConnection, Relay]]:
    relay, context = Relay(broker), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    issue(AUTHORITY).load_into(context)
    credentials = Credentials(context=client_context(AUTHORITY) if tls else None)
    async with await asyncio.start_server(relay.serve, "127.0.0.1", 0, ssl=context if tls else None) as server:
        address = Address(*server.sockets[0].getsockname())
        connection = await connect(address, read_credentials=AsyncMock(return_value=credentials))
        try:
            yield connection, relay
        finally:
            await asyncio.wait_for(asyncio.gather(connection.abort(), relay.ended.wait()), DEADLINE_SECONDS)


@pytest.mark.parametrize("closer", ["writer", "broker"])
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "TLS"])
@pytest.mark.parametrize("new_loop", [asyncio.SelectorEventLoop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def test_batches_and_other_requests_share_a_connection_until_it_is_closed(
    kafka_cluster: KafkaCluster, new_loop: Callable[[], asyncio.AbstractEventLoop], tls: bool, closer: str
) -> None:
    async def main(topic: str) -> None:
        direct = await connect(parse_location(f"kafka://{kafka_cluster.bootstrap_servers}/t").bootstrap[0])
        metadata = await direct.describe(topic)
        await direct.abort()
        leader = metadata.brokers[metadata.partitions[0].leader_id]
        async with relayed(leader, tls=tls) as (connection, relay):
            for offset in (1, 2):
                assert (await connection.produce(topic, BATCH))[:2] == (0, offset)
                assert (await connection.describe(topic)).topic_id == metadata.topic_id
            relay.is_silent = True
            unanswered = asyncio.create_task(connection.produce(topic, BATCH))
            await asyncio.sleep(0)
            assert relay.client is not None
            connection.abort() if closer == "writer" else relay.client.close()
            with pytest.raises(ConnectionError, match="lost"):
                await asyncio.wait_for(unanswered, DEADLINE_SECONDS)
            await eventually(lambda: not connection.alive)

    with kafka_cluster.new_topic("connection") as topic, asyncio.Runner(loop_factory=new_loop) as runner:
        kafka_cluster.produce(topic, [Entry(b"k", b"v")])  # waits until the new partition takes records
        runner.run(main(topic))
