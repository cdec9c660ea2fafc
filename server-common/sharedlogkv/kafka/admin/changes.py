"""Sends the changes of topics with librdkafka's admin client, which finds the controller and knows all versions.

librdkafka tries one address of a name at a time, and gives all steps after DNS one timeout. So its timeouts follow the
steps of a connection that we have opened ourselves. A client has threads, so it lives only for one series of changes.
"""

import asyncio
import re
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, Final, NamedTuple, TypeAlias

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient

from sharedlogkv.kafka.admin.errors import AdminError, ConnectionRejected, NoAnswer, NoCredentials, RequestFailed
from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.credentials import Credentials
from sharedlogkv.kafka.librdkafka import LOGIN_FAILURE, build_properties
from sharedlogkv.network.steps import Step

Change: TypeAlias = Callable[[AdminClient, float], Mapping[Any, "Future[Any]"]]
"""Starts one request with the given timeout in seconds."""

IDLE_SECONDS: Final = 3.0
"""A client waits this long for the next change."""

GRACE_SECONDS: Final = 1.0
"""Added to librdkafka's own timeout, so that its more precise error comes first."""

TOKEN_SECONDS: Final = 86400
"""The lifetime of an access token that librdkafka is told. It need not renew tokens: each token gets a new client."""

_SHORTEST_SETUP_SECONDS: Final = 1.0  # librdkafka accepts no less
_CONNECTIONS: Final = 2  # to the given broker, and then to the controller
_UNANSWERED: Final = frozenset({KafkaError._TIMED_OUT, KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN})


class ChangeTimeouts(NamedTuple):
    """Timeouts for one IP address of a name (`setup`), for opening one connection, and for the whole change."""

    setup_seconds: float
    connection_seconds: float
    total_seconds: float


def choose_timeouts(step_seconds: Mapping[Step, float], request_seconds: float) -> ChangeTimeouts:
    """Return timeouts that let each connection get past a dead address, if its steps take the measured times."""
    look_up = step_seconds.get(Step.DNS, 0.0)
    handshakes = sum(seconds for step, seconds in step_seconds.items() if step not in (Step.CREDENTIALS, Step.DNS))
    setup = max(_SHORTEST_SETUP_SECONDS, request_seconds / 3, 2 * handshakes)
    connection = 2 * look_up + setup + handshakes
    return ChangeTimeouts(setup, connection, request_seconds + _CONNECTIONS * connection)


class _Client(NamedTuple):
    handle: AdminClient
    credentials: Credentials
    errors: list[KafkaError]  # of its connections; `handle.poll` adds them


class ChangeSender:
    """Sends each change once. Changes that run at the same time get separate clients."""

    def __init__(self, client_id: str) -> None:
        self._client_id = client_id
        self._idle: tuple[_Client, asyncio.TimerHandle] | None = None
        self._destructions: set[asyncio.Future[Any]] = set()
        self._is_closed = False

    async def send(self, change: Change, broker: Address, credentials: Credentials, timeouts: ChangeTimeouts) -> None:
        """Send a change to the cluster of `broker`, and wait for the answer. Raises `AdminError`."""
        if self._idle is not None and self._idle[0].credentials != credentials:
            self._destroy_idle()
        if (client := self._take_idle()) is None:
            client = await asyncio.to_thread(self._create, broker, credentials, timeouts)
        was_answered = False
        try:
            [answer] = change(client.handle, timeouts.total_seconds).values()
            await _wait_for(answer, timeouts.total_seconds + GRACE_SECONDS)
            was_answered = True
        except KafkaException as exception:
            was_answered = exception.args[0].code() > 0
            raise _translate(exception.args[0], client) from exception
        finally:
            if was_answered and self._idle is None and not self._is_closed:
                self._idle = (client, asyncio.get_running_loop().call_later(IDLE_SECONDS, self._destroy_idle))
            else:
                self._destroy(client)

    async def close(self) -> None:
        """Destroy the idle client. A change that was sent keeps its client until it ends."""
        self._is_closed = True
        self._destroy_idle()
        if self._destructions:
            await asyncio.wait(self._destructions)

    def _create(self, broker: Address, credentials: Credentials, timeouts: ChangeTimeouts) -> _Client:
        """Return a new client. With OAUTHBEARER, this blocks for a second."""
        errors: list[KafkaError] = []
        properties: dict[str, Any] = {
            "bootstrap.servers": str(broker),
            "client.id": self._client_id,
            "allow.auto.create.topics": False,  # An admin client is a producer, which has this on by default.
            "socket.connection.setup.timeout.ms": int(timeouts.setup_seconds * 1000),
            # Keep the addresses of a name, and try them in turn. Each new look-up would shuffle them.
            "broker.address.ttl": int(timeouts.total_seconds * 1000),
            "metadata.recovery.strategy": "none",
            "reconnect.backoff.max.ms": 1000,
            "log_level": 0,
            "error_cb": errors.append,
        }
        try:
            properties |= build_properties(credentials.login, lambda: (credentials.token, time.time() + TOKEN_SECONDS))
            return _Client(AdminClient(properties), credentials, errors)
        except OSError as error:
            raise NoCredentials(str(error)) from error
        except KafkaException as error:  # only a certificate or a key can be invalid
            raise NoCredentials(error.args[0].str()) from error

    def _take_idle(self) -> _Client | None:
        if self._idle is None:
            return None
        (client, timer), self._idle = self._idle, None
        timer.cancel()
        return client

    def _destroy_idle(self) -> None:
        if (client := self._take_idle()) is not None:
            self._destroy(client)

    def _destroy(self, client: _Client) -> None:
        """Destroy the client in another thread, because librdkafka waits for its own threads to end.

        The garbage collector must not do this: if it runs in a thread of the client, librdkafka aborts the process.
        """
        destruction = asyncio.get_running_loop().run_in_executor(None, client.handle.__exit__, None, None, None)
        self._destructions.add(destruction)
        destruction.add_done_callback(self._destructions.discard)


def _translate(error: KafkaError, client: _Client) -> AdminError:
    if error.code() not in _UNANSWERED:
        return RequestFailed(error.code(), error.str())
    client.handle.poll(0)
    causes = [each.str() for each in client.errors if each.code() != KafkaError._ALL_BROKERS_DOWN]
    text = causes[-1] if causes else error.str()
    text = re.sub(r" \(after \d+ms in state [^)]*(\(s\) suppressed)?\)", "", text)  # a condition's text must be stable
    if "certificate verify failed" in text:  # although our own connection has accepted it
        text += "; changes of topics need the brokers' CA, not only their own certificates"
    return ConnectionRejected(text) if LOGIN_FAILURE.search(text) else NoAnswer(text)


async def _wait_for(answer: "Future[Any]", seconds: float) -> None:
    """Wait for librdkafka's answer, and raise its `KafkaException`.

    This never cancels the future. librdkafka's thread would then fail to store the answer, and print an error.
    """
    loop, answered = asyncio.get_running_loop(), asyncio.Event()

    def wake(_: object) -> None:
        with suppress(RuntimeError):  # the loop is closed, so no caller waits
            loop.call_soon_threadsafe(answered.set)

    answer.add_done_callback(wake)
    try:
        async with asyncio.timeout(seconds):
            await answered.wait()
    except TimeoutError:
        raise KafkaException(KafkaError(KafkaError._TIMED_OUT)) from None
    answer.result()
