"""The errors of the command, and its exit statuses."""

import enum


class ExitStatus(enum.IntEnum):
    """Exit statuses. Scripts rely on them, and docs/cli.md lists them."""

    OK = 0
    FAILED = 1
    USAGE = 2
    NOT_FOUND = 3
    CONDITION_FAILED = 4
    ACCESS_DENIED = 5
    UNAVAILABLE = 6
    OUTCOME_UNKNOWN = 7
    HISTORY_GONE = 8
    LOCK_TIMEOUT = 9
    LOCK_LOST = 10
    COMMAND_NOT_STARTED = 126
    COMMAND_NOT_FOUND = 127


class CommandFailed(Exception):
    """The command ends with this message and this exit status."""

    def __init__(self, message: str, status: ExitStatus = ExitStatus.FAILED) -> None:
        super().__init__(message)
        self.status = status


class CommandExited(Exception):
    """The command of `slkv lock` or `run` has ended with this status. `slkv` ends with it too, without a message."""

    def __init__(self, status: int) -> None:
        self.status = status


class Signalled(KeyboardInterrupt):
    """A signal asks the program to end.

    The base class matters: only KeyboardInterrupt and SystemExit propagate out of asyncio's event loop.
    """

    def __init__(self, number: int) -> None:
        self.number = number
