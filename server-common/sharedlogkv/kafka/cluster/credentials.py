"""The credentials for one connection."""

import ssl
from dataclasses import dataclass, field

from sharedlogkv.kafka.login import Login


@dataclass(frozen=True, slots=True)
class Credentials:
    """A login that is ready for use. The default is a plain connection.

    Attributes:
        login: the login.
        context: has the certificates of `login.tls`; None without TLS.
        token: a valid access token, if the login uses OAUTHBEARER.
    """

    login: Login = field(default_factory=Login)
    context: ssl.SSLContext | None = None
    token: str = field(default="", repr=False)
