"""The standard streams. Results go to standard output, unbuffered; notes and errors go to standard error."""

import contextlib
import json
import logging
import os
import select
import stat
import sys
from collections.abc import Iterable, Iterator
from typing import Final

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.terminal.text import escape_text
from sharedlogkv.inputs.typed import parse_path

INPUT_LIMIT_BYTES: Final = 65 << 20
"""More than the largest value or transaction that a replica can be set to accept."""

_STDIN_FD: Final = 0
_STDOUT_FD: Final = 1


def read_input(path: str | None, *, what: str) -> bytes:
    """Return the content of a file, or of standard input if `path` is None or `-`."""
    is_file = path is not None and path != "-"
    source = path if is_file else "standard input"
    if not is_file and os.isatty(_STDIN_FD):
        note(f"type {what}, and end it with Ctrl-D")
    try:
        with open(parse_path(str(path)) if is_file else _STDIN_FD, "rb", closefd=is_file) as stream:
            content = stream.read(INPUT_LIMIT_BYTES + 1)
    except OSError as error:
        raise CommandFailed(f"can't read {what} from {source}: {error.strerror}", ExitStatus.USAGE) from error
    if len(content) > INPUT_LIMIT_BYTES:
        message = f"{what} from {source} is larger than {INPUT_LIMIT_BYTES >> 20} MiB, which no store accepts"
        raise CommandFailed(message, ExitStatus.USAGE)
    return content


def has_redirected_input() -> bool:
    """Return True if standard input is a pipe or a file, and not a terminal or /dev/null."""
    try:
        return not stat.S_ISCHR(os.fstat(_STDIN_FD).st_mode)
    except OSError:  # it is closed
        return False


def is_terminal() -> bool:
    """Return True if the output goes to a terminal."""
    return os.isatty(_STDOUT_FD)


def write(data: bytes) -> None:
    """Write to the output without a buffer.

    Raises:
        BrokenPipeError: the reader has ended.
        CommandFailed: the write has failed for another reason.
    """
    rest = memoryview(data)
    try:
        while rest:
            rest = rest[os.write(_STDOUT_FD, rest) :]
    except BrokenPipeError:
        raise
    except OSError as error:
        raise CommandFailed(f"can't write the output: {error.strerror}") from error


def require_reader() -> None:
    """Raise `BrokenPipeError` if the reader of the output has ended. Otherwise only the next write would show this."""
    poll = select.poll()
    poll.register(_STDOUT_FD, select.POLLOUT)
    if any(events & (select.POLLERR | select.POLLHUP) for _, events in poll.poll(0)):
        raise BrokenPipeError


def write_lines(lines: Iterable[str]) -> None:
    """Write lines that are already escaped."""
    write("".join(f"{line}\n" for line in lines).encode())


def write_json(document: object) -> None:
    """Write a document as one line of ASCII."""
    write_lines([json.dumps(document, separators=(",", ":"))])


def note(message: str) -> None:
    """Write one line to standard error. A failure is ignored, so that a full log can't end a command's work."""
    with contextlib.suppress(OSError):
        print(f"slkv: {escape_text(message)}", file=sys.stderr)


def warn_unused(argument: str, cause: str) -> None:
    """Name an argument that has no effect. It is no error, because scripts for earlier releases may pass it."""
    note(f"warning: {argument} is not used, because {cause}")


@contextlib.contextmanager
def hide_log(*, below: int) -> Iterator[None]:
    """Leave out the client's log messages below a level during the block."""
    logger = logging.getLogger("sharedlogkv")
    before = logger.level
    logger.setLevel(max(before, below))
    try:
        yield
    finally:
        logger.setLevel(before)


class NoteHandler(logging.Handler):
    """Shows the client's log messages, such as the cause of a retry. An immediate repetition is left out."""

    _last = ""

    def emit(self, record: logging.LogRecord) -> None:
        """See `logging.Handler`."""
        if (message := record.getMessage()) != self._last:
            note(message)
        self._last = message
