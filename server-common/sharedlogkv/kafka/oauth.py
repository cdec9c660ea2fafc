"""Gets access tokens with the client credentials grant (RFC 6749, section 4.4)."""

import base64
import json
import secrets
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Final
from urllib.parse import quote_plus

from sharedlogkv.inputs.files import Content
from sharedlogkv.kafka.access_token import DEFAULT_LIFETIME_SECONDS, MALFORMED, AccessToken, parse_issued_token
from sharedlogkv.kafka.endpoint import Endpoint
from sharedlogkv.kafka.errors import NoIdentity, NoToken
from sharedlogkv.kafka.login import ClientSecret, GivenToken, IdentityToken, OAuthClient, SignedAssertion

ASSERTION_TYPE: Final = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"


def request_token(client: OAuthClient, read_identity_token: Callable[[], str], timeout_seconds: float) -> AccessToken:
    """Return a new token. This blocks, and raises the errors of `Endpoint.post`."""
    authorities = None if client.ca is None else Content("the CA of the token endpoint", client.ca.encode())
    endpoint = Endpoint("the token endpoint", client.token_url, timeout_seconds, authorities)
    form = {"grant_type": "client_credentials", "scope": client.scope}
    credential = client.credential
    if isinstance(credential, ClientSecret):
        pair = f"{quote_plus(client.client_id or '')}:{quote_plus(credential.text)}"
        return send_grant(endpoint, form, {"Authorization": f"Basic {base64.b64encode(pair.encode()).decode()}"})
    if isinstance(credential, IdentityToken):
        assertion = read_identity_token()
    elif isinstance(credential, GivenToken):
        assertion = parse_issued_token(credential.text).text
    else:
        assertion = _sign(credential, client)
    proof = {"client_id": client.client_id, "client_assertion_type": ASSERTION_TYPE, "client_assertion": assertion}
    return send_grant(endpoint, form | proof)


def send_grant(
    endpoint: Endpoint, form: Mapping[str, str | None], headers: Mapping[str, str] | None = None
) -> AccessToken:
    """Return the token of the response (RFC 6749, section 5.1). Some servers send `expires_in` as a string."""
    body = endpoint.post_form(form, {"Accept": "application/json", **(headers or {})})
    with suppress(*MALFORMED):
        response = json.loads(body)
        text, expires_in = response["access_token"], response.get("expires_in")
        return AccessToken(text, DEFAULT_LIFETIME_SECONDS if expires_in is None else float(expires_in))
    raise NoToken(f"{endpoint} answers without a valid access token")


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
        "exp": now + settings.lifetime_seconds,
        "jti": secrets.token_urlsafe(),
    }
    headers = {"kid": settings.key_id} if settings.key_id else None
    if claims["iss"] is None or claims["sub"] is None:
        raise NoIdentity("a signed client assertion needs a client id, or else an issuer and a subject")
    try:
        # `key_stores` has checked the key. Here, the check of a large RSA key would stop all threads for seconds.
        key: Any = load_pem_private_key(settings.key.encode(), None, unsafe_skip_rsa_key_validation=True)
        return jwt.encode(claims, key, settings.algorithm, headers)
    except (jwt.PyJWTError, TypeError, ValueError):
        raise NoIdentity(f"the key of the client assertion is no private key for {settings.algorithm}") from None
