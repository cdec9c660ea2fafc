"""`slkv serve`: a complete store on this machine, at the address that `slkv` uses by default."""

import contextlib
import errno
import os
import shlex
import socket
from functools import partial
from typing import Final, Literal

from sharedlogkv.cli import plain_data
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.local import DEFAULT_ETCD_PORT, ServeArguments
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import escape_text
from sharedlogkv.inputs import store_access
from sharedlogkv.inputs.addresses import is_loopback

HOST: Final = store_access.DEFAULT_HOST
DEFAULT_PORT: Final = store_access.DEFAULT_PORT
_ENCRYPTION_VARIABLES: Final = ("SLKV_REPLICA_ENCRYPTION_KEYS_DIR", "SLKV_REPLICA_ENCRYPTION_KEY")


def serve(arguments: ServeArguments) -> None:
    """Run the store until SIGINT or SIGTERM. Without `--etcd-port`, etcd's API gets its default port if that is free.

    Raises:
        CommandFailed: the host, a given port or the log can't be used.
    """
    host, log = arguments.host, arguments.log
    plain_data.warn_of_variables(*_ENCRYPTION_VARIABLES, cause="only sharedlogkv-replica encrypts its log")
    options = [] if arguments.max_txn_ops is None else [f"--max-txn-ops={arguments.max_txn_ops}"]
    options += ["--etcd-user-management=true"] if arguments.etcd_user_management else []
    # The ports open before the slow imports. So a command that follows `slkv serve &` waits instead of failing.
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(_listen(host, arguments.port, "--port"))
        etcd_listener, etcd_advice = _listen_for_etcd(listener.getsockname()[0], arguments.etcd_port)
        if etcd_listener is not None:
            stack.enter_context(etcd_listener)
        from sharedlogkv_replica import local_store  # noqa: PLC0415 -- missing if only the client is installed

        address, port = listener.getsockname()[:2]
        if not is_loopback(address):
            streams.note(f"everyone who reaches {host} can read and write all keys, without a login and without TLS")
        on_ready = partial(_show_welcome, address, port, log, etcd_advice)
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


def _listen(host: str, port: int, option: str) -> socket.socket:
    try:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        has_both = host == "::" and socket.has_dualstack_ipv6()
        return socket.create_server((host, port), family=family, dualstack_ipv6=has_both)
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            advice = f"it is in use, perhaps by another `slkv serve`; choose another {option}"
        elif error.errno == errno.EACCES:
            advice = f"{os.strerror(error.errno)}; choose another {option}"
        else:
            advice = "this machine has no such address; choose another --host, or 0.0.0.0 for all"
        raise CommandFailed(f"can't listen on {_join(host, port)}: {advice}") from error


def _join(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _format_local_address(host: str, port: int) -> str:
    """Return the address at which a program on this machine reaches a listening socket."""
    return _join({"0.0.0.0": HOST, "::": "::1"}.get(host, host), port)


def _listen_for_etcd(host: str, port: int | Literal["none"] | None) -> tuple[socket.socket | None, str]:
    """Return the socket for etcd's API if there is one, and a line for the user."""
    if port == "none":
        return None, "etcd's API is off."
    try:
        listener = _listen(host, DEFAULT_ETCD_PORT if port is None else port, "--etcd-port")
    except CommandFailed as error:
        if port is not None:
            raise
        return None, f"etcd's API is off: {error}"
    url = f"http://{_format_local_address(*listener.getsockname()[:2])}"
    # etcdctl fails if it gets both the variable and the option.
    etcdctl = f"ETCDCTL_ENDPOINTS={url} etcdctl" if "ETCDCTL_ENDPOINTS" in os.environ else f"etcdctl --endpoints={url}"
    return listener, f"With etcd's API: {etcdctl} get greeting"


def _show_welcome(host: str, port: int, log: str, etcd_advice: str, admin_port: int) -> None:
    address = _format_local_address(host, port)
    is_default = address == _join(HOST, DEFAULT_PORT) and "SLKV_URL" not in os.environ
    slkv = "slkv" if is_default else f"slkv --url {shlex.quote(address)}"
    streams.write_lines(
        [
            f"The store runs at http://{address}, with its data in {escape_text(log)}. Ctrl-C stops it.",
            f"Try: {slkv} put greeting hello && {slkv} get greeting",
            etcd_advice,
            f"Console: http://{address}/ui/",
            f"Metrics: http://{_format_local_address(host, admin_port)}/metrics",
        ]
    )
