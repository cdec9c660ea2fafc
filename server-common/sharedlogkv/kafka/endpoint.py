"""Sends a request to an endpoint that issues tokens.

A tenant may choose the URL, and reads the operator's errors. So a request needs verified TLS, uses no proxy, follows no
redirect, and is limited in time and size. No error quotes the response. The HTTP clients of librdkafka and of the
clouds' libraries give no control over all of these points.

A connection serves one request, because the next request comes minutes later.
"""

import re
import socket
import ssl
import threading
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPS_PORT, HTTPException, HTTPSConnection, InvalidURL
from typing import Final
from urllib.parse import quote, urlencode, urlsplit

from sharedlogkv.inputs.files import Content, create_client_context
from sharedlogkv.kafka.errors import ClientRefused, EndpointUnavailable, EndpointUntrusted, NoToken
from sharedlogkv.network.blocking import reach_server
from sharedlogkv.network.steps import StepFailed

SILENCES_PER_RESPONSE: Final = 2
"""A whole response may take this many timeouts. So an endpoint that sends single bytes can't keep a thread."""

RESPONSE_LIMIT_BYTES: Final = 64 * 1024
FORM_HEADERS: Final = {"Content-Type": "application/x-www-form-urlencoded"}

_ERROR_CODE: Final = re.compile(
    rb'[">]('
    rb"invalid_(?:request|client|grant|scope|target)|unauthorized_client|unsupported_grant_type"  # RFC 6749 and 8693
    rb"|PERMISSION_DENIED|UNAUTHENTICATED|NOT_FOUND|INVALID_ARGUMENT"  # Google
    rb"|AccessDenied|InvalidIdentityToken|ExpiredToken(?:Exception)?|IDPRejectedClaim|RegionDisabledException"  # AWS
    rb"|ValidationError|(?P<passing>Throttling|IDPCommunicationError)"
    rb')["<]'
)
"""The only parts of a response that messages quote. AWS sends its passing faults with the status 400."""


def encode_form(form: Mapping[str, str | None]) -> str:
    """Return a body with the fields that are not empty."""
    return urlencode({name: value for name, value in form.items() if value})


@dataclass(frozen=True, slots=True)
class Endpoint:
    """An https URL, its name in messages, and its CAs (None for the CAs of the system).

    `timeout_seconds` limits each handshake, and each silence of the response.
    """

    name: str
    url: str
    timeout_seconds: float
    authorities: Content | None = None

    def __str__(self) -> str:
        return f"{self.name} {self.url}"

    def post_form(self, form: Mapping[str, str | None]) -> bytes:
        """Send the fields that are not empty. See `post`."""
        return self.post(encode_form(form), FORM_HEADERS)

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
            return self._send(body, headers, context)
        except NoToken:
            raise
        except StepFailed as error:
            if isinstance(cause := error.__cause__, ssl.SSLCertVerificationError):
                raise EndpointUntrusted(f"{self} has an untrusted certificate: {cause.verify_message}") from cause
            raise EndpointUnavailable(f"{self} does not answer: {error}") from None
        except (OSError, HTTPException, ValueError) as error:
            # The text of the error may quote the response.
            raise EndpointUnavailable(f"{self} does not answer ({type(error).__name__})") from None

    def _require_success(self, status: int, response: bytes) -> bytes:
        if status == HTTPStatus.OK:
            return response
        if status >= HTTPStatus.INTERNAL_SERVER_ERROR or status == HTTPStatus.TOO_MANY_REQUESTS:
            raise EndpointUnavailable(f"{self} answers {status}", http_status=status)
        code = _ERROR_CODE.search(response)
        kind = EndpointUnavailable if code and code["passing"] else ClientRefused
        raise kind(f"{self} answers {status}" + (f" {code[1].decode()}" if code else ""), http_status=status)

    def _send(self, body: str, headers: Mapping[str, str], context: ssl.SSLContext) -> bytes:
        parts = urlsplit(self.url)
        target = quote((parts.path or "/") + (parts.query and f"?{parts.query}"), safe="%/?:@!$&'()*+,;=")
        if not parts.hostname or parts.username is not None:
            raise InvalidURL

        def exchange(sock: socket.socket) -> bytes:
            sock.settimeout(self.timeout_seconds)
            limit_seconds = self.timeout_seconds * SILENCES_PER_RESPONSE
            with closing(HTTPSConnection(parts.netloc, context=context)) as https, _cut_off(sock, limit_seconds):
                https.sock = sock
                https.request("POST", target, body, dict(headers))
                with https.getresponse() as response:
                    status, content = response.status, response.read(RESPONSE_LIMIT_BYTES)
            # One of two attempts may be refused as a replay. The refusal is raised here, so the other attempt wins.
            return self._require_success(status, content)

        port = HTTPS_PORT if parts.port is None else parts.port
        return reach_server(parts.hostname, port, exchange, context=context, step_seconds=self.timeout_seconds)


@contextmanager
def _cut_off(connection: socket.socket, seconds: float) -> Iterator[None]:
    """End the block with `TimeoutError` after this time. A socket's own timeout begins again with each byte."""
    is_late = threading.Event()

    def shut_down() -> None:
        is_late.set()
        with suppress(OSError):
            duplicate.shutdown(socket.SHUT_RDWR)

    with socket.fromfd(connection.fileno(), connection.family, connection.type) as duplicate:
        timer = threading.Timer(seconds, shut_down)
        timer.daemon = True
        timer.start()
        try:
            yield
        finally:
            timer.cancel()
            timer.join()
            if is_late.is_set():
                raise TimeoutError
