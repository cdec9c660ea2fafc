"""Gets a store's access tokens from `sharedlogkv.kafka.tokens`, and raises the operator's own errors."""

import asyncio
import time
from collections.abc import Callable

from sharedlogkv.api.reasons import Reason
from sharedlogkv.inputs.files import UnusableFile
from sharedlogkv.kafka.errors import ClientRefused, EndpointUnavailable, EndpointUntrusted, NoToken
from sharedlogkv.kafka.login import AwsIam, ClientSecret, Google, OAuthClient, TokenOrigin
from sharedlogkv.kafka.tokens import create_token_source
from sharedlogkv_operator.core.errors import TokenRefused, TokenUnavailable


class AccessTokens:
    """The access tokens of one client. Their source gets no ambient credentials, so it can't use the operator's."""

    def __init__(
        self,
        origin: TokenOrigin,
        *,
        identity_token: str | None = None,
        bootstrap_servers: str = "",
        request_seconds: float,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._origin = origin
        self._request_seconds = request_seconds
        self._source = create_token_source(
            lambda: origin,
            bootstrap_servers=bootstrap_servers,
            read_identity_token=None if identity_token is None else lambda: identity_token,
            clock=clock,
        )

    async def get(self) -> str:
        """Return a valid token. A request that outlasts `request_seconds` goes on, and serves the next call.

        Raises:
            TokenRefused, TokenUnavailable: the last request has failed, and there is no valid token.
        """
        try:
            return await self._wait_for_token()
        except UnusableFile as error:
            raise TokenRefused(str(error), reason=Reason.SECRET_INVALID) from error
        except EndpointUnavailable as error:
            raise TokenUnavailable(str(error)) from error
        except NoToken as error:
            raise TokenRefused(f"{error}{_advise(self._origin, error)}", reason=Reason.KAFKA_LOGIN_FAILED) from error
        except OSError as error:
            raise TokenUnavailable(f"{_name_service(self._origin)} does not answer ({type(error).__name__})") from error

    async def _wait_for_token(self) -> str:
        try:
            async with asyncio.timeout(self._request_seconds):
                return await self._source.get(awaits_retry=True)
        except TimeoutError:
            raise self._source.explain_wait(_name_service(self._origin)).with_traceback(None) from None


def _name_service(origin: TokenOrigin) -> str:
    if isinstance(origin, OAuthClient):
        return f"the token endpoint {origin.token_url}"
    return "AWS STS" if isinstance(origin, AwsIam) else "the token service"


def _advise(origin: TokenOrigin, error: NoToken) -> str:
    match origin, error:
        case AwsIam(role_arn=role), ClientRefused():
            return f"; check that the trust policy of {role} names the cluster's issuer and the pods' service account"
        case Google(), ClientRefused():
            return "; check kafka.sasl.google, and that the pods' service account may act as the Google service account"
        case OAuthClient(), EndpointUntrusted():
            return "; check the token endpoint's CA, as in kafka.sasl.oauth.caSecretRef"
        case OAuthClient(credential=ClientSecret()), ClientRefused():
            return "; check the client id, the scope, the audience and the client secret"
        case OAuthClient(), ClientRefused():
            return (
                "; check the client id (some endpoints want none), the scope and the audience, "
                "and that the endpoint trusts the client assertion"
            )
        case OAuthClient(), _:
            return "; check the token endpoint's URL, as in kafka.sasl.oauth.tokenUrl"
        case _:
            return ""
