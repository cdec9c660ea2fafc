"""A real broker with TLS, SCRAM and short logins, behind a proxy that delays all bytes."""

import asyncio
import functools
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path
from typing import Final

from sharedlogkv.kafka.topic_settings import build_config
from tests.support.certificates import create_authority, issue
from tests.support.log.kafka import KafkaCluster
from tests.support.log.kafka_broker import prepare_broker
from tools.testbed import kafka, layout

SESSION_SECONDS: Final = 30
_USER: Final = "alice"
_TOPIC: Final = "far"


@asynccontextmanager
async def far_broker(folder: Path, round_trip_seconds: float) -> AsyncIterator[tuple[str, list[str]]]:
    """Yield the URL of a new log, and the flags with which a replica logs in."""
    with prepare_broker("far", None, {"SASL_SSL": 0}) as broker, socket.create_server(("127.0.0.1", 0)) as listener:
        address, authority = f"127.0.0.1:{listener.getsockname()[1]}", create_authority()
        certificate = issue(authority, names=["127.0.0.1"])
        (folder / "broker.pem").write_text(certificate.key_pem + certificate.pem)
        (folder / "ca.crt").write_text(authority.pem)
        (folder / "password").write_text(layout.KAFKA_USERS[_USER])
        properties = f"""
            listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL
            advertised.listeners=PLAINTEXT://{broker.address()},SASL_SSL://{address}
            ssl.keystore.type=PEM
            ssl.keystore.location={folder}/broker.pem
            connections.max.reauth.ms={SESSION_SECONDS * 1000}
            sasl.enabled.mechanisms=SCRAM-SHA-512
            listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config=\\
                org.apache.kafka.common.security.scram.ScramLoginModule required;
        """
        broker.start(kafka.java(*kafka.CLASS_ARCHIVE_OPTIONS), properties)
        flags = ["--kafka-tls=true", f"--kafka-ca-file={folder}/ca.crt", "--kafka-sasl-mechanism=SCRAM-SHA-512"]
        flags += [f"--kafka-sasl-username={_USER}", f"--kafka-sasl-password-file={folder}/password"]
        forward = functools.partial(_forward, (broker.host, broker.ports["SASL_SSL"]), round_trip_seconds)
        await asyncio.to_thread(KafkaCluster(broker.address()).create_topic, _TOPIC, config=build_config(1))
        async with await asyncio.start_server(forward, sock=listener):
            yield f"kafka://{address}/{_TOPIC}", flags
            await asyncio.sleep(2 * round_trip_seconds)  # the ends of the connections travel too


async def _forward(
    target: tuple[str, int], round_trip_seconds: float, source: asyncio.StreamReader, to_client: asyncio.StreamWriter
) -> None:
    to_client.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    await asyncio.sleep(round_trip_seconds)  # TCP's handshake
    answers, to_broker = await asyncio.open_connection(*target)
    seconds = round_trip_seconds / 2
    await asyncio.gather(_delay(source, to_broker, seconds), _delay(answers, to_client, seconds))


async def _delay(source: asyncio.StreamReader, target: asyncio.StreamWriter, seconds: float) -> None:
    def deliver(data: bytes) -> None:
        if not target.is_closing():
            target.write(data)

    with closing(target):
        with suppress(OSError):
            while data := await source.read(1 << 16):
                asyncio.get_running_loop().call_later(seconds, deliver, data)
        await asyncio.sleep(seconds)
