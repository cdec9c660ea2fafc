"""The address and the credentials of a store, and the exit status for each error of the client."""

import argparse
import functools
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from sharedlogkv import client
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.serve import require_local_store
from sharedlogkv.cli.terminal import streams
from sharedlogkv.inputs.addresses import split_list
from sharedlogkv.inputs.saved import parse_token
from sharedlogkv.inputs.typed import parse_path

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


def parse_connection(arguments: argparse.Namespace, environ: Mapping[str, str]) -> Connection:
    """Return the connection of `slkv`. A file takes precedence over SLKV_TOKEN and SLKV_CA."""
    if arguments.url is not None and not split_list(arguments.url):  # as in `--url "$UNSET"`
        raise CommandFailed("the store's URL is empty; check --url and SLKV_URL", ExitStatus.USAGE)
    urls = getattr(arguments, "store_urls", None) or split_list(arguments.url or require_local_store())
    token = build_token_reader(arguments.token_file) or _parse_token(
        os.fsencode(environ.get("SLKV_TOKEN", "")), "SLKV_TOKEN"
    )
    files = arguments.ca_file, arguments.cert_file, arguments.key_file
    return Connection(urls, token, *files, arguments.timeout_seconds, ca=environ.get("SLKV_CA"))


def build_token_reader(path: str | None) -> Callable[[], str] | None:
    """Return a function that reads a token file, or None without a path.

    A regular file is read for each request, because Kubernetes renews tokens. A pipe can be read only once.
    """
    if path is None:
        return None
    note_once = functools.cache(streams.note)

    def read() -> str:
        token = _parse_token(streams.read_input(path, what="the token"), path)
        if not token:
            note_once(f"the token file {path} is empty, so no token is sent")
        return token

    return read if parse_path(path).is_file() else functools.cache(read)


def _parse_token(content: bytes, source: str) -> str:
    try:
        return parse_token(content)
    except ValueError as error:
        raise CommandFailed(f"{source} {error}", ExitStatus.USAGE) from error


def translate_error(error: client.StoreError) -> CommandFailed:
    """Return the message and the exit status for an error of the client."""
    status = next((status for kind, status in _STATUSES.items() if isinstance(error, kind)), ExitStatus.FAILED)
    advice = ""
    if isinstance(error, client.Unauthenticated):
        advice = "; `--help` shows how to pass credentials"
    elif isinstance(error, client.HistoryGone) and error.oldest_revision is not None:
        advice = f"; use revision {error.oldest_revision} or a later one"
    return CommandFailed(f"{error}{advice}", status)
