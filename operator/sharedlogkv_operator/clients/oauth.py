"""Gets a store's access token with `sharedlogkv.oauth`, and raises the operator's own errors."""

import asyncio
import time
from collections.abc import Callable

from sharedlogkv import oauth
from sharedlogkv.inputs.files import Content, UnusableFile
from sharedlogkv_operator.core.errors import TokenRefused, TokenUnavailable
from sharedlogkv_operator.core.model.kafka_login import OAuthClient
from sharedlogkv_operator.core.reasons import Reason


class TokenCache:
    """The access token of one client."""

    def __init__(
        self, client: OAuthClient, *, request_seconds: float, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._client = client
        self._request_seconds = request_seconds
        self._source = oauth.TokenSource(self._request, clock=clock)

    async def get(self) -> str:
        """Return a valid token.

        Raises:
            TokenRefused, TokenUnavailable: the last request has failed, and there is no valid token.
        """
        try:
            async with asyncio.timeout(self._request_seconds):  # The request's own timeout does not cover DNS.
                return await self._source.get(awaits_retry=True)
        except UnusableFile as error:
            raise TokenRefused(str(error), reason=Reason.SECRET_INVALID) from error
        except oauth.EndpointUnavailable as error:
            raise TokenUnavailable(str(error)) from error
        except oauth.NoToken as error:
            raise TokenRefused(f"{error}; check {_name_setting(error)}", reason=Reason.KAFKA_LOGIN_FAILED) from error
        except OSError as error:
            text = f"the token endpoint {self._client.token_url} does not answer ({type(error).__name__})"
            raise TokenUnavailable(text) from error

    def _request(self) -> oauth.AccessToken:
        client, name = self._client, "the entry of kafka.sasl.oauth.caSecretRef"
        return oauth.request_token(
            client.token_url,
            client_id=client.client_id,
            secret=client.secret,
            scope=client.scope,
            authorities=None if client.ca is None else Content(name, client.ca.encode()),
            timeout_seconds=self._request_seconds,
        )


def _name_setting(error: oauth.NoToken) -> str:
    if isinstance(error, oauth.EndpointUntrusted):
        return "kafka.sasl.oauth.caSecretRef"
    return "kafka.sasl and the client secret" if isinstance(error, oauth.ClientRefused) else "kafka.sasl.oauth.tokenUrl"
