"""Gets access tokens for Kafka with the client credentials grant (RFC 6749, section 4.4).

All Kafka clients of a replica share one token. It is renewed in a thread, so a slow token endpoint delays no client
while the old token is valid. A request follows no redirect, and no error quotes the response.
"""

import asyncio
import base64
import http.client
import logging
import math
import re
import ssl
import threading
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final
from urllib.parse import quote_plus, urlencode, urlsplit

import msgspec

from sharedlogkv.inputs.files import create_client_context, read_file

logger = logging.getLogger(__name__)

SOCKET_TIMEOUT_SECONDS: Final = 5.0
RETRY_SECONDS: Final = 2.0
POLL_SECONDS: Final = 0.02
RESPONSE_LIMIT_BYTES: Final = 64 * 1024

RENEWAL_LIMIT_SECONDS: Final = 300.0
"""A token is renewed after half of its lifetime, or after this time. So a token that Kafka rejects does not stay."""

ERROR_CODE: Final = re.compile(
    rb'"(invalid_(?:request|client|grant|scope)|unauthorized_client|unsupported_grant_type)"'
)
"""The only part of a response that messages quote (RFC 6749, section 5.2)."""


class _TokenResponse(msgspec.Struct):
    """RFC 6749, section 5.1. The pattern is from RFC 6750, section 2.1."""

    access_token: Annotated[str, msgspec.Meta(pattern=r"\A[-A-Za-z0-9._~+/]+=*\Z")]
    expires_in: Annotated[float, msgspec.Meta(gt=0)] = 60.0


@dataclass(frozen=True, slots=True)
class TokenEndpoint:
    """The https URL of a token endpoint, the scope to ask for, and a PEM file of CAs (None for the system's CAs)."""

    url: str
    scope: str | None = None
    ca_file: Path | None = None

    def request_token(self, client_id: str, secret: str) -> tuple[str, float]:
        """Return a new token and its lifetime in seconds. This blocks.

        Raises:
            UnusableFile: the file of the CAs can't be used.
            ConnectionError: the endpoint gives no token.
        """
        status, body = self._post(client_id, secret)
        if status != http.HTTPStatus.OK:
            code = f" {found[1].decode()}" if (found := ERROR_CODE.search(body)) else ""
            raise self._build_error(f"answers {status}{code}")
        try:
            response = msgspec.json.decode(body, type=_TokenResponse, strict=False)
        except (msgspec.DecodeError, ValueError, RecursionError):
            raise self._build_error("answers without a valid access token") from None
        return response.access_token, response.expires_in

    def _post(self, client_id: str, secret: str) -> tuple[int, bytes]:
        host = urlsplit(self.url).netloc
        context = create_client_context(None if self.ca_file is None else read_file(self.ca_file))
        basic = base64.b64encode(f"{quote_plus(client_id)}:{quote_plus(secret)}".encode()).decode()
        headers = {
            "Authorization": f"Basic {basic}",
            "Accept": "application/json",
            "Content-Type": "application/x-www-form-urlencoded",
        }
        form = {"grant_type": "client_credentials", **({"scope": self.scope} if self.scope else {})}
        try:
            with closing(http.client.HTTPSConnection(host, timeout=SOCKET_TIMEOUT_SECONDS, context=context)) as https:
                https.request("POST", self.url.removeprefix(f"https://{host}"), urlencode(form), headers)
                with https.getresponse() as response:
                    return response.status, response.read(RESPONSE_LIMIT_BYTES)
        except ssl.SSLCertVerificationError as error:
            raise self._build_error(f"has an untrusted certificate: {error.verify_message}") from error
        except (OSError, http.client.HTTPException) as error:
            # The text of the error may quote the response.
            raise self._build_error(f"does not answer ({type(error).__name__})") from None

    def _build_error(self, problem: str) -> ConnectionError:
        return ConnectionError(f"the token endpoint {self.url} {problem}")


class TokenRenewer:
    """Keeps an access token, and renews it as long as clients ask for it. Any thread may use it.

    Args:
        request: returns a new token and its lifetime in seconds, or raises `OSError` or `ValueError`.
        clock: returns the time in seconds.
    """

    def __init__(
        self, request: Callable[[], tuple[str, float]], *, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._request = request
        self._clock = clock
        self._renewing = threading.Lock()  # only its holder changes the following fields
        self._token = self._failure = ""
        self._renew_at = self._expires_at = -math.inf

    @property
    def problem(self) -> str:
        """The reason why there is no valid token; empty if there is one."""
        return "" if self._clock() < self._expires_at else self._failure or "the token endpoint has not answered yet"

    async def get(self) -> str:
        """Return a valid token. This waits only if there is none, and the last request has not failed.

        Raises:
            ConnectionError: there is no valid token.
        """
        self._renew_if_due()
        while self.problem and not self._failure:
            await asyncio.sleep(POLL_SECONDS)
            self._renew_if_due()
        if problem := self.problem:
            raise ConnectionError(problem)
        return self._token

    def supply_librdkafka(self, _config: str) -> tuple[str, float]:
        """Return the newest token at once; this is librdkafka's `oauth_cb`.

        The stated end of the token is a second away, so librdkafka asks each second. It also gets an expired token,
        because after an error it would not ask for ten seconds.
        """
        self._renew_if_due()
        return self._token, time.time() + 1

    def _renew_if_due(self) -> None:
        if self._clock() >= self._renew_at and self._renewing.acquire(blocking=False):
            try:
                threading.Thread(target=self._renew, name="renew token", daemon=True).start()
            except RuntimeError:  # there are too many threads; the next call tries again
                self._renewing.release()

    def _renew(self) -> None:
        began = self._clock()
        try:
            self._token, lifetime_seconds = self._request()
        except (OSError, ValueError) as error:
            if str(error) != self._failure:
                logger.warning("the request for a Kafka access token has failed", extra={"detail": str(error)})
            self._renew_at, self._failure = self._clock() + RETRY_SECONDS, str(error)
        else:
            if self._failure:
                logger.info("the token endpoint gives Kafka access tokens again")
            self._renew_at = began + min(lifetime_seconds / 2, RENEWAL_LIMIT_SECONDS)
            self._expires_at, self._failure = began + lifetime_seconds, ""
        finally:
            self._renewing.release()
