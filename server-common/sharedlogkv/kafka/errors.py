"""The reasons why there is no access token. No message quotes a token, a secret or a response."""


class NoToken(ConnectionError):
    """The source gives no token. Unless a subclass says otherwise, the URL of its endpoint is wrong."""

    def __init__(self, message: str = "", *, http_status: int | None = None) -> None:
        super().__init__(message)
        self.http_status = http_status


class EndpointUnavailable(NoToken):
    """The token endpoint is unhealthy or did not answer. Another attempt may succeed."""


class EndpointUntrusted(NoToken):
    """The certificate of the token endpoint is not valid, so it did not get the secret."""


class ClientRefused(NoToken):
    """The token endpoint rejects the credentials, or the scope, role or account that they ask for."""


class NoIdentity(NoToken):
    """The login lacks a setting or usable credentials, so no request was sent."""
