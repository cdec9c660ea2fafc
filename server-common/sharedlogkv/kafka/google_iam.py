"""Tokens for Google's Managed Service for Apache Kafka. Nothing here looks for credentials.

A token has the shape of a JWT, with a Google access token in place of the signature. Source: `GcpLoginCallbackHandler`
and `kafka_gcp_credentials_server.py` in github.com/googleapis/managedkafka.
"""

import base64
import json
import os
import time
from contextlib import suppress
from datetime import datetime
from typing import Final

from sharedlogkv.kafka.access_token import MALFORMED, AccessToken, read_claims
from sharedlogkv.kafka.endpoint import Endpoint, encode_form
from sharedlogkv.kafka.errors import NoIdentity, NoToken
from sharedlogkv.kafka.login import Google
from sharedlogkv.kafka.oauth import send_grant

SCOPE: Final = "https://www.googleapis.com/auth/cloud-platform"


def wrap(token: AccessToken, principal: str) -> AccessToken:
    """Return Kafka's token for an access token of the principal."""
    now = time.time()
    header = {"typ": "JWT", "alg": "GOOG_OAUTH2_TOKEN"}
    end = int(now + token.lifetime_seconds)
    claims = {"exp": end, "iat": int(now), "iss": "Google", "scope": "kafka", "sub": principal}
    parts = (json.dumps(header), json.dumps(claims), token.text)
    return AccessToken(
        ".".join(base64.urlsafe_b64encode(part.encode()).decode().rstrip("=") for part in parts), end - now
    )


def request_token(login: Google, identity_token: str, timeout_seconds: float) -> AccessToken:
    """Return a token by workload identity federation (RFC 8693). This blocks, and raises as `Endpoint.post` does."""
    principal = login.service_account_email or _name_federated_principal(login.audience or "", identity_token)
    origin = os.getenv("SLKV_GOOGLE_STS_URL") or "https://sts.googleapis.com"
    form = {
        "grant_type": "urn:ietf:params:oauth:grant-type:token-exchange",
        "audience": login.audience,
        "scope": SCOPE,
        "requested_token_type": "urn:ietf:params:oauth:token-type:access_token",
        "subject_token": identity_token,
        "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
    }
    token = send_grant(Endpoint("Google STS at", f"{origin.rstrip('/')}/v1/token", timeout_seconds), encode_form(form))
    return wrap(impersonate(token, principal, timeout_seconds) if login.service_account_email else token, principal)


def impersonate(token: AccessToken, email: str, timeout_seconds: float) -> AccessToken:
    """Return an access token of a service account. This blocks, and raises the errors of `Endpoint.post`."""
    origin = os.getenv("SLKV_GOOGLE_IAM_CREDENTIALS_URL") or "https://iamcredentials.googleapis.com"
    url = f"{origin.rstrip('/')}/v1/projects/-/serviceAccounts/{email}:generateAccessToken"
    endpoint = Endpoint("Google IAM at", url, timeout_seconds)
    headers = {"Authorization": f"Bearer {token.text}", "Content-Type": "application/json"}
    body = endpoint.post(json.dumps({"scope": [SCOPE]}), headers)
    with suppress(*MALFORMED):
        response = json.loads(body)
        end = datetime.fromisoformat(response["expireTime"]).timestamp()
        return AccessToken(response["accessToken"], end - time.time())
    raise NoToken(f"{endpoint} answers without a valid access token")


def _name_federated_principal(provider: str, identity_token: str) -> str:
    """Return the principal in the provider's pool. The provider must map `google.subject` to `assertion.sub`."""
    pool, is_in_pool, _ = provider.partition("/providers/")
    subject = read_claims(identity_token).get("sub")
    if not (is_in_pool and subject):
        raise NoIdentity("the token and the provider name no principal; give the email of a Google service account")
    return f"principal:{pool}/subject/{subject}"
