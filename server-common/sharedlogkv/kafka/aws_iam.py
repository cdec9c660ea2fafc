"""Tokens for Amazon MSK. A token is a URL that AWS's signer has signed with temporary or permanent credentials.

Nothing here looks for credentials. The signer's own ways to find them, and botocore's client for STS, read the
variables and files of the process. Only `ambient` may do that.
"""

import logging
import math
import os
import threading
import time
from contextlib import suppress
from datetime import datetime
from functools import lru_cache
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit
from xml.etree import ElementTree

from aws_msk_iam_sasl_signer import MSKAuthTokenProvider
from botocore import UNSIGNED
from botocore.config import Config
from botocore.credentials import CredentialProvider, Credentials
from botocore.exceptions import BotoCoreError
from botocore.session import Session

from sharedlogkv.inputs.files import read_file
from sharedlogkv.kafka.access_token import MALFORMED, AccessToken
from sharedlogkv.kafka.endpoint import Endpoint
from sharedlogkv.kafka.errors import NoIdentity, NoToken
from sharedlogkv.kafka.login import AwsIam

# At debug level, botocore logs session tokens and signatures. Its warnings quote responses.
logging.getLogger("botocore").setLevel(logging.CRITICAL)

_choosing: Final = threading.Lock()
"""The SDK's tables take megabytes, so only one thread loads them at a time."""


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
    endpoint = _find_sts(login.sts_region or region, timeout_seconds)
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
    fips, dual_stack = (os.getenv(f"AWS_USE_{name}_ENDPOINT", "").lower() == "true" for name in ("FIPS", "DUALSTACK"))
    url = os.getenv("AWS_ENDPOINT_URL_STS") or os.getenv("AWS_ENDPOINT_URL")
    if not url:
        with _choosing:
            url = _choose_url(region, fips=fips, dual_stack=dual_stack)
    bundle = os.getenv("AWS_CA_BUNDLE")
    return Endpoint("AWS STS at", url, timeout_seconds, read_file(Path(bundle)) if bundle else None)


@lru_cache(maxsize=64)
def _choose_url(region: str, *, fips: bool, dual_stack: bool) -> str:
    """Return the URL of STS by the SDK's rules. This reads no profile and no credentials, and sends nothing."""
    fixed = {
        "profile": None,
        "config_file": os.devnull,
        "credentials_file": os.devnull,
        "defaults_mode": "legacy",  # the mode `auto` asks the machine's metadata service
        "sts_regional_endpoints": "regional",
    }
    session = Session({name: (None, None, value, None) for name, value in fixed.items()})
    config = Config(signature_version=UNSIGNED, use_fips_endpoint=fips, use_dualstack_endpoint=dual_stack)
    try:
        client: Any = session.create_client("sts", region, config=config)
        url = client.generate_presigned_url("get_caller_identity")  # `client.meta.endpoint_url` follows older rules
    except BotoCoreError as error:
        raise NoIdentity(f"AWS's SDK finds no STS in {region}: {error}; set AWS_ENDPOINT_URL_STS") from error
    return f"https://{urlsplit(url).netloc}"
