"""Configures the login of librdkafka's clients, and recognizes its failure."""

import re
import weakref
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from sharedlogkv.inputs.files import offer_as_file
from sharedlogkv.kafka.login import Login, OAuthBearer, Password, Tls
from sharedlogkv.kafka.trust import choose_bundle

LOGIN_FAILURE: Final = re.compile(
    r"certificate verify failed"
    r"|(sslv3|ssl/tls|tlsv13?) alert (?!user cancel|internal error)"
    r"|mechanism handshake failed: Broker:"
    r"|SASL authentication error: (?!.*failed: Local:)"
)
"""Matches librdkafka's messages about a rejected certificate or login.

Its error codes do not tell: a broker that stops during a handshake causes the same codes.
"""


class _TemporaryPath(str):  # noqa: SLOT000 # it needs weak references
    """The path of a file that exists for as long as this object."""


def _offer_cas(tls: Tls) -> str:
    """Return the value of `ssl.ca.location`. librdkafka's `ssl.ca.pem` does not read OpenSSL's trust settings."""
    if not (bundle := choose_bundle(tls)):
        return str(Path(__file__).parent)  # a folder without CAs, because librdkafka refuses an empty file
    files = ExitStack()
    path = _TemporaryPath(files.enter_context(offer_as_file(bundle)))
    weakref.finalize(path, files.close)
    return path


def build_properties(login: Login, supply_token: Callable[[], tuple[str, float]] | None = None) -> dict[str, object]:
    """Return the configuration properties of a login. Keep them until the client exists. This may block.

    Args:
        login: the login.
        supply_token: returns an access token and its end as Unix time, without blocking. Only OAUTHBEARER needs it.
    """
    if login == Login():
        return {}
    properties: dict[str, object] = {"security.protocol": login.protocol}
    if tls := login.tls:
        properties |= {
            "ssl.ca.location": _offer_cas(tls),
            "ssl.certificate.pem": tls.certificate,
            "ssl.key.pem": tls.key,
        }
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
