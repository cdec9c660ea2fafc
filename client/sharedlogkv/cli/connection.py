"""The address and the credentials of a store, and the exit status for each error of the client."""

import functools
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

from sharedlogkv import client
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.records import Arguments
from sharedlogkv.cli.serve import require_local_store
from sharedlogkv.cli.terminal import streams
from sharedlogkv.inputs.saved import parse_token
from sharedlogkv.inputs.store_access import follow_token_file

_UTC_TIME: Final = re.compile(r"\b2\d{3}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z")
_STATUSES: Final[Mapping[type[client.StoreError], ExitStatus]] = {
    client.LeaseNotFound: ExitStatus.NOT_FOUND,
    client.ConditionFailed: ExitStatus.CONDITION_FAILED,
    client.Unauthenticated: ExitStatus.ACCESS_DENIED,
    client.Forbidden: ExitStatus.ACCESS_DENIED,
    client.Unavailable: ExitStatus.UNAVAILABLE,
    client.OutcomeUnknown: ExitStatus.OUTCOME_UNKNOWN,
    client.HistoryGone: ExitStatus.HISTORY_GONE,
    client.LockTimeout: ExitStatus.LOCK_TIMEOUT,
    client.LockLost: ExitStatus.LOCK_LOST,
}


@dataclass(frozen=True, slots=True)
class Connection:
    """The arguments of `client.Store`."""

    urls: Sequence[str]
    bearer_token: str | Callable[[], str] | None = field(repr=False)
    ca_file: str | None
    cert_file: str | None
    key_file: str | None
    timeout_seconds: float
    server_name: str | None = None
    ca: str | None = None

    def build_store(self) -> client.Store:
        """Return a client that is not open yet.

        Raises:
            CommandFailed: a URL or a file is not usable.
        """
        try:
            return client.Store(
                self.urls,
                bearer_token=self.bearer_token,
                ca_file=self.ca_file,
                ca=self.ca,
                cert_file=self.cert_file,
                key_file=self.key_file,
                server_name=self.server_name,
                timeout_seconds=self.timeout_seconds,
            )
        except (OSError, ValueError) as error:
            raise CommandFailed(str(error), ExitStatus.USAGE) from error


def parse_connection(arguments: Arguments, environ: Mapping[str, str]) -> Connection:
    """Return the connection of `slkv`."""
    access = arguments.read_access(environ)
    try:
        urls, token = access.list_urls(), access.choose_token(_TokenFile().read)
    except ValueError as error:
        raise CommandFailed(str(error), ExitStatus.USAGE) from error
    if access.url is None:
        urls = [require_local_store()]
    return Connection(
        urls, token, access.ca_file, access.cert_file, access.key_file, arguments.timeout_seconds, ca=access.ca
    )


def build_token_reader(path: str | None) -> Callable[[], str] | None:
    """Return a function that reads a token file, or None without a path."""
    return None if path is None else follow_token_file(path, _TokenFile().read)


class _TokenFile:
    """A failure of the first read ends the command. A later one is an OSError, so the client tries again."""

    def __init__(self) -> None:
        self._was_read = False
        self._note_once = functools.cache(streams.note)

    def read(self, path: str) -> str:
        try:
            token = parse_token(streams.read_input(path, what="the token"))
        except (CommandFailed, ValueError) as error:
            message = f"{path} {error}" if isinstance(error, ValueError) else str(error)
            raise (OSError(message) if self._was_read else CommandFailed(message, ExitStatus.USAGE)) from error
        self._was_read = True
        if not token:
            self._note_once(f"the token file {path} is empty, so no token is sent")
        return token


def translate_error(error: client.StoreError) -> CommandFailed:
    """Return the message and the exit status for an error of the client."""
    status = next((status for kind, status in _STATUSES.items() if isinstance(error, kind)), ExitStatus.FAILED)
    advice = ""
    if isinstance(error, client.Unauthenticated):
        advice = "; `--help` shows how to pass credentials"
    elif isinstance(error, client.HistoryGone) and error.oldest_revision is not None:
        advice = f"; use revision {error.oldest_revision} or a later one"
    message = _UTC_TIME.sub(_localize, str(error)) if isinstance(error, client.HistoryGone) else error
    return CommandFailed(f"{message}{advice}", status)


def _localize(found: re.Match[str]) -> str:
    """Return a time of the store in local time, as the user has typed it. It stays one word, to be copied."""
    return datetime.fromisoformat(found[0]).astimezone().isoformat(timespec="milliseconds").replace("+00:00", "Z")
