"""Tokens for Amazon MSK. A token is a URL that AWS's signer has signed with temporary or permanent credentials.

Nothing here looks for credentials. The signer's own ways to find them, and botocore's client for STS, read the
variables and files of the process. Only `ambient` may do that.
"""

import logging
import math
import os
import time
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from xml.etree import ElementTree

from aws_msk_iam_sasl_signer import MSKAuthTokenProvider
from botocore.credentials import CredentialProvider, Credentials

from sharedlogkv.inputs.files import read_file
from sharedlogkv.kafka.access_token import MALFORMED, AccessToken
from sharedlogkv.kafka.endpoint import Endpoint
from sharedlogkv.kafka.errors import NoToken
from sharedlogkv.kafka.login import AwsIam

# At debug level, botocore logs session tokens and signatures. Its warnings quote responses.
logging.getLogger("botocore").setLevel(logging.CRITICAL)


class _GivenCredentials(CredentialProvider):
    def __init__(self, credentials: Credentials) -> None:
        self._credentials = credentials

    def load(self) -> Credentials:
        return self._credentials


def sign(region: str, credentials: Credentials, *, expires_at: float = math.inf) -> AccessToken:
    """Return a token that does not outlive its credentials, which end at the Unix time `expires_at`."""
    provider = _GivenCredentials(credentials)
    text, end_ms = MSKAuthTokenProvider.generate_auth_token_from_credentials_provider(region, provider)
    return AccessToken(text, min(end_ms / 1000, expires_at) - time.time())


def request_token(login: AwsIam, region: str, identity_token: str, timeout_seconds: float) -> AccessToken:
    """Return a token of the role, with credentials from AssumeRoleWithWebIdentity.

    The session's name never changes. It is part of the principal, and MSK refuses another principal when a connection
    logs in again. This blocks, and raises the errors of `Endpoint.post`.
    """
    endpoint = _find_sts(region, timeout_seconds)
    form = {
        "Action": "AssumeRoleWithWebIdentity",
        "Version": "2011-06-15",
        "RoleArn": login.role_arn,
        "RoleSessionName": login.session_name,
        "WebIdentityToken": identity_token,
    }
    body = endpoint.post_form(form)
    with suppress(*MALFORMED):
        document = ElementTree.fromstring(body)
        key_id, key, session_token, end = (
            document.findtext(f".//{{*}}Credentials/{{*}}{name}", "").strip()
            for name in ("AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration")
        )
        return sign(region, Credentials(key_id, key, session_token), expires_at=datetime.fromisoformat(end).timestamp())
    raise NoToken(f"{endpoint} answers without valid credentials")


def _find_sts(region: str, timeout_seconds: float) -> Endpoint:
    """Return the endpoint of the region, or the endpoint that AWS's usual variables name."""
    domain = "amazonaws.com.cn" if region.startswith("cn-") else "amazonaws.com"
    url = os.getenv("AWS_ENDPOINT_URL_STS") or os.getenv("AWS_ENDPOINT_URL") or f"https://sts.{region}.{domain}"
    bundle = os.getenv("AWS_CA_BUNDLE")
    return Endpoint("AWS STS at", url, timeout_seconds, read_file(Path(bundle)) if bundle else None)
