"""`slkv serve`: a complete store on this machine, at the address that `slkv` uses by default."""

import contextlib
import errno
import os
import socket
from collections.abc import Sequence
from functools import partial
from typing import Final, Literal

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import escape_text

HOST: Final = "127.0.0.1"
DEFAULT_PORT: Final = 8080
DEFAULT_ETCD_PORT: Final = 2379
NO_PORT: Final = "none"
DEFAULT_LOG: Final = "default.slkv"


def serve(*, port: int, etcd_port: int | Literal["none"] | None, log: str, options: Sequence[str] = ()) -> None:
    """Run the store until SIGINT or SIGTERM. Without `etcd_port`, etcd's API gets its default port if that is free.

    `options` are further options of the replica.

    Raises:
        CommandFailed: a given port or the log can't be used.
    """
    # The ports open before the slow imports. So a command that follows `slkv serve &` waits instead of failing.
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(_listen(port, "--port"))
        etcd_listener, etcd_advice = _listen_for_etcd(etcd_port)
        if etcd_listener is not None:
            stack.enter_context(etcd_listener)
        from sharedlogkv_replica import local_store  # noqa: PLC0415 -- missing if only the client is installed

        port = listener.getsockname()[1]
        on_ready = partial(_show_welcome, port, log, etcd_advice)
        try:
            local_store.serve(listener, etcd_listener, log, on_ready=on_ready, options=options)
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


def _listen(port: int, option: str) -> socket.socket:
    try:
        return socket.create_server((HOST, port))
    except OSError as error:
        is_taken = error.errno == errno.EADDRINUSE
        cause = "it is in use, perhaps by another `slkv serve`" if is_taken else os.strerror(error.errno or 0)
        raise CommandFailed(f"can't listen on {HOST}:{port}: {cause}; choose another {option}") from error


def _listen_for_etcd(port: int | Literal["none"] | None) -> tuple[socket.socket | None, str]:
    """Return the socket for etcd's API if there is one, and a line for the user."""
    if port == NO_PORT:
        return None, "etcd's API is off."
    try:
        listener = _listen(DEFAULT_ETCD_PORT if port is None else port, "--etcd-port")
    except CommandFailed as error:
        if port is not None:
            raise
        return None, f"etcd's API is off: {error}"
    url = f"http://{HOST}:{listener.getsockname()[1]}"
    # etcdctl fails if it gets both the variable and the option.
    etcdctl = f"ETCDCTL_ENDPOINTS={url} etcdctl" if "ETCDCTL_ENDPOINTS" in os.environ else f"etcdctl --endpoints={url}"
    return listener, f"With etcd's API: {etcdctl} get greeting"


def _show_welcome(port: int, log: str, etcd_advice: str, admin_url: str) -> None:
    slkv = "slkv" if port == DEFAULT_PORT and "SLKV_URL" not in os.environ else f"slkv --url {HOST}:{port}"
    streams.write_lines(
        [
            f"The store runs at http://{HOST}:{port}, with its data in {escape_text(log)}. Ctrl-C stops it.",
            f"Try: {slkv} put greeting hello && {slkv} get greeting",
            etcd_advice,
            f"Console: http://{HOST}:{port}/ui/",
            f"Metrics: {admin_url}/metrics",
        ]
    )
