"""`slkv serve`: a complete store on this machine, at the address that `slkv` uses by default."""

import errno
import os
import socket
from typing import Final

from sharedlogkv.cli import streams
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.text import escape_text

HOST: Final = "127.0.0.1"
DEFAULT_PORT: Final = 8080
DEFAULT_LOG: Final = "default.slkv"


def serve(*, port: int, log: str) -> None:
    """Run the store until SIGINT or SIGTERM.

    Raises:
        CommandFailed: the port or the log can't be used.
    """
    # The port opens before the slow imports. So a command that follows `slkv serve &` waits instead of failing.
    with _listen(port) as listener:
        from sharedlogkv_replica import local_store  # noqa: PLC0415 -- missing if only the client is installed

        port = listener.getsockname()[1]
        try:
            local_store.serve(listener, log, on_ready=lambda admin_url: _show_welcome(port, log, admin_url))
        except local_store.LocalStoreFailed as error:
            raise CommandFailed(str(error)) from error


def require_local_store() -> str:
    """Return the URL of the store of `slkv serve`.

    Raises:
        CommandFailed: nothing listens there.
    """
    try:
        socket.create_connection((HOST, DEFAULT_PORT), timeout=1).close()
    except OSError as error:
        advice = "start a store with `slkv serve`, or name another one with --url or SLKV_URL"
        raise CommandFailed(f"nothing listens at {HOST}:{DEFAULT_PORT}; {advice}", ExitStatus.UNAVAILABLE) from error
    return f"http://{HOST}:{DEFAULT_PORT}"


def _listen(port: int) -> socket.socket:
    try:
        return socket.create_server((HOST, port))
    except OSError as error:
        is_taken = error.errno == errno.EADDRINUSE
        cause = "it is in use, perhaps by another `slkv serve`" if is_taken else os.strerror(error.errno or 0)
        raise CommandFailed(f"can't listen on {HOST}:{port}: {cause}; choose another --port") from error


def _show_welcome(port: int, log: str, admin_url: str) -> None:
    slkv = "slkv" if port == DEFAULT_PORT and "SLKV_URL" not in os.environ else f"slkv --url {HOST}:{port}"
    streams.write_lines(
        [
            f"The store runs at http://{HOST}:{port}, with its data in {escape_text(log)}. Ctrl-C stops it.",
            f"Try: {slkv} put greeting hello && {slkv} get greeting",
            f"Metrics: {admin_url}/metrics",
        ]
    )
