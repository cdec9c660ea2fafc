"""Gives the access tokens of `sharedlogkv.oauth` to the Kafka clients. All clients of a replica share one token."""

import time
from dataclasses import dataclass
from pathlib import Path

from sharedlogkv import oauth
from sharedlogkv.inputs.files import read_file


@dataclass(frozen=True, slots=True)
class TokenEndpoint:
    """The https URL of a token endpoint, the scope to ask for, and a PEM file of CAs (None for the system's CAs)."""

    url: str
    scope: str | None = None
    ca_file: Path | None = None

    def request_token(self, client_id: str, secret: str) -> oauth.AccessToken:
        """Return a new token, with the current CAs of the file. This blocks.

        Raises:
            UnusableFile: the file of the CAs can't be used.
            NoToken: the endpoint gives no token.
        """
        authorities = None if self.ca_file is None else read_file(self.ca_file)
        return oauth.request_token(
            self.url, client_id=client_id, secret=secret, scope=self.scope, authorities=authorities
        )


class TokenRenewer(oauth.TokenSource):
    """A `TokenSource` that librdkafka can use."""

    def supply_librdkafka(self, _config: str) -> tuple[str, float]:
        """Return the newest token at once; this is librdkafka's `oauth_cb`.

        The stated end of the token is a second away, so librdkafka asks each second. It also gets an expired token,
        because after an error it would not ask for ten seconds.
        """
        return self.peek(), time.time() + 1
