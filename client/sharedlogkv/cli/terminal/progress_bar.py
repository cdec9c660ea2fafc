"""The progress of long commands, on standard error."""

import contextlib
import os
import sys
import time
from collections.abc import Callable, Iterator
from typing import Final

from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_count
from sharedlogkv.client.retries import logger

BAR_COLUMNS: Final = 30
NOTE_INTERVAL_SECONDS: Final = 5.0
_KEYS_PER_DRAWING: Final = 500
_ERASE_LINE: Final = "\r\x1b[K"


def format_progress(done: int, total: int, *, columns: int, noun: str = "key") -> str:
    """Return one line of fewer than `columns` characters. While nothing is done, the total still grows."""
    if not done:
        return f"counting: {format_count(total, noun)}"[: columns - 1]
    numbers = f"{100 * done // total:3}%  {done:,} of {format_count(total, noun)}"
    width = min(BAR_COLUMNS, columns - len(numbers) - 4)
    return f"[{'#' * (width * done // total):{width}}] {numbers}" if width > 0 else numbers[: columns - 1]


@contextlib.contextmanager
def show_progress(noun: str = "key") -> Iterator[Callable[[int, int], None] | None]:
    """Yield a function that draws the bar, or None without a terminal. The bar is erased at the end."""
    if not sys.stderr.isatty() or os.environ.get("TERM") == "dumb":
        yield None
        return

    def draw(done: int, total: int) -> None:
        columns = os.get_terminal_size(sys.stderr.fileno()).columns or 80
        line = format_progress(done, total, columns=columns, noun=noun)
        print(_ERASE_LINE + line, end="", file=sys.stderr, flush=True)

    def erase(_: object = None) -> bool:
        print(_ERASE_LINE, end="", file=sys.stderr, flush=True)
        return True

    logger.addFilter(erase)  # The note about a retry replaces the bar.
    try:
        yield draw
    finally:
        logger.removeFilter(erase)
        erase()


@contextlib.contextmanager
def count_progress(total: int | None = None) -> Iterator[Callable[[], None]]:
    """Yield a function to call for each key. A terminal gets the bar, or without `total` the number so far."""
    done = 0
    with show_progress() as draw:

        def advance() -> None:
            nonlocal done
            done += 1
            if draw is not None and done % _KEYS_PER_DRAWING == 0:
                draw(*((0, done) if total is None else (done, total)))

        yield advance


@contextlib.contextmanager
def show_phase(title: str, total: int, noun: str = "key") -> Iterator[Callable[[int], None]]:
    """Announce a phase of a command, and yield a function that adds to its progress.

    A terminal gets the bar, and a log gets a line every few seconds. A phase without work is not shown.
    """
    done, noted_at = 0, time.monotonic()
    if total:
        streams.note(f"{title}: {format_count(total, noun)}")
    with show_progress(noun) as draw:

        def advance(count: int) -> None:
            nonlocal done, noted_at
            done += count
            if draw is not None and total:
                draw(done, total)
            elif time.monotonic() - noted_at >= NOTE_INTERVAL_SECONDS:
                noted_at = time.monotonic()
                streams.note(f"{title}: {done:,} of {format_count(total, noun)}")

        yield advance
