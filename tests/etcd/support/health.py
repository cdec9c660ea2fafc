"""Waits for `/health` on a client port."""

import http.client
import ssl
from collections.abc import Callable
from contextlib import closing
from typing import Final
from urllib.parse import urlsplit

from tests.support.waiting import wait_until

START_SECONDS: Final = 90.0


def wait_until_healthy(url: str, tls: ssl.SSLContext | None = None, check: Callable[[], None] = lambda: None) -> None:
    """Return when the server at `url` has a leader.

    Args:
        url: the client URL.
        tls: the context for an https URL. The default accepts any certificate.
        check: called before each attempt. It raises an error if the server can't become healthy anymore.
    """
    address = urlsplit(url)

    def is_healthy() -> bool:
        check()
        connection = (
            http.client.HTTPSConnection(address.netloc, timeout=10, context=tls or _accept_any_certificate())
            if address.scheme == "https"
            else http.client.HTTPConnection(address.netloc, timeout=10)
        )
        with closing(connection):
            connection.request("GET", "/health")
            with connection.getresponse() as response:
                return response.status == http.HTTPStatus.OK

    wait_until(is_healthy, what=f"{url} is healthy", timeout_seconds=START_SECONDS, every_seconds=0.02)


def _accept_any_certificate() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
