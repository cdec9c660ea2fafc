"""Makes the connection pools of urllib3, which the SDKs of AWS and Google use, follow the policy."""

import socket
import ssl
import time
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Any, Final

from urllib3 import HTTPConnectionPool, exceptions
from urllib3.connection import HTTPConnection, HTTPSConnection

from sharedlogkv.inputs.files import create_client_context, read_file, set_verification_rule
from sharedlogkv.network.blocking import reach_server
from sharedlogkv.network.steps import STEP_SECONDS, StepFailed

PIECE_BYTES: Final = 16 << 10
"""A socket's timeout limits a whole call. So a body is sent in pieces, and the timeout measures silence."""

UNSENT_BYTES: Final = 64 << 10
"""Without this limit, the kernel takes megabytes at once, and their transfer looks like silence."""

_load_context: Final = lru_cache(maxsize=2)(create_client_context)


def adapt_pools(
    pools: Mapping[str, type[HTTPConnectionPool]], step_seconds: float | None = None
) -> dict[str, type[HTTPConnectionPool]]:
    """Return subclasses of an SDK's pools, by scheme. The default of `step_seconds` is the SDK's connect timeout."""

    def adapt(pool: Any) -> type[HTTPConnectionPool]:
        connection = type("Connection", (_Connection, pool.ConnectionCls), {"step_seconds": step_seconds})
        return type(pool.__name__, (pool,), {"ConnectionCls": connection})

    return {scheme: adapt(pool) for scheme, pool in pools.items()}


class _Connection(HTTPConnection):
    """Stands before an SDK's own class of connections."""

    step_seconds: float | None = None
    _sending_seconds = 0.0

    def connect(self) -> None:
        if isinstance(self, HTTPSConnection):
            if self.ca_certs and not (self.proxy or self.cert_file):
                self.sock, self.is_verified = self._open(_load_context(read_file(Path(self.ca_certs)))), True
                return
            if isinstance(self.ssl_context, ssl.SSLContext):
                set_verification_rule(self.ssl_context)
        super().connect()  # It adds a proxy's tunnel and TLS to `_new_conn`.

    def send(self, data: Any) -> None:
        if not isinstance(data, bytes):
            super().send(data)
            return
        began = time.monotonic()
        try:
            for start in range(0, len(data), PIECE_BYTES):
                super().send(data[start : start + PIECE_BYTES])
        except TimeoutError as error:  # urllib3 would report a closed connection
            raise exceptions.ReadTimeoutError(HTTPConnectionPool(self.host), None, "the upload stalls") from error
        self._sending_seconds += time.monotonic() - began

    def getresponse(self) -> Any:
        """Wait longer after a slow upload, because its end may still be in a buffer on the way."""
        if isinstance(self.timeout, int | float):
            self.timeout += self._sending_seconds
        self._sending_seconds = 0.0
        return super().getresponse()

    def _new_conn(self) -> socket.socket:
        return self._open(None)

    def _open(self, context: ssl.SSLContext | None) -> socket.socket:
        """Return a connected socket, or raise the error that urllib3 expects."""
        silence_seconds = self.timeout if isinstance(self.timeout, int | float) else STEP_SECONDS
        host, step_seconds = self._dns_host.strip("[]"), self.step_seconds or silence_seconds
        try:
            sock = reach_server(host, self.port, lambda opened: opened, context=context, step_seconds=step_seconds)
        except StepFailed as error:
            if isinstance(error.__cause__, TimeoutError):
                raise exceptions.ConnectTimeoutError(self, str(error)) from error
            if isinstance(error.__cause__, ssl.SSLError):
                raise exceptions.SSLError(error.__cause__) from error
            raise exceptions.NewConnectionError(self, str(error)) from error
        sock.settimeout(silence_seconds)
        for option in self.socket_options or ():
            sock.setsockopt(*option)
        with suppress(AttributeError, OSError):  # not every system has it
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, UNSENT_BYTES)
        return sock
