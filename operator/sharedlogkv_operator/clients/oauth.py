"""Gets access tokens for Kafka with the client credentials grant (RFC 6749, section 4.4).

A tenant chooses the URL and reads the errors. So a request needs verified TLS, follows no redirect, and is limited in
time and size. No error quotes the response. librdkafka's own OAuth client gives no control over these points.
"""

import asyncio
import base64
import math
import re
import ssl
import time
from collections.abc import Callable
from http import HTTPStatus
from typing import Annotated, Final
from urllib.parse import quote_plus

import aiohttp
import msgspec

from sharedlogkv_operator.core.errors import TokenRefused, TokenUnavailable
from sharedlogkv_operator.core.kafka_login import OAuthClient
from sharedlogkv_operator.core.reasons import Reason

RETRY_SECONDS: Final = 3.0
USABLE_RATIO: Final = 0.9
"""The share of its lifetime in which a token is used. The rest is for the login and the request."""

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


class TokenCache:
    """The access token of one client. Make one call at a time."""

    def __init__(
        self, client: OAuthClient, *, request_seconds: float, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._client = client
        self._request_seconds = request_seconds
        self._clock = clock
        self._token = ""
        self._failure: TokenRefused | TokenUnavailable | None = None
        self._renew_at = self._usable_until = -math.inf

    async def get(self) -> str:
        """Returns a valid token, and renews it first if that is due. An old token outlasts a failed renewal.

        Raises:
            TokenRefused, TokenUnavailable: the last request has failed, and there is no valid token.
        """
        began = self._clock()
        if began >= self._renew_at:
            try:
                response = self._parse(*await self._post())
            except (TokenRefused, TokenUnavailable) as error:
                self._failure, self._renew_at = error, self._clock() + RETRY_SECONDS
            else:
                self._token, self._failure = response.access_token, None
                self._renew_at = began + min(response.expires_in / 2, RENEWAL_LIMIT_SECONDS)
                self._usable_until = began + response.expires_in * USABLE_RATIO
        if self._failure is not None and self._clock() >= self._usable_until:
            raise self._failure
        return self._token

    async def _post(self) -> tuple[int, bytes]:
        """Returns the status and the beginning of the body."""
        client = self._client
        if not client.token_url.startswith("https://"):
            raise self._build_refusal("does not use https")
        try:
            context = await asyncio.to_thread(ssl.create_default_context, cadata=client.ca)
        except ssl.SSLError as error:
            text = "the entry of kafka.sasl.oauth.caSecretRef is not a PEM certificate"
            raise TokenRefused(text, reason=Reason.SECRET_INVALID) from error
        basic = base64.b64encode(f"{quote_plus(client.client_id)}:{quote_plus(client.secret)}".encode()).decode()
        headers = {"Authorization": f"Basic {basic}", "Accept": "application/json", "Accept-Encoding": "identity"}
        form = {"grant_type": "client_credentials", **({"scope": client.scope} if client.scope else {})}
        try:
            async with (
                asyncio.timeout(self._request_seconds),
                aiohttp.ClientSession(headers=headers, auto_decompress=False) as session,
                session.post(client.token_url, data=form, ssl=context, allow_redirects=False) as response,
            ):
                body = b""
                while chunk := await response.content.read(RESPONSE_LIMIT_BYTES - len(body)):
                    body += chunk
                return response.status, body
        except aiohttp.ClientConnectorCertificateError as error:
            raise self._build_refusal("has an untrusted certificate; check kafka.sasl.oauth.caSecretRef") from error
        except (aiohttp.ClientError, aiohttp.http.HttpProcessingError, OSError, ValueError) as error:
            # The text of the error may quote the response.
            raise TokenUnavailable(self._describe(f"does not answer ({type(error).__name__})")) from None

    def _parse(self, status: int, body: bytes) -> _TokenResponse:
        if status >= HTTPStatus.INTERNAL_SERVER_ERROR or status == HTTPStatus.TOO_MANY_REQUESTS:
            raise TokenUnavailable(self._describe(f"answers {status}"))
        if status != HTTPStatus.OK:
            code = f" {found[1].decode()}" if (found := ERROR_CODE.search(body)) else ""
            raise self._build_refusal(f"answers {status}{code}; check kafka.sasl and the client secret")
        try:
            return msgspec.json.decode(body, type=_TokenResponse, strict=False)
        except (msgspec.DecodeError, ValueError, RecursionError):
            raise self._build_refusal("answers without a valid access token") from None

    def _build_refusal(self, problem: str) -> TokenRefused:
        return TokenRefused(self._describe(problem), reason=Reason.KAFKA_LOGIN_FAILED)

    def _describe(self, problem: str) -> str:
        return f"the token endpoint {self._client.token_url} {problem}"
