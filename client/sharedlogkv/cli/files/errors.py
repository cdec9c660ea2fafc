"""Turns the errors of the file system into messages."""

import contextlib
from collections.abc import Iterator

from sharedlogkv.cli.errors import CommandFailed, ExitStatus


@contextlib.contextmanager
def explain_errors(verb: str, place: str) -> Iterator[None]:
    """Raise `CommandFailed` for an `OSError` of the block. A closed pipe ends the command without a message."""
    try:
        yield
    except BrokenPipeError:
        raise
    except OSError as error:
        status = ExitStatus.ACCESS_DENIED if isinstance(error, PermissionError) else ExitStatus.FAILED
        raise CommandFailed(f"can't {verb} {place}: {error.strerror or error}", status) from error
