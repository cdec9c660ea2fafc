"""Keeps the access token of a login valid."""

import asyncio
import logging
import math
import threading
import time
from collections.abc import Callable
from typing import Final, NamedTuple, Protocol

from sharedlogkv.kafka import google_iam, oauth
from sharedlogkv.kafka.access_token import AccessToken, parse_issued_token
from sharedlogkv.kafka.errors import EndpointUnavailable, NoIdentity, NoToken
from sharedlogkv.kafka.login import (
    AwsIam,
    GivenToken,
    Google,
    IdentityToken,
    OAuthClient,
    TokenOrigin,
    find_aws_region,
    needs_ambient_credentials,
)
from sharedlogkv.network.blocking import report_wait
from sharedlogkv.network.steps import STEP_SECONDS

logger = logging.getLogger(__name__)

RETRY_SECONDS: Final = 2.0
POLL_SECONDS: Final = 0.02

USABLE_RATIO: Final = 0.9
"""The share of its lifetime in which a token is used. The rest is for the login and the request."""

HANG_SECONDS: Final = 30.0
"""A longer request counts as an outage, and goes on. No timeout covers a program that a cloud's library runs."""

UNUSED_SECONDS: Final = 60.0
"""A source that no client has asked for this time has no problem. The login may no longer need tokens."""


class Ambient(Protocol):
    """The methods of `ambient.AmbientCredentials`, which the operator must not import."""

    def request_aws_token(self, login: AwsIam, region: str, timeout_seconds: float) -> AccessToken:
        """Return a token for MSK."""
        ...

    def request_google_token(self, login: Google, timeout_seconds: float) -> AccessToken:
        """Return a token for Google's Kafka."""
        ...


class Outage(NamedTuple):
    """The cause of failing renewals, and the time since the first of them."""

    cause: str
    seconds: float


class TokenSource:
    """Keeps an access token, and renews it as long as clients ask for it. Any thread may use it.

    The renewal runs in a thread, so a slow token endpoint delays no client while the old token is valid. The old token
    also outlasts a failed renewal.

    Args:
        request: returns a new token, or raises `OSError`.
        clock: returns the time in seconds.
    """

    def __init__(self, request: Callable[[], AccessToken], *, clock: Callable[[], float] = time.monotonic) -> None:
        self._request = request
        self._clock = clock
        self._asked_at = -math.inf
        self._renewing = threading.Lock()  # only its holder changes the following fields
        self._token = ""
        self._awaited_step = ""
        self._failure: OSError | None = None
        self._requested_at = self._failing_since = math.inf
        self._has_failed_again = False
        self._renew_at = self._usable_until = -math.inf

    @property
    def problem(self) -> str:
        """The reason why there is no valid token; empty if there is one."""
        if self._is_valid() or self._is_unused():
            return ""
        return str(self.explain_wait())

    def explain_wait(self, service: str = "the token endpoint") -> OSError:
        """Return the error for a caller whose time is up: the last failure, or else the step that is slow."""
        step = self._awaited_step
        return self._failure or EndpointUnavailable(f"{service} has not answered yet" + (step and f": {step}"))

    @property
    def outage(self) -> Outage | None:
        """The failure of the renewals, even if the token is still valid. A single failure counts only without one."""
        now, failure = self._clock(), self._failure
        if self._is_unused():
            return None
        if failure is not None and (self._has_failed_again or not self._is_valid()):
            return Outage(str(failure), max(0.0, now - self._failing_since))
        seconds = now - self._requested_at
        return Outage("the request for a token does not end", seconds) if seconds > HANG_SECONDS else None

    def peek(self) -> str:
        """Return the newest token at once, even if it has expired. Start a renewal if one is due."""
        self._asked_at = now = self._clock()
        if now >= self._renew_at and self._renewing.acquire(blocking=False):
            try:
                threading.Thread(target=self._renew, name="renew token", daemon=True).start()
            except RuntimeError:  # there are too many threads; the next call tries again
                self._renewing.release()
        return self._token

    async def get(self, *, awaits_retry: bool = False) -> str:
        """Return a valid token. This waits only if there is none, and the last request has not failed.

        A caller that asks rarely sets `awaits_retry`, so that it does not get the failure of an old request.

        Raises:
            OSError: the failure of the last request, if there is no valid token.
        """
        while True:
            self.peek()
            is_renewing, failure = self._renewing.locked(), self._failure
            if self._is_valid():
                return self._token
            if failure is not None and not (awaits_retry and is_renewing):
                raise failure.with_traceback(None)
            await asyncio.sleep(POLL_SECONDS)

    def _is_valid(self) -> bool:
        return self._clock() < self._usable_until

    def _is_unused(self) -> bool:
        return self._clock() > self._asked_at + UNUSED_SECONDS

    def _renew(self) -> None:
        self._requested_at = began = self._clock()
        report_wait.set(self._note_wait)
        try:
            token = self._request()
            usable_until = began + token.lifetime_seconds * USABLE_RATIO
            if self._clock() >= usable_until:
                raise NoToken("the token endpoint gives tokens that expire before they arrive")
        except OSError as error:
            self._note_failure(error)
        except Exception as error:  # noqa: BLE001 # A library's error must reach the callers. Its text may have a secret.
            self._note_failure(NoToken(f"the request for a token has failed ({type(error).__name__})"))
        else:
            if self._failure is not None:
                logger.info("the token endpoint gives Kafka access tokens again")
            self._token, self._usable_until = token.text, usable_until
            self._renew_at = began + min(token.lifetime_seconds / 2, token.renewal_limit_seconds)
            self._failure, self._failing_since = None, math.inf
        finally:
            self._requested_at = math.inf
            self._renewing.release()

    def _note_wait(self, message: str) -> None:
        self._awaited_step = message

    def _note_failure(self, error: OSError) -> None:
        if str(error) != str(self._failure):
            logger.warning("the request for a Kafka access token has failed", extra={"detail": str(error)})
        now = self._clock()
        self._has_failed_again, self._failing_since = self._failure is not None, min(self._failing_since, now)
        self._renew_at, self._failure = now + RETRY_SECONDS, error


def create_token_source(
    read_origin: Callable[[], TokenOrigin],
    *,
    bootstrap_servers: str,
    read_identity_token: Callable[[], str] | None = None,
    ambient: Ambient | None = None,
    timeout_seconds: float = STEP_SECONDS,
    clock: Callable[[], float] = time.monotonic,
) -> TokenSource:
    """Return the source of a login's tokens. Each renewal calls the functions in its thread; they may raise `OSError`.

    Args:
        read_origin: returns the current settings and secrets.
        bootstrap_servers: the addresses of the brokers, which may name an AWS region.
        read_identity_token: returns the current `IdentityToken`. If this token goes to the brokers as it is, the
            function is called every few seconds.
        ambient: the credentials of the process. Without them, a login that needs them fails with `NoIdentity`.
        timeout_seconds: the limit of each handshake with an endpoint, and of its silence.
        clock: returns the time in seconds.
    """
    encoding = oauth.EncodingChoice()

    def read_identity() -> AccessToken:
        if read_identity_token is None:
            raise NoIdentity("the login needs the token of a service account, and none is given")
        return parse_issued_token(read_identity_token())

    def require_ambient(cloud: str, remedy: str) -> Ambient:
        if ambient is None:
            raise NoIdentity(f"the login may not use the {cloud} credentials of this process; give {remedy}")
        return ambient

    def request() -> AccessToken:
        origin = read_origin()
        is_ambient = needs_ambient_credentials(origin, has_identity_token=read_identity_token is not None)
        match origin:
            case IdentityToken():
                return read_identity()
            case GivenToken(text):
                return parse_issued_token(text)
            case OAuthClient():
                return oauth.request_token(origin, lambda: read_identity().text, timeout_seconds, encoding)
            case Google() if is_ambient:
                credentials = require_ambient("Google", "a workload identity provider")
                return credentials.request_google_token(origin, timeout_seconds)
            case Google():
                return google_iam.request_token(origin, read_identity().text, timeout_seconds)
            case AwsIam() if is_ambient:
                credentials = require_ambient("AWS", "a role for the service account, and no profile")
                return credentials.request_aws_token(origin, _choose_region(origin, bootstrap_servers), timeout_seconds)
            case AwsIam():
                from sharedlogkv.kafka import aws_iam  # noqa: PLC0415 # only this login waits for AWS's libraries

                region = _choose_region(origin, bootstrap_servers)
                return aws_iam.request_token(origin, region, read_identity().text, timeout_seconds)

    return TokenSource(request, clock=clock)


def _choose_region(login: AwsIam, bootstrap_servers: str) -> str:
    region = login.region or find_aws_region(bootstrap_servers)
    if region is None:
        raise NoIdentity("the brokers' host names name no AWS region; give the region of the cluster")
    return region
