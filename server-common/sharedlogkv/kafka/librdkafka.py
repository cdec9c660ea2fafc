"""Configures the login of librdkafka's clients, and recognizes its failure."""

import re
from collections.abc import Callable
from typing import Final

from sharedlogkv.kafka.login import Login, OAuthBearer, Password

LOGIN_FAILURE: Final = re.compile(
    r"certificate verify failed"
    r"|(sslv3|ssl/tls|tlsv13?) alert (?!user cancel|internal error)"
    r"|mechanism handshake failed: Broker:"
    r"|SASL authentication error: (?!.*failed: Local:)"
)
"""Matches librdkafka's messages about a rejected certificate or login.

Its error codes do not tell: a broker that stops during a handshake causes the same codes.
"""


def build_properties(login: Login, supply_token: Callable[[], tuple[str, float]] | None = None) -> dict[str, object]:
    """Return the configuration properties of a login.

    Args:
        login: the login.
        supply_token: returns an access token and its end as Unix time, without blocking. Only OAUTHBEARER needs it.
    """
    if login == Login():
        return {}
    properties: dict[str, object] = {"security.protocol": login.protocol}
    if tls := login.tls:
        properties |= {"ssl.ca.pem": tls.ca, "ssl.certificate.pem": tls.certificate, "ssl.key.pem": tls.key}
    match login.sasl:
        case Password(mechanism, username, password):
            properties |= {"sasl.mechanism": mechanism, "sasl.username": username, "sasl.password": password}
        case OAuthBearer(extensions=extensions) as sasl:
            assert supply_token is not None, "OAUTHBEARER needs tokens"
            principal_and_extensions = ("", dict(extensions)) if extensions else ()
            properties["sasl.mechanism"] = sasl.mechanism
            properties["oauth_cb"] = lambda _config: (*supply_token(), *principal_and_extensions)
        case None:
            pass
    return {name: value for name, value in properties.items() if value is not None}
