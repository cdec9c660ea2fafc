"""Reaches a server from blocking code. Each attempt has a thread, so the caller may have an event loop or none."""

import asyncio
import socket
import ssl
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import Future, as_completed, wait
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final, Generic, TypeVar

from sharedlogkv.network.sockets import name_for_tls, open_socket
from sharedlogkv.network.steps import STEP_SECONDS, Attempt, Step, StepFailed

_T = TypeVar("_T")

SECOND_ATTEMPT_RATIO: Final = 1 / 6
"""The share of a step's time after which a second attempt starts beside the first."""

report_wait: Final[ContextVar[Callable[[str], None]]] = ContextVar("report_wait", default=lambda _message: None)
"""Gets a message about the step for which this thread waits, also inside an SDK. It is empty between the steps."""


@dataclass(slots=True)
class _Server:
    host: str
    port: int
    first_address: int = 0

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


_find_server: Final = lru_cache(maxsize=256)(_Server)
"""Returns the same object for a host and port, so `first_address` outlasts a call."""


def reach_server(
    host: str,
    port: int,
    use: Callable[[socket.socket], _T],
    *,
    context: ssl.SSLContext | None = None,
    step_seconds: float = STEP_SECONDS,
) -> _T:
    """Open a connection, and return the result of `use` with it.

    Beside a slow attempt, a second attempt starts with the next address. The first success counts, or else the first
    attempt's error. The next call begins with the address that has worked, or behind the address that has failed.

    Args:
        host: the server's name or address.
        port: its port.
        use: gets a blocking socket, and closes or returns it. It may run twice at the same time.
        context: None means no TLS.
        step_seconds: a lower limit than `STEP_SECONDS` for the TCP handshake, and for the TLS handshake.

    Raises:
        StepFailed: there is no connection.
    """
    server, step_seconds = _find_server(host, port), min(step_seconds, STEP_SECONDS)
    race, number = _Race(server, use, context, step_seconds), server.first_address
    first = race.start(number, report_wait.get())
    numbers = {first: number}
    if not wait([first], step_seconds * SECOND_ATTEMPT_RATIO).done:
        numbers[race.start(number + 1, lambda _message: None)] = number + 1
    decisive = race.decide(list(numbers))
    number = numbers.pop(decisive)
    server.first_address = number if decisive.exception() is None else number + 1
    for loser in numbers:
        loser.add_done_callback(_close_result)
    return decisive.result()


def find_failed_step(error: BaseException | None) -> StepFailed | None:
    """Return the failed step that has caused a library's error, if there is one."""
    seen = set()
    while error is not None and id(error) not in seen:
        if isinstance(error, StepFailed):
            return error
        seen.add(id(error))
        error = error.__cause__ or error.__context__
    return None


@dataclass(slots=True)
class _Race(Generic[_T]):
    """The attempts of one call."""

    server: _Server
    use: Callable[[socket.socket], _T]
    context: ssl.SSLContext | None
    step_seconds: float
    is_over: bool = False
    connected: list[Future[_T]] = field(default_factory=list)

    def decide(self, attempts: list[Future[_T]]) -> Future[_T]:
        """Wait for a successful attempt and return it, or else return the first attempt.

        After the first attempt has failed, only a connected attempt is awaited. Its request may be the reason of the
        failure: a token endpoint accepts an assertion only once.
        """
        for attempt in as_completed(attempts):
            if attempt is attempts[0] or attempt.exception() is None:
                break
        self.is_over = True
        return next((each for each in as_completed(self.connected[:]) if each.exception() is None), attempts[0])

    def start(self, number: int, report: Callable[[str], None]) -> Future[_T]:
        outcome: Future[_T] = Future()

        def run() -> None:
            try:
                with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
                    sock = runner.run(self._connect(number, report))
                with _closing_after_error(sock):
                    if self.is_over:
                        raise ConnectionAbortedError
                    self.connected.append(outcome)
                    outcome.set_result(self.use(sock))
            except Exception as error:  # noqa: BLE001 # The caller's thread raises it.
                outcome.set_exception(error)

        threading.Thread(target=run, name=f"reach {self.server}", daemon=True).start()
        return outcome

    async def _connect(self, number: int, report: Callable[[str], None]) -> socket.socket:
        attempt = _ReportedAttempt(str(self.server), number, self.step_seconds, report)
        sock = await open_socket(self.server.host, self.server.port, attempt)
        with _closing_after_error(sock):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            sock.settimeout(self.step_seconds)
            if self.context is None:
                return sock
            async with attempt.take(Step.TLS):  # The socket's timeout limits the whole handshake.
                return self.context.wrap_socket(sock, server_hostname=name_for_tls(self.server.host))


class _ReportedAttempt(Attempt):
    """An attempt that reports its steps, and has the caller's limit for the TCP handshake."""

    def __init__(self, server: str, number: int, tcp_seconds: float, report: Callable[[str], None]) -> None:
        super().__init__(server, number)
        self._tcp_seconds = tcp_seconds
        self._report = report

    @asynccontextmanager
    async def take(self, step: Step) -> AsyncIterator[None]:
        async with super().take(step), asyncio.timeout(self._tcp_seconds if step is Step.TCP else None):
            self._report(self.describe_wait())
            try:
                yield
            finally:
                self._report("")


@contextmanager
def _closing_after_error(sock: socket.socket) -> Iterator[None]:
    try:
        yield
    except BaseException:
        sock.close()
        raise


def _close_result(loser: Future[_T]) -> None:
    if loser.exception() is None and isinstance(result := loser.result(), socket.socket):
        result.close()
