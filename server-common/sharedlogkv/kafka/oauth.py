"""Gets access tokens with the client credentials grant (RFC 6749, section 4.4)."""

import base64
import json
import logging
import secrets
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote_plus

from sharedlogkv.inputs.files import Content
from sharedlogkv.kafka.access_token import (
    DEFAULT_LIFETIME_SECONDS,
    MALFORMED,
    AccessToken,
    parse_issued_token,
    read_remaining_seconds,
)
from sharedlogkv.kafka.endpoint import FORM_HEADERS, Endpoint, encode_form
from sharedlogkv.kafka.errors import EndpointUnavailable, NoIdentity, NoToken
from sharedlogkv.kafka.login import ClientSecret, Encoding, GivenToken, IdentityToken, OAuthClient, SignedAssertion

logger = logging.getLogger(__name__)

ASSERTION_TYPE: Final = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"
ACCEPT_JSON: Final = {"Accept": "application/json"}

PLAUSIBLE_SECONDS: Final = 2.0
"""If `exp` leaves a new token less time, this machine's clock is probably wrong. The brokers judge the token."""


@dataclass(slots=True)
class EncodingChoice:
    """The encoding to try first. An accepted encoding stays, because repeated refusals may lock a client."""

    first: Encoding | None = None
    is_accepted: bool = False


def request_token(
    client: OAuthClient,
    read_identity_token: Callable[[], str],
    timeout_seconds: float,
    choice: EncodingChoice | None = None,
) -> AccessToken:
    """Return a new token. This blocks, and raises the errors of `Endpoint.post`."""
    authorities = None if client.ca is None else Content("the CA of the token endpoint", client.ca.encode())
    endpoint = Endpoint("the token endpoint", client.token_url, timeout_seconds, authorities)
    match client.credential:
        case ClientSecret() as secret:
            token = _send_secret(endpoint, client, secret, choice or EncodingChoice())
        case IdentityToken():
            token = _send_assertion(endpoint, client, read_identity_token())
        case GivenToken(text):
            token = _send_assertion(endpoint, client, parse_issued_token(text).text)
        case settings:
            token = _send_assertion(endpoint, client, _sign(settings, client))
    if client.lifetime_limit_seconds is None:
        return token
    return replace(token, renewal_limit_seconds=min(token.renewal_limit_seconds, client.lifetime_limit_seconds / 2))


def send_grant(endpoint: Endpoint, form: str, headers: Mapping[str, str] = ACCEPT_JSON) -> AccessToken:
    """Return the token of the response (RFC 6749, section 5.1).

    It ends at `expires_in` or at its claim `exp`, whichever is earlier. Some servers send `expires_in` as a string.
    """
    body = endpoint.post(form, {**FORM_HEADERS, **headers})
    with suppress(*MALFORMED):
        response = json.loads(body)
        text, expires_in = response["access_token"], response.get("expires_in")
        lifetimes = [] if expires_in is None else [float(expires_in)]
        if (remaining_seconds := read_remaining_seconds(text) or 0) > PLAUSIBLE_SECONDS:
            lifetimes.append(remaining_seconds)
        return AccessToken(text, min(lifetimes, default=DEFAULT_LIFETIME_SECONDS))
    raise NoToken(f"{endpoint} answers without a valid access token", http_status=HTTPStatus.OK)


def _send_assertion(endpoint: Endpoint, client: OAuthClient, assertion: str) -> AccessToken:
    proof = {"client_id": client.client_id, "client_assertion_type": ASSERTION_TYPE, "client_assertion": assertion}
    return send_grant(endpoint, f"{_build_form(client, Encoding.URL)}&{encode_form(proof)}", _build_headers(client))


def _send_secret(endpoint: Endpoint, client: OAuthClient, secret: ClientSecret, choice: EncodingChoice) -> AccessToken:
    """Try each encoding that makes a different request."""
    requests: dict[tuple[str, str], Encoding] = {}
    for encoding in sorted(secret.encodings, key=lambda each: each is not choice.first):
        parts = client.client_id or "", secret.text
        pair = ":".join(quote_plus(part) if encoding is Encoding.URL else part.strip(" \t\r\n") for part in parts)
        requests.setdefault((_build_form(client, encoding), base64.b64encode(pair.encode()).decode()), encoding)
    failures: list[NoToken] = []
    for (form, credentials), encoding in requests.items():
        try:
            token = send_grant(endpoint, form, {**_build_headers(client), "Authorization": f"Basic {credentials}"})
        except NoToken as error:
            if not _may_be_about_encoding(error):
                if not choice.is_accepted:  # The encoding may still be the cause, so the next call uses the other.
                    choice.first = list(requests.values())[-1]
                raise
            failures.append(error)
            continue
        if failures:
            logger.warning(
                "the token endpoint takes the client secret in another form; see sasl.oauthbearer.header.urlencode",
                extra={"form": encoding.value},
            )
        choice.first, choice.is_accepted = encoding, True
        return token
    raise failures[0]


def _may_be_about_encoding(error: NoToken) -> bool:
    if isinstance(error, EndpointUnavailable):  # A server's URL decoder may fail at a stray percent sign.
        return error.http_status == HTTPStatus.INTERNAL_SERVER_ERROR
    return error.http_status is not None


def _build_form(client: OAuthClient, encoding: Encoding) -> str:
    """Return the grant's fields. An unchanged scope may have escapes and further fields, as in `a%20b&audience=c`."""
    form = encode_form({"grant_type": "client_credentials", "audience": client.audience})
    kept = "%+&=" if encoding is Encoding.NONE else ""
    return f"{form}&scope={quote_plus(client.scope, safe=kept)}" if client.scope else form


def _build_headers(client: OAuthClient) -> Mapping[str, str]:
    return ACCEPT_JSON if client.sends_accept_header else {}


def _sign(settings: SignedAssertion, client: OAuthClient) -> str:
    """Return a JWT with the claims of RFC 7523, section 3."""
    # ruff: noqa: PLC0415 # only this login waits for the libraries
    import jwt
    from cryptography.hazmat.primitives.serialization import load_pem_private_key

    now = int(time.time())
    claims = {
        "iss": settings.issuer or client.client_id,
        "sub": settings.subject or client.client_id,
        "aud": settings.audience or client.token_url,
        "iat": now,
        "nbf": now - settings.backdating_seconds,
        "exp": now + settings.lifetime_seconds,
        "jti": secrets.token_urlsafe(),
    }
    headers = dict(settings.thumbprints) | ({"kid": settings.key_id} if settings.key_id else {})
    if claims["iss"] is None or claims["sub"] is None:
        raise NoIdentity("a signed client assertion needs a client id, or else an issuer and a subject")
    try:
        # `key_stores` has checked the key. Here, the check of a large RSA key would stop all threads for seconds.
        key: Any = load_pem_private_key(settings.key.encode(), None, unsafe_skip_rsa_key_validation=True)
        return jwt.encode(claims, key, settings.algorithm, headers)
    except (jwt.PyJWTError, TypeError, ValueError):
        raise NoIdentity(f"the key of the client assertion is no private key for {settings.algorithm}") from None
