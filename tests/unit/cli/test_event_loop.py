"""A signal ends a command and lets it clean up, whichever line it interrupts."""

import asyncio
import os
import signal
import sys
import threading
from collections.abc import Iterator

import pytest

from sharedlogkv.cli.errors import Signalled
from sharedlogkv.cli.terminal.event_loop import run_until_signalled
from sharedlogkv.cli.terminal.signals import list_handled, raise_signalled

LINES = 600
"""Several turns of the event loop."""


async def exchange_until_interrupted(line: int, ended: list[str]) -> None:
    """Let two tasks wake each other. After `line` lines of Python, call the handler as a signal would."""
    lines = iter(range(line))

    def trace(frame, event, _):
        if event == "line" and next(lines, None) is None:
            sys.settrace(None)
            signal.getsignal(signal.SIGTERM)(signal.SIGTERM, frame)
        return trace

    async def pass_on(name: str, source: asyncio.Queue, target: asyncio.Queue) -> None:
        try:
            while True:
                target.put_nowait(await source.get())
        finally:
            await asyncio.sleep(0)
            ended.append(name)

    there, back = asyncio.Queue(), asyncio.Queue()
    both = asyncio.gather(pass_on("a", there, back), pass_on("b", back, there), return_exceptions=True)
    await asyncio.sleep(0)
    there.put_nowait("ball")
    asyncio.get_running_loop().call_later(30, sys.exit, f"a signal at line {line} has left a task waiting")
    sys.settrace(trace)
    await both


@pytest.fixture(autouse=True)
def handler() -> Iterator[None]:
    """Handle SIGTERM as `slkv` does. Afterwards, give the trace function back to the coverage tool."""
    tracer, before = sys.gettrace(), signal.signal(signal.SIGTERM, raise_signalled)
    yield
    handled = list_handled()
    signal.signal(signal.SIGTERM, before)
    sys.settrace(tracer)
    assert handled == [signal.SIGTERM]


def terminate_soon() -> None:
    threading.Timer(0.05, signal.pthread_kill, (threading.get_ident(), signal.SIGTERM)).start()


def test_no_line_of_the_event_loop_loses_a_task() -> None:
    for line in range(LINES):
        ended: list[str] = []
        with pytest.raises(Signalled):
            run_until_signalled(exchange_until_interrupted(line, ended))
        assert sorted(ended) == ["a", "b"], line


def test_a_blocked_call_is_interrupted() -> None:
    async def read_prompt() -> None:
        reading, writing = os.pipe()
        with os.fdopen(reading) as prompt, os.fdopen(writing, "w"):
            terminate_soon()
            prompt.readline()

    with pytest.raises(Signalled):
        run_until_signalled(read_prompt())


def test_a_signal_wakes_the_loop_without_interrupting_its_wait() -> None:
    """Another thread gets the signal, so the wait is not interrupted. The same happens just before a wait begins."""

    async def wait() -> None:
        threading.Timer(0.05, signal.raise_signal, (signal.SIGTERM,)).start()
        await asyncio.Event().wait()

    with pytest.raises(Signalled):
        run_until_signalled(wait())


def test_a_signal_in_a_finalizer_is_not_lost() -> None:
    class Garbage:
        def __del__(self) -> None:
            signal.raise_signal(signal.SIGTERM)

    async def collect() -> None:
        Garbage()
        await asyncio.sleep(30)

    with pytest.raises(Signalled):
        run_until_signalled(collect())


def test_a_signal_during_the_start_of_a_subprocess_ends_the_command() -> None:
    async def start() -> None:
        loop = asyncio.get_running_loop()
        loop.call_later(30, sys.exit, "the start of the subprocess still waits")
        loop.call_soon(raise_signalled, signal.SIGTERM)
        await asyncio.create_subprocess_exec("sleep", "60", stdout=asyncio.subprocess.PIPE)

    with pytest.raises(Signalled):
        run_until_signalled(start())
