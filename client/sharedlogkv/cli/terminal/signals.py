"""Turns the signals that end `slkv` into the exception `Signalled`, so that each command cleans up."""

import signal
import sys
from types import FrameType
from typing import Final, NoReturn

from sharedlogkv.cli.errors import Signalled

IS_POSIX: Final = hasattr(signal, "SIGHUP")
"""False on Windows."""
SIGPIPE: Final = getattr(signal, "SIGPIPE", 13)

_NUMBERS: Final = (signal.SIGINT, signal.SIGTERM, *([signal.SIGHUP] if IS_POSIX else []))


def install_handlers() -> None:
    """Handle the signals that ask a program to end. A signal that is ignored, as under nohup, stays ignored."""
    for number in _NUMBERS:
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, raise_signalled)


def list_handled() -> list[int]:
    """Return the signals whose handler is `raise_signalled`."""
    return [number for number in _NUMBERS if signal.getsignal(number) is raise_signalled]


def raise_signalled(number: int, _frame: FrameType | None = None) -> NoReturn:
    """Raise `Signalled`."""
    raise Signalled(number)


def end_by_signal(number: int) -> NoReturn:
    """End as if the signal had no handler. Only then does Ctrl-C also stop the shell's loop around the command."""
    if IS_POSIX:  # Windows would end with status 3, which means that a key is missing.
        signal.signal(number, signal.SIG_DFL)
        signal.raise_signal(number)
    sys.exit(128 + number)  # Reached as PID 1 of a container, which ignores signals without a handler.
