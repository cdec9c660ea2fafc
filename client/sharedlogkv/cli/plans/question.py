"""Asks the user whether to carry out a plan."""

import contextlib
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import IO

from sharedlogkv.cli.errors import CommandFailed, ExitStatus


def require_consent(*, is_input_used: bool = False) -> None:
    """Return if the user agrees, and raise `CommandFailed` otherwise.

    Args:
        is_input_used: standard input has brought data, so the answer must come from the terminal itself.
    """
    with _open_keyboard(is_input_used=is_input_used) as keyboard:
        if keyboard is None:
            raise CommandFailed("nothing was written; add --yes to carry out this plan", ExitStatus.USAGE)
        print("Carry out this plan? [y/N] ", end="", file=sys.stderr, flush=True)
        if keyboard.readline().strip().lower() not in (b"y", b"yes"):
            raise CommandFailed("nothing was written")


@contextlib.contextmanager
def _open_keyboard(*, is_input_used: bool) -> Iterator[IO[bytes] | None]:
    with contextlib.ExitStack() as stack:
        keyboard: IO[bytes] | None = None
        if sys.stdin is not None and sys.stdin.isatty():
            keyboard = sys.stdin.buffer
        elif is_input_used and sys.stderr.isatty():  # otherwise nobody would see the question
            with contextlib.suppress(OSError):
                keyboard = stack.enter_context(Path("/dev/tty").open("rb"))
        yield keyboard
