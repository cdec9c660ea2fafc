"""The store of `slkv serve`: one replica that leads, with its log in a file and its messages in plain text."""

import asyncio
import fcntl
import logging
import os
import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from sharedlogkv_replica import legacy
from sharedlogkv_replica.app import App
from sharedlogkv_replica.config import parse_config
from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.errors import ConfigError
from sharedlogkv_replica.log.file import parse_path
from sharedlogkv_replica.log.open import complete_log_url
from sharedlogkv_replica.program import run_event_loop

_SETTINGS: Final = ("--write-mode=Leader", "--admin-port=0", "--drain-seconds=0", "--stop-seconds=0.5")
_POLL_SECONDS: Final = 0.01
_WAITING: Final = (Reason.STARTING, Reason.REPLAYING, Reason.SERVING, Reason.STOPPING)
"""The reasons for which the start keeps waiting. Any other reason is an error."""


class LocalStoreFailed(Exception):
    """The store can't start. The message says why."""


def serve(
    data_socket: socket.socket,
    etcd_socket: socket.socket | None,
    log: str,
    *,
    on_ready: Callable[[int], None],
    options: Sequence[str] = (),
) -> None:
    """Run the store until SIGINT or SIGTERM.

    Args:
        data_socket: the listening socket of the data port.
        etcd_socket: the listening socket for etcd's API; None to leave it off.
        log: the path of the log file, or `memory:`.
        on_ready: called when the store accepts writes. Its argument is the number of the admin port.
        options: further options of the replica.

    Raises:
        LocalStoreFailed: the log can't be used, or another `slkv serve` uses it.
    """
    host, port = data_socket.getsockname()[:2]
    try:
        url = complete_log_url(log, allow_bare_name=True)
        if url.startswith("kafka:"):
            raise ConfigError("--log must be a file; sharedlogkv-replica serves a Kafka topic")
        with _lock_log(url, holder=f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"):
            legacy.migrate_log(url)
            etcd = [] if etcd_socket is None else ["--etcd-port=0"]  # the socket has the number
            app = App(parse_config([f"--log={url}", f"--host={host}", *_SETTINGS, *etcd, *options], {}))
            main = _run(app, data_socket, etcd_socket, lambda: on_ready(app.admin.port))
            run_event_loop(main, on_signal=app.stop)
    except ConfigError as error:
        raise LocalStoreFailed(str(error)) from error


async def _run(
    app: App, data_socket: socket.socket, etcd_socket: socket.socket | None, on_ready: Callable[[], None]
) -> None:
    running = asyncio.create_task(app.run(data_socket, etcd_socket))
    try:
        while not app.replica.is_latest() and not running.done():
            if (readiness := app.replica.readiness).reason not in _WAITING:
                raise ConfigError(readiness.message)
            await asyncio.sleep(_POLL_SECONDS)
        if not running.done():
            _show_warnings()
            on_ready()
    except BaseException:
        app.stop()
        raise
    finally:
        await running


def _show_warnings() -> None:
    """Print the replica's warnings from now on. A problem before the start is reported once, as an error."""
    handler = logging.StreamHandler()
    handler.setFormatter(logging.Formatter("slkv: %(message)s: %(detail)s", defaults={"detail": "no details"}))
    logging.getLogger(__package__).addHandler(handler)


@contextmanager
def _lock_log(url: str, *, holder: str) -> Iterator[None]:
    """Keep other local stores away from a log file. Two of them could not forward writes to each other.

    The lock is on the file `<log>.slkv-lock`, which contains `holder`. Replicas lock the log itself for each append.
    """
    if not url.startswith("file:"):
        yield
        return
    log = Path(os.path.realpath(parse_path(url)))
    path = log.with_name(f"{log.name}.slkv-lock")
    try:
        file = path.open("a+", errors="replace")
    except OSError as error:
        raise ConfigError(f"can't write to the folder of {log}: {error.strerror}; choose another --log") from error
    with file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            is_ours = os.path.samestat(os.fstat(file.fileno()), path.stat())  # its last holder may have removed it
        except (BlockingIOError, FileNotFoundError):
            is_ours = False
        if not is_ours:
            file.seek(0)
            where = file.read() or "an unknown address"
            raise ConfigError(f"another `slkv serve` already serves {log} at {where}; use it, or choose another --log")
        file.truncate(0)
        print(holder, end="", file=file, flush=True)
        try:
            yield
        finally:
            with suppress(OSError):
                path.unlink()
