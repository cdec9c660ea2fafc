"""The progress bar of `slkv del --in-parts`, on standard error."""

import contextlib
import os
import sys
from collections.abc import Callable, Iterator
from typing import Final

from sharedlogkv.cli.text import format_count
from sharedlogkv.client.retries import logger

BAR_COLUMNS: Final = 30
_ERASE_LINE: Final = "\r\x1b[K"


def format_progress(done: int, total: int, *, columns: int) -> str:
    """Return one line of fewer than `columns` characters. While nothing is done, the total still grows."""
    if not done:
        return f"counting: {format_count(total, 'key')}"[: columns - 1]
    numbers = f"{100 * done // total:3}%  {done:,} of {format_count(total, 'key')}"
    width = min(BAR_COLUMNS, columns - len(numbers) - 4)
    return f"[{'#' * (width * done // total):{width}}] {numbers}" if width > 0 else numbers[: columns - 1]


@contextlib.contextmanager
def show_progress() -> Iterator[Callable[[int, int], None] | None]:
    """Yield a function that draws the bar, or None without a terminal. The bar is erased at the end."""
    if not sys.stderr.isatty() or os.environ.get("TERM") == "dumb":
        yield None
        return

    def draw(done: int, total: int) -> None:
        columns = os.get_terminal_size(sys.stderr.fileno()).columns or 80
        print(_ERASE_LINE + format_progress(done, total, columns=columns), end="", file=sys.stderr, flush=True)

    def erase(_: object = None) -> bool:
        print(_ERASE_LINE, end="", file=sys.stderr, flush=True)
        return True

    logger.addFilter(erase)  # The note about a retry replaces the bar.
    try:
        yield draw
    finally:
        logger.removeFilter(erase)
        erase()
