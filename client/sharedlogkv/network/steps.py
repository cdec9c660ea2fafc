"""Limits each step of opening a connection, and names the step that has failed."""

import asyncio
import enum
import os
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

STEP_SECONDS: Final = 30.0
"""The limit of each step, as Kafka's `socket.connection.setup.timeout.max.ms`. It only ends hopeless attempts. A
caller that must notice a dead server sooner starts another attempt beside the slow one."""


class Step(enum.Enum):
    """A step of opening a connection. The value is its name in messages."""

    CREDENTIALS = "the request for credentials"
    DNS = "the DNS look-up"
    TCP = "the TCP handshake"
    TLS = "the TLS handshake"
    FIRST_REQUEST = "the first request"
    LOGIN = "the login"


class StepFailed(ConnectionError):
    """A connection could not be opened. `step` has failed, and `__cause__` is its own error."""

    def __init__(self, message: str, step: Step) -> None:
        super().__init__(message)
        self.step = step


class Attempt:
    """One attempt to open a connection. Create it on the event loop.

    Attributes:
        server: host and port, for messages.
        number: selects the address of the name that is tried first. Raise it after a failure.
        step: the current step.
        step_began: the beginning of this step, by the event loop's clock.
        seconds: the duration of each step that has succeeded.
    """

    def __init__(self, server: str, number: int = 0) -> None:
        self._loop = asyncio.get_running_loop()
        self.server = server
        self.number = number
        self.step = Step.TCP
        self.step_began = self._loop.time()
        self.seconds: dict[Step, float] = {}

    @asynccontextmanager
    async def take(self, step: Step) -> AsyncIterator[None]:
        """Run the block as this step. Raise `StepFailed` for an `OSError`, and after `STEP_SECONDS`."""
        self.step, self.step_began = step, self._loop.time()
        try:
            async with asyncio.timeout(STEP_SECONDS):
                yield
        except TimeoutError as error:
            raise StepFailed(self.describe_wait(), step) from error
        except OSError as error:
            message = f"can't connect to {self.server}: {step.value} has failed: {_describe(error)}"
            raise StepFailed(message, step) from error
        self.seconds[step] = self._loop.time() - self.step_began

    def describe_wait(self) -> str:
        """Return the message for a caller whose time is up during the current step."""
        return f"can't connect to {self.server}: {self.step.value} gets no answer"


def _describe(error: OSError) -> str:
    if error.errno and not isinstance(error, ssl.SSLError | socket.gaierror):
        return os.strerror(error.errno)  # asyncio's own text is "Connect call failed"
    return error.strerror or str(error) or "the server has closed the connection"
