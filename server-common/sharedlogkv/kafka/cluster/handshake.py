"""Opens a connection to a broker: credentials, DNS, TCP, TLS, API versions and SASL."""

import asyncio
import ssl
from collections.abc import Awaitable, Callable
from typing import Final

from aiokafka.conn import ScramAuthenticator
from aiokafka.protocol.admin import SaslAuthenticateRequest, SaslHandShakeRequest
from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.channel import Channel
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.credentials import Credentials
from sharedlogkv.kafka.librdkafka import LOGIN_FAILURE
from sharedlogkv.kafka.login import DEFAULT_CLIENT_ID, OAuthBearer, Password
from sharedlogkv.kafka.trust import try_each_ca
from sharedlogkv.network.sockets import name_for_tls, open_socket
from sharedlogkv.network.steps import STEP_SECONDS, Attempt, Step, StepFailed

SESSION_RATIO: Final = 0.95
"""The share of a SASL session in which requests are sent. After its end, a request closes the connection (KIP-368)."""

SCRAM_ITERATIONS_LIMIT: Final = 1_000_000
"""As in librdkafka. Without a limit, a broker could keep a thread busy for hours."""


class LoginRefused(ConnectionError):
    """The broker refuses the mechanism or the credentials. `code` is Kafka's error code."""

    def __init__(self, message: str, code: int = KafkaError.SASL_AUTHENTICATION_FAILED) -> None:
        super().__init__(message)
        self.code = code


def is_rejection(error: BaseException | None) -> bool:
    """Return whether a login or a certificate was rejected. A broker that stops during a handshake rejects nothing.

    With TLS 1.3, the alert about our certificate arrives after the handshake. OpenSSL's text tells it in any step.
    """
    if not isinstance(error, StepFailed) or error.step is Step.CREDENTIALS:
        return False
    return isinstance(error.__cause__, LoginRefused) or bool(LOGIN_FAILURE.search(str(error)))


async def connect(
    address: Address,
    attempt: Attempt | None = None,
    *,
    read_credentials: Callable[[], Awaitable[Credentials]] | None = None,
    client_id: str = DEFAULT_CLIENT_ID,
) -> BrokerConnection:
    """Return a new connection.

    Args:
        address: address of the broker.
        attempt: gets the progress.
        read_credentials: returns the current credentials, or raises `OSError`. None makes a plain connection.
        client_id: name of this client.

    Raises:
        StepFailed: a step has failed, or its time is up.
    """
    attempt = attempt or Attempt(str(address))
    async with attempt.take(Step.CREDENTIALS):
        credentials = await read_credentials() if read_credentials else Credentials()

    async def open_with(context: ssl.SSLContext | None) -> BrokerConnection:
        connection = BrokerConnection(address, Channel(str(address), client_id))
        try:
            await _open_transport(connection, context, attempt)
        except BaseException:
            connection.abort()
            raise
        return connection

    connection = await (try_each_ca(credentials.context, open_with) if credentials.context else open_with(None))
    try:
        async with attempt.take(Step.FIRST_REQUEST):
            await connection.read_versions(wait_seconds=STEP_SECONDS)
        if sasl := credentials.login.sasl:
            async with attempt.take(Step.LOGIN):
                await _log_in(connection, sasl, credentials.token)
    except BaseException:
        connection.abort()
        raise
    return connection


async def _open_transport(connection: BrokerConnection, context: ssl.SSLContext | None, attempt: Attempt) -> None:
    host, port = connection.address
    sock = await open_socket(host, port, attempt)
    loop = asyncio.get_running_loop()
    if context is None:
        await loop.create_connection(lambda: connection.channel, sock=sock)
        return
    async with attempt.take(Step.TLS):
        name = name_for_tls(host)
        await loop.create_connection(lambda: connection.channel, sock=sock, ssl=context, server_hostname=name)


async def _log_in(connection: BrokerConnection, sasl: Password | OAuthBearer, token: str) -> None:
    offer = await connection.ask(SaslHandShakeRequest(sasl.mechanism), wait_seconds=STEP_SECONDS)
    if offer.error_code != 0:
        offered = ", ".join(map(str, offer.enabled_mechanisms or ())) or "no mechanism"
        raise LoginRefused(f"the broker does not offer SASL {sasl.mechanism}; it offers {offered}", offer.error_code)
    if isinstance(sasl, OAuthBearer):  # RFC 7628. A rejection has no error code (section 3.2.2).
        pairs = "".join(f"{name}={value}\x01" for name, value in [("auth", f"Bearer {token}"), *sasl.extensions])
        if await _authenticate(connection, f"n,,\x01{pairs}\x01".encode()):
            raise LoginRefused("the broker rejects the access token")
    elif sasl.mechanism == "PLAIN":  # RFC 4616
        await _authenticate(connection, f"\0{sasl.username}\0{sasl.password}".encode())
    else:
        await _log_in_with_scram(connection, sasl)


async def _log_in_with_scram(connection: BrokerConnection, sasl: Password) -> None:
    scram = ScramAuthenticator(
        loop=None, sasl_plain_username=sasl.username, sasl_plain_password=sasl.password, sasl_mechanism=sasl.mechanism
    )
    try:
        challenge = (await _authenticate(connection, scram.first_message().encode())).decode()
        iterations = int(dict(pair.split("=", 1) for pair in challenge.split(","))["i"])
        if iterations > SCRAM_ITERATIONS_LIMIT:
            raise LoginRefused(f"the broker demands {iterations} iterations of SCRAM")
        await asyncio.to_thread(scram.process_server_first_message, challenge)
        scram.process_server_final_message((await _authenticate(connection, scram.final_message().encode())).decode())
    except (KeyError, OverflowError, ValueError) as error:
        raise LoginRefused("the broker has not proved that it knows the password") from error


async def _authenticate(connection: BrokerConnection, message: bytes) -> bytes:
    """Send one message of the mechanism, and return the broker's. Note the end of the session."""
    sent_at = asyncio.get_running_loop().time()
    response = await connection.ask(SaslAuthenticateRequest(message), wait_seconds=STEP_SECONDS)
    if response.error_code != 0:
        raise LoginRefused(response.error_message or KafkaError(response.error_code).name(), response.error_code)
    if (lifetime_ms := getattr(response, "session_lifetime_ms", 0)) > 0:  # missing in version 0
        connection.usable_until = sent_at + lifetime_ms / 1000 * SESSION_RATIO
    return bytes(response.sasl_auth_bytes or b"")
