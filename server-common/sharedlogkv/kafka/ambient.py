"""Tokens from the default credentials of AWS or Google: the process's variables, its files, or its machine.

The operator must not import this module, because it would lend its own identity to a store. The libraries' errors may
quote a response or a program's output, so messages have only their kind.
"""

import logging
import math
import os
import time
from datetime import UTC
from typing import TYPE_CHECKING, Any, Final

from sharedlogkv.kafka import google_iam
from sharedlogkv.kafka.access_token import AccessToken
from sharedlogkv.kafka.errors import ClientRefused, EndpointUnavailable, NoIdentity
from sharedlogkv.kafka.login import AwsIam, Google
from sharedlogkv.network.blocking import find_failed_step

if TYPE_CHECKING:
    from botocore.credentials import Credentials

PRINCIPAL_VARIABLE: Final = "GOOGLE_MANAGED_KAFKA_AUTH_PRINCIPAL"
"""Google's own clients read it too."""


class AmbientCredentials:
    """The default credentials of this process. Only one thread may use an instance at a time."""

    def __init__(self) -> None:
        self._aws: dict[AwsIam, Credentials] = {}

    def request_aws_token(self, login: AwsIam, region: str, timeout_seconds: float) -> AccessToken:
        """Return a token for MSK. This blocks, and raises `NoToken`."""
        # ruff: noqa: PLC0415 # a replica loads only the library of its own cloud
        from botocore import exceptions
        from botocore.credentials import Credentials, RefreshableCredentials
        from botocore.parsers import ResponseParserError

        from sharedlogkv.kafka import aws_iam

        try:
            found = self._aws.get(login) or _find_aws_credentials(login, region, timeout_seconds)
            keys = found.get_frozen_credentials()
        except exceptions.ClientError as error:
            answer = f"AWS answers {error.operation_name} with {error.response.get('Error', {}).get('Code')}"
            is_passing = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0) >= 500
            raise (EndpointUnavailable if is_passing else ClientRefused)(answer) from None
        except (exceptions.ConnectionError, exceptions.HTTPClientError, ResponseParserError) as error:
            raise EndpointUnavailable(f"AWS does not answer ({_name_cause(error)})") from None
        except (exceptions.BotoCoreError, RuntimeError) as error:  # the latter is for expired credentials
            raise NoIdentity(
                f"there are no usable AWS credentials ({type(error).__name__}); "
                "`aws sts get-caller-identity` must work here, or give a role and a token file"
            ) from None
        expires_at = math.inf
        if isinstance(found, RefreshableCredentials):
            # New credentials would get a new session name, and MSK would refuse the next login of open connections.
            # Permanent keys are looked up each time, because their file may change.
            self._aws = {login: found}
            expires_at = found._expiry_time.timestamp()  # type: ignore[attr-defined] # botocore has no public way
        credentials = Credentials(keys.access_key or "", keys.secret_key or "", keys.token)
        return aws_iam.sign(region, credentials, expires_at=expires_at)

    def request_google_token(self, login: Google, timeout_seconds: float) -> AccessToken:
        """Return a token for Google's Kafka. This blocks, and raises `NoToken`."""
        import google.auth
        from google.auth import exceptions
        from google.auth.transport.requests import Request

        from sharedlogkv.network.sdk_pools import adapt_pools

        for name in ("google.auth", "google.oauth2"):  # they log requests and responses
            logging.getLogger(name).setLevel(logging.CRITICAL)

        class BoundedRequest(Request):
            def __call__(self, *arguments: Any, **options: Any) -> Any:
                options.setdefault("timeout", timeout_seconds)
                return super().__call__(*arguments, **options)  # type: ignore[no-untyped-call] # it has no types

        request: Any = BoundedRequest()
        for adapter in request.session.adapters.values():
            adapter.poolmanager.pool_classes_by_scheme = adapt_pools(adapter.poolmanager.pool_classes_by_scheme)
        credentials: Any  # Each kind has other attributes.
        try:
            credentials, _ = google.auth.default(scopes=[google_iam.SCOPE], request=request)
            credentials.refresh(request)
        except exceptions.DefaultCredentialsError:
            raise NoIdentity(
                "there are no usable Google credentials; set GOOGLE_APPLICATION_CREDENTIALS, "
                "or give a workload identity provider and a token file"
            ) from None
        except exceptions.GoogleAuthError as error:
            if error.retryable or isinstance(error, exceptions.TransportError):
                raise EndpointUnavailable(f"Google does not answer ({_name_cause(error)})") from None
            raise ClientRefused(f"Google rejects the default credentials ({type(error).__name__})") from None
        token = AccessToken(credentials.token, credentials.expiry.replace(tzinfo=UTC).timestamp() - time.time())
        if email := login.service_account_email:
            return google_iam.wrap(google_iam.impersonate(token, email, timeout_seconds), email)
        principal = os.getenv(PRINCIPAL_VARIABLE) or getattr(credentials, "service_account_email", None) or ""
        if "@" not in principal and not principal.startswith("principal://"):  # GKE may name only its pool
            raise NoIdentity(f"the Google credentials name no principal; set {PRINCIPAL_VARIABLE} to its email address")
        return google_iam.wrap(token, principal)


def _name_cause(error: Exception) -> str:
    return str(find_failed_step(error) or type(error).__name__)


def _find_aws_credentials(login: AwsIam, region: str, timeout_seconds: float) -> "Credentials":
    """Return the credentials of the default chain or the profile, or of the role that they assume."""
    from botocore.config import Config
    from botocore.credentials import AssumeRoleCredentialFetcher, DeferredRefreshableCredentials, RefreshableCredentials
    from botocore.exceptions import NoCredentialsError

    from sharedlogkv.network.aws_session import AwsSession

    session = AwsSession(profile=login.profile)
    session.set_config_variable("region", login.sts_region or session.get_config_variable("region") or region)
    limits = Config(connect_timeout=timeout_seconds, read_timeout=timeout_seconds, retries={"total_max_attempts": 1})
    session.set_default_client_config(limits)
    credentials: Credentials | None = session.get_credentials()
    if credentials is None:
        raise NoCredentialsError
    if isinstance(credentials, RefreshableCredentials):
        # botocore's default class hides a failed refresh, and then returns expired keys for a minute or more.
        refresh = credentials._refresh_using  # type: ignore[attr-defined] # botocore has no public way
        credentials = DeferredRefreshableCredentials(refresh, credentials.method)
    if login.role_arn is None:
        return credentials
    arguments = {"RoleSessionName": login.session_name}
    fetcher = AssumeRoleCredentialFetcher(session.create_client, credentials, login.role_arn, arguments)
    return DeferredRefreshableCredentials(fetcher.fetch_credentials, "assume-role")
