"""Keeps a connection to one broker.

- An attempt to connect runs in a task of its own. So it may take longer than any caller waits.
- A silent attempt may be slow or lost. It continues, and another one starts beside it. The first to succeed wins.
- Before a SASL session ends, the next connection is opened beside the working one.
- An unused connection is closed before a NAT or a load balancer silently forgets it.
- After failures, attempts follow the pause of the address (`backoff`).
"""

import asyncio
import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, TypeAlias

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.backoff import REFUSAL_SECONDS, Backoff
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.network.latency import Latency
from sharedlogkv.network.steps import Attempt, Step, StepFailed

Connect: TypeAlias = Callable[[Address, Attempt], Awaitable[BrokerConnection]]
"""Opens a connection, or raises `ConnectionError`. See `handshake.connect`."""

NEXT_ATTEMPT_SECONDS: Final = 1.5
"""Time in one step after which another attempt starts."""

ATTEMPTS_LIMIT: Final = 4
"""Number of attempts at once. A further one replaces the second oldest, so that the oldest gets its whole time."""

_UNREPEATED_STEPS: Final = (Step.CREDENTIALS, Step.DNS)
"""The token source and the resolver repeat their own requests."""

RENEWAL_RATIOS: Final = (0.55, 0.75)
"""Bounds of the share of a SASL session after which the next one begins. The share is random, so that connections do
not all log in at once. An access token is renewed earlier, after half of its lifetime."""

RENEWAL_PAUSE_SECONDS: Final = 1.0
"""The shortest time between two logins. A token that can't be renewed gives ever shorter sessions."""

IDLE_SECONDS: Final = 180.0
"""Azure's load balancers forget an idle connection after 240 s, and those of AWS after 350 s."""


class Link:
    """The way to one broker. It opens a connection on demand. Create it with `Brokers`.

    Attributes:
        address: address of the broker.
        latency: the time that answers take, over all connections.
        failure: the error of the last attempt to connect; None after a success.
        opened_by: the attempt that has opened the last connection.
    """

    def __init__(self, address: Address, connect: Connect, backoff: Backoff) -> None:
        self._loop = asyncio.get_running_loop()
        self.address = address
        self.latency = Latency()
        self.failure: BaseException | None = None
        self.opened_by: Attempt | None = None
        self._connect = connect
        self._backoff = backoff
        self._connection: BrokerConnection | None = None
        self._unreleased: set[BrokerConnection] = set()  # with those that wait for their last answers
        self._attempts: dict[asyncio.Task[None], Attempt] = {}  # the oldest first
        self._attempt_number = 0
        self._keeper: asyncio.Task[None] | None = None  # renews or closes `_connection`
        self._used_at = self._loop.time()
        self._is_closed = False

    @property
    def alive(self) -> bool:
        """True if `connection` would return at once."""
        return self._connection is not None and self._connection.alive

    @property
    def is_active(self) -> bool:
        """True if a connection is open, or is being opened."""
        return self.alive or bool(self._attempts)

    def is_responsive(self, seconds: float) -> bool:
        """Return whether the connection is open and trusted, and has owed no answer for this time."""
        if (connection := self._connection) is None or connection.is_distrusted:
            return False
        return connection.alive and connection.channel.waited_seconds + 0.001 < seconds  # uvloop counts milliseconds

    @property
    def problem(self) -> str:
        """The message for a caller whose time is up."""
        if not self.alive and self.failure is not None:
            return str(self.failure)
        if not self.alive and self._attempts:
            return next(iter(self._attempts.values())).describe_wait()
        return f"no answer from {self.address} in time"

    async def connection(self) -> BrokerConnection:
        """Return the connection. Call this for each request, because a renewal replaces the connection.

        Raises:
            ConnectionError: an attempt to connect has failed, the address has a pause, or the link is closed.
        """
        if self.take_open() is None:
            await self._replace_connection()
        assert self._connection is not None
        return self._connection

    def take_open(self) -> BrokerConnection | None:
        """Return the result of `connection` if it needs no wait; otherwise None."""
        self._used_at, connection = self._loop.time(), self._connection
        return connection if connection is not None and connection.alive else None

    def preconnect(self) -> None:
        """Start an attempt to connect in the background, unless the address has a pause."""
        self._used_at = self._loop.time()
        with suppress(ConnectionError):
            self._start_attempt()

    def drop(self) -> None:
        """Close all connections at once. The next request opens another."""
        for connection in list(self._unreleased):
            connection.abort()

    def close(self) -> "list[asyncio.Future[None]]":
        """End all work. Return futures that end when all sockets are released."""
        self._is_closed = True
        tasks = [*self._attempts, *filter(None, [self._keeper])]
        for task in tasks:
            task.cancel()
        return [*tasks, *(connection.abort() for connection in list(self._unreleased))]

    async def _replace_connection(self) -> None:
        """Wait until an attempt has opened a new connection. Raise the error of the first attempt that fails."""
        former = self._connection
        while self._connection is former:
            if self._is_closed or not self._attempts:
                self._start_attempt()
            if (seconds := self._count_seconds_to_next_attempt()) < 0.001:  # uvloop's timers count milliseconds
                silent, seconds = next(iter(self._attempts.values())), NEXT_ATTEMPT_SECONDS
                with suppress(ConnectionError):  # During a pause, the silent attempts continue alone.
                    self._start_attempt()
                    self._backoff.note_failure(self.address, StepFailed(silent.describe_wait(), silent.step))
            done, _ = await asyncio.wait(list(self._attempts), timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                if self._connection is former and not task.cancelled():
                    task.result()

    def _count_seconds_to_next_attempt(self) -> float:
        attempts = self._attempts.values()
        if any(attempt.step in _UNREPEATED_STEPS for attempt in attempts):
            return NEXT_ATTEMPT_SECONDS
        silent_since = max(attempt.step_began for attempt in attempts)
        next_at = silent_since + NEXT_ATTEMPT_SECONDS
        if self._connection is not None and self._connection.alive:
            # The broker may be busy with many renewals. Further handshakes would delay the working connections.
            next_at = max(next_at, (silent_since + self._connection.usable_until) / 2)
        return next_at - self._loop.time()

    def _start_attempt(self) -> None:
        if self._is_closed:
            raise ConnectionError(f"the connection to {self.address} was closed")
        self._backoff.admit(self.address)
        if len(self._attempts) >= ATTEMPTS_LIMIT:
            list(self._attempts)[1].cancel()
        attempt = Attempt(str(self.address), self._attempt_number)
        self._attempt_number += 1
        task = asyncio.create_task(self._run_attempt(attempt), name=f"connect to {self.address}")
        self._attempts[task] = attempt
        task.add_done_callback(self._end_attempt)

    def _end_attempt(self, task: "asyncio.Task[None]") -> None:
        attempt = self._attempts.pop(task)
        if not task.cancelled():
            self.failure = task.exception()
            if isinstance(self.failure, ConnectionError) and attempt.step is not Step.CREDENTIALS:
                self._backoff.note_failure(self.address, self.failure)

    def _release(self, connection: BrokerConnection, opened_at: float) -> None:
        """Forget a closed connection. A broker that hangs up right after each login gets pauses too."""
        self._unreleased.discard(connection)
        if connection.channel.fault and self._loop.time() < opened_at + REFUSAL_SECONDS:
            self._backoff.note_failure(self.address, ConnectionError(connection.channel.fault))

    async def _run_attempt(self, attempt: Attempt) -> None:
        connection = await self._connect(self.address, attempt)
        former, opened_at = self._connection, self._loop.time()
        self._backoff.resume(self.address)
        self._unreleased.add(connection)
        connection.channel.closed.add_done_callback(lambda _: self._release(connection, opened_at))
        connection.channel.latency = self.latency
        self.latency.seconds = max(self.latency.seconds, attempt.seconds.get(Step.FIRST_REQUEST, 0.0))
        if former is not None and former.is_distrusted:
            connection.kept_until = opened_at + REFUSAL_SECONDS
        elif former is not None and former.alive and former.identity_check:
            try:
                with suppress(ConnectionError):  # The next request repeats a failed check, and reports it.
                    await former.identity_check(connection)
            except asyncio.CancelledError:
                connection.abort()
                raise
        for task in (*self._attempts, self._keeper):
            if task is not None and task is not asyncio.current_task():
                task.cancel()
        if self._connection is not None:
            self._connection.retire()
        self._connection, self.opened_by = connection, attempt
        self._attempt_number = attempt.number  # The next attempt begins with the same address of the name.
        renew_at = self._choose_renewal(connection, opening_seconds=sum(attempt.seconds.values()))
        self._keeper = asyncio.create_task(self._keep(connection, renew_at), name=f"keep {self.address}")

    def _choose_renewal(self, connection: BrokerConnection, *, opening_seconds: float) -> float:
        now = self._loop.time()
        session_seconds = connection.usable_until - now
        seconds = min(session_seconds * random.uniform(*RENEWAL_RATIOS), session_seconds - 2 * opening_seconds)
        return now + max(seconds, RENEWAL_PAUSE_SECONDS)

    async def _keep(self, connection: BrokerConnection, renew_at: float) -> None:
        """Replace the connection at `renew_at`, unless it is unused for too long. Its successor cancels this task."""
        while connection.alive and (now := self._loop.time()) < self._used_at + IDLE_SECONDS:
            if now < renew_at:
                await asyncio.sleep(min(renew_at, self._used_at + IDLE_SECONDS) - now + 0.001)
                continue
            with suppress(ConnectionError):
                await self._replace_connection()
            # A wrong password must not flood the broker for the rest of a long session.
            left_seconds = connection.usable_until - self._loop.time()
            renew_at = self._loop.time() + max(left_seconds / 4, RENEWAL_PAUSE_SECONDS)
        connection.retire()
