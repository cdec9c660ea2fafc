"""Runs a simulation, and gives it all that could differ between two runs: the clocks, and the random numbers."""

import asyncio
import logging
import os
import random
import secrets
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any, Final, TypeVar
from unittest import mock

from sharedlogkv_replica.aio import clock
from tests.simulation.world.network import HostProcess, Network
from tests.simulation.world.scheduler import Scheduler

T = TypeVar("T")

CLIENT_HOST: Final = "clients"

_READING_SECONDS: Final = 1e-7  # so that two readings of a clock differ
_WORK_SECONDS: Final = 200e-6  # at most, between two readings by long work
_STANDARD_FIELDS: Final = frozenset(vars(logging.makeLogRecord({}))) | {"message"}


@dataclass(frozen=True, slots=True)
class Message:
    """A message in the log of a process, or an action of the simulation, at a true time."""

    at: float
    host: str
    level: int
    text: str
    fields: dict[str, Any]

    def __str__(self) -> str:
        return f"{self.at:9.4f} {self.host:9} {self.text} {self.fields or ''}".rstrip()


class World(logging.Handler):
    """The time, the network and the log messages of one simulation.

    Attributes:
        seed: determines everything.
        scheduler: has the true time.
        network: connects the processes.
        messages: all log messages and notes so far.
    """

    def __init__(self, seed: int, *, delay_seconds: float = 0.001) -> None:
        super().__init__(logging.INFO)
        self.seed = seed
        self.scheduler = Scheduler(self.chance("timing"))
        self.network = Network(self.scheduler, delay_seconds=delay_seconds)
        self.messages: list[Message] = []

    def chance(self, purpose: str) -> random.Random:
        """Return random numbers that depend only on the seed and the purpose."""
        return random.Random(f"{self.seed}/{purpose}")

    def note(self, text: str) -> None:
        """Add an action of the simulation to the messages."""
        self.messages.append(Message(self.scheduler.now, "==", logging.INFO, text, {}))

    @property
    def failures(self) -> list[str]:
        """The exceptions that nobody has handled, and the errors that replicas have logged. Each one is a bug."""
        return self.scheduler.errors + [str(message) for message in self.messages if message.level >= logging.ERROR]

    def run(self, main: Callable[[], Awaitable[T]], *, gives_up: Callable[[], object] = lambda: False) -> T:
        """Run `main` on the clients' host, whose clocks are true. Then end all processes, and return the result.

        Raises `asyncio.InvalidStateError` if `gives_up` returns a true value first.
        """
        with self._in_control():
            task = HostProcess(self.network, CLIENT_HOST).create_task(main())
            try:
                self.scheduler.run_until(lambda: task.done() or gives_up())
                return task.result()
            finally:
                message_count = len(self.messages)
                self.scheduler.end_all()
                del self.messages[message_count:]

    def emit(self, record: logging.LogRecord) -> None:
        """Keep a log message of the running process."""
        fields = {name: value for name, value in vars(record).items() if name not in _STANDARD_FIELDS}
        host = asyncio.get_running_loop().name
        self.messages.append(Message(self.scheduler.now, host, record.levelno, self.format(record), fields))

    @contextmanager
    def _in_control(self) -> Iterator[None]:
        source = clock.Source(
            monotonic=self._monotonic,
            unix_seconds=lambda: asyncio.get_running_loop().unix_seconds(),
            slice_time=self._slice_time,
        )
        entropy, logger = self.chance("entropy"), logging.getLogger("sharedlogkv_replica")
        with ExitStack() as stack:
            stack.enter_context(clock.use(source))
            stack.enter_context(mock.patch.object(random, "random", entropy.random))
            stack.enter_context(mock.patch.object(os, "urandom", self.chance("ciphers").randbytes))
            stack.enter_context(
                mock.patch.multiple(
                    secrets, token_bytes=entropy.randbytes, randbits=entropy.getrandbits, randbelow=entropy.randrange
                )
            )
            stack.enter_context(mock.patch.multiple(logger, handlers=[self], propagate=False))
            stack.callback(logger.setLevel, logger.level)
            logger.setLevel(logging.INFO)
            yield

    def _monotonic(self) -> float:
        self.scheduler.now += _READING_SECONDS
        return asyncio.get_running_loop().time()

    def _slice_time(self) -> float:
        self.scheduler.now += self.scheduler.chance.random() * _WORK_SECONDS
        return self.scheduler.now
