"""The address and the credentials of a store, and the exit status for each error of the client."""

import argparse
import functools
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from sharedlogkv import client
from sharedlogkv.cli import streams
from sharedlogkv.cli.errors import CommandFailed, ExitStatus

_STATUSES: Final[Mapping[type[client.StoreError], ExitStatus]] = {
    client.LeaseNotFound: ExitStatus.NOT_FOUND,
    client.ConditionFailed: ExitStatus.CONDITION_FAILED,
    client.Unauthenticated: ExitStatus.ACCESS_DENIED,
    client.Forbidden: ExitStatus.ACCESS_DENIED,
    client.Unavailable: ExitStatus.UNAVAILABLE,
    client.OutcomeUnknown: ExitStatus.OUTCOME_UNKNOWN,
    client.HistoryGone: ExitStatus.HISTORY_GONE,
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
                cert_file=self.cert_file,
                key_file=self.key_file,
                server_name=self.server_name,
                timeout_seconds=self.timeout_seconds,
            )
        except OSError as error:
            files = " or ".join(filter(None, (self.ca_file, self.cert_file, self.key_file)))
            raise CommandFailed(f"can't load {files} as PEM: {error.strerror}", ExitStatus.USAGE) from error
        except ValueError as error:
            raise CommandFailed(str(error), ExitStatus.USAGE) from error


def parse_connection(arguments: argparse.Namespace, environ: Mapping[str, str]) -> Connection:
    """Return the connection of `slkv`. A token file takes precedence over SLKV_TOKEN."""
    urls = (arguments.url or "").replace(",", " ").split()
    if not urls:
        raise CommandFailed("the store's URL is missing; set SLKV_URL, or use --url", ExitStatus.USAGE)
    token = build_token_reader(arguments.token_file) or _check_token(environ.get("SLKV_TOKEN", ""), "SLKV_TOKEN")
    return Connection(
        urls, token, arguments.ca_file, arguments.cert_file, arguments.key_file, arguments.timeout_seconds
    )


def build_token_reader(path: str | None) -> Callable[[], str] | None:
    """Return a function that reads a token file, or None without a path.

    A regular file is read for each request, because Kubernetes renews tokens. A pipe can be read only once.
    """
    if path is None:
        return None

    def read() -> str:
        return _check_token(streams.read_input(path, what="the token").decode(errors="replace"), path)

    return read if Path(path).is_file() else functools.cache(read)


def _check_token(text: str, source: str) -> str:
    if not re.fullmatch(r"[!-~]*", text.strip()):
        raise CommandFailed(f"{source} must contain only the token: one word of ASCII characters", ExitStatus.USAGE)
    return text.strip()


def translate_error(error: client.StoreError) -> CommandFailed:
    """Return the message and the exit status for an error of the client."""
    status = next((status for kind, status in _STATUSES.items() if isinstance(error, kind)), ExitStatus.FAILED)
    advice = ""
    if isinstance(error, client.Unauthenticated):
        advice = "; `--help` shows how to pass credentials"
    elif isinstance(error, client.HistoryGone) and error.oldest_revision is not None:
        advice = f"; use revision {error.oldest_revision} or a later one"
    return CommandFailed(f"{error}{advice}", status)
