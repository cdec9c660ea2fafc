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


class CommandFailed(Exception):
    """The command ends with this message and this exit status."""

    def __init__(self, message: str, status: ExitStatus = ExitStatus.FAILED) -> None:
        super().__init__(message)
        self.status = status
