"""Sends a request to an endpoint that issues tokens.

A tenant may choose the URL, and reads the operator's errors. So a request needs verified TLS, uses no proxy, follows no
redirect, and is limited in time and size. No error quotes the response. The HTTP clients of librdkafka and of the
clouds' libraries give no control over all of these points.
"""

import re
import socket
import ssl
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPException, HTTPSConnection
from typing import Final
from urllib.parse import quote, urlencode, urlsplit

from sharedlogkv.inputs.files import Content, create_client_context
from sharedlogkv.kafka.errors import ClientRefused, EndpointUnavailable, EndpointUntrusted, NoToken

REQUEST_SECONDS: Final = 5.0
RESPONSE_LIMIT_BYTES: Final = 64 * 1024

_ERROR_CODE: Final = re.compile(
    rb'[">]('
    rb"invalid_(?:request|client|grant|scope|target)|unauthorized_client|unsupported_grant_type"  # RFC 6749 and 8693
    rb"|PERMISSION_DENIED|UNAUTHENTICATED|NOT_FOUND|INVALID_ARGUMENT"  # Google
    rb"|AccessDenied|InvalidIdentityToken|ExpiredToken(?:Exception)?|IDPRejectedClaim|RegionDisabledException"  # AWS
    rb"|ValidationError|(?P<passing>Throttling|IDPCommunicationError)"
    rb')["<]'
)
"""The only parts of a response that messages quote. AWS sends its passing faults with the status 400."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """An https URL, its name in messages, and its CAs (None for the CAs of the system)."""

    name: str
    url: str
    timeout_seconds: float
    authorities: Content | None = None

    def __str__(self) -> str:
        return f"{self.name} {self.url}"

    def post_form(self, form: Mapping[str, str | None], headers: Mapping[str, str] | None = None) -> bytes:
        """Send the fields that are not empty. See `post`."""
        body = urlencode({name: value for name, value in form.items() if value})
        return self.post(body, {"Content-Type": "application/x-www-form-urlencoded", **(headers or {})})

    def post(self, body: str, headers: Mapping[str, str]) -> bytes:
        """Return the beginning of a successful response. This blocks.

        Raises:
            UnusableFile: `authorities` has no valid certificates.
            NoToken: the request has failed.
        """
        if not self.url.startswith("https://"):
            raise NoToken(f"{self} does not use https")
        context = create_client_context(self.authorities)
        try:
            status, response = self._send(body, headers, context)
        except ssl.SSLCertVerificationError as error:
            raise EndpointUntrusted(f"{self} has an untrusted certificate: {error.verify_message}") from error
        except (OSError, HTTPException, ValueError) as error:
            # The text of the error may quote the response.
            raise EndpointUnavailable(f"{self} does not answer ({type(error).__name__})") from None
        if status == HTTPStatus.OK:
            return response
        if status >= HTTPStatus.INTERNAL_SERVER_ERROR or status == HTTPStatus.TOO_MANY_REQUESTS:
            raise EndpointUnavailable(f"{self} answers {status}")
        code = _ERROR_CODE.search(response)
        kind = EndpointUnavailable if code and code["passing"] else ClientRefused
        raise kind(f"{self} answers {status}" + (f" {code[1].decode()}" if code else ""))

    def _send(self, body: str, headers: Mapping[str, str], context: ssl.SSLContext) -> tuple[int, bytes]:
        parts = urlsplit(self.url)
        target = quote((parts.path or "/") + (parts.query and f"?{parts.query}"), safe="%/?:@!$&'()*+,;=")
        deadline = time.monotonic() + self.timeout_seconds
        with closing(HTTPSConnection(parts.netloc, timeout=self.timeout_seconds, context=context)) as https:
            https.connect()
            with _cut_off(https.sock, deadline):
                https.request("POST", target, body, dict(headers))
                with https.getresponse() as response:
                    return response.status, response.read(RESPONSE_LIMIT_BYTES)


@contextmanager
def _cut_off(connection: socket.socket, deadline: float) -> Iterator[None]:
    """End the block with `TimeoutError` at the deadline. A socket's own timeout begins again with each byte."""
    is_late = threading.Event()

    def shut_down() -> None:
        is_late.set()
        with suppress(OSError):
            duplicate.shutdown(socket.SHUT_RDWR)

    with socket.fromfd(connection.fileno(), connection.family, connection.type) as duplicate:
        timer = threading.Timer(deadline - time.monotonic(), shut_down)
        timer.daemon = True
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            timer.join()
            if is_late.is_set():
                raise TimeoutError
