"""A bearer token with its lifetime, and the claims of a token that is a JWT."""

import base64
import json
import math
import re
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from sharedlogkv.kafka.errors import NoIdentity

DEFAULT_LIFETIME_SECONDS: Final = 60.0
"""The lifetime of a token that does not state its end."""

RENEWAL_LIMIT_SECONDS: Final = 300.0
"""A token is renewed after half of its lifetime, or after this time. So a token that Kafka rejects does not stay."""

REREAD_SECONDS: Final = 2.0
"""The same limit for a token that another program renews. The kubelet does so only after 80% of the lifetime."""

MALFORMED: Final = (AttributeError, LookupError, OverflowError, RecursionError, SyntaxError, TypeError, ValueError)
"""The errors of reading a JSON or XML document that has another form than expected."""

_TOKEN: Final = re.compile(r"[-A-Za-z0-9._~+/]+=*")
"""RFC 6750, section 2.1."""


@dataclass(frozen=True, slots=True)
class AccessToken:
    """A token, and the time for which it is valid. The constructor raises `ValueError` if either is malformed."""

    text: str = field(repr=False)
    lifetime_seconds: float
    renewal_limit_seconds: float = RENEWAL_LIMIT_SECONDS

    def __post_init__(self) -> None:
        if not _TOKEN.fullmatch(self.text) or not math.isfinite(self.lifetime_seconds):
            raise ValueError("this is no bearer token")


def parse_issued_token(text: str) -> AccessToken:
    """Return a token that another program has issued, with the time until its claim `exp`.

    Raises:
        NoIdentity: the text is no token, or the token has expired.
    """
    if (lifetime_seconds := read_remaining_seconds(text)) is None:
        lifetime_seconds = DEFAULT_LIFETIME_SECONDS
    if lifetime_seconds <= 0:
        raise NoIdentity("the given token has expired; check the program that renews it, and this machine's clock")
    try:
        return AccessToken(text, lifetime_seconds, REREAD_SECONDS)
    except ValueError:
        raise NoIdentity("the given token is empty or malformed; give only the token, without JSON or quotes") from None


def read_remaining_seconds(text: str) -> float | None:
    """Return the time until a JWT's claim `exp`, by this machine's clock; None for a token without this claim."""
    with suppress(*MALFORMED):
        if isinstance(end := read_claims(text)["exp"], int | float) and math.isfinite(end):
            return end - time.time()
    return None


def read_claims(text: str) -> Mapping[str, object]:
    """Return the claims of a JWT without verifying them. Another kind of token has no claims."""
    with suppress(*MALFORMED):
        _, payload, _ = text.split(".")
        return {**json.loads(base64.urlsafe_b64decode(payload + "=="))}
    return {}
