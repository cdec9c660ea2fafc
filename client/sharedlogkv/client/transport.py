"""Sends requests to a store: endpoints, credentials, the consistency token, idempotency keys and retries."""

import asyncio
import contextlib
import io
import json
import logging
import random
import re
import ssl
import time
import uuid
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Self, TypeVar
from urllib.parse import quote

import aiohttp
from aiohttp.connector import Connection
from yarl import URL

from sharedlogkv.client.connector import Connector
from sharedlogkv.client.errors import (
    ConditionFailed,
    OutcomeUnknown,
    Refused,
    StoreError,
    Unavailable,
    build_error,
)
from sharedlogkv.client.model import NO_VERSION, Json, parse_token, to_bytes
from sharedlogkv.inputs.saved import to_utf8

logger: Final = logging.getLogger("sharedlogkv.client")

CONCURRENT_REQUESTS: Final = 100
"""Limit of concurrent calls. Further calls wait in a queue. Watches and keepalives bypass the queue."""

ATTEMPTS_PER_TIMEOUT: Final = 3
"""An attempt of a repeatable request gets a third of the timeout. If a replica hangs, time remains to try another."""

RESERVED_FRACTION: Final = 0.05
"""No retry begins in this last fraction of a call's timeout."""

LARGE_BODY_BYTES: Final = 1 << 20
"""A larger body is streamed after `100 Continue`. Otherwise a refusal could break the upload, and be lost with it."""

_KEY_PATH: Final = re.compile(r"/v1/kv(/|$)")
_NOT_TLS: Final = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
"""OpenSSL's reasons if the other side answers in plain text. The second one is from OpenSSL 3.2 on."""

_T = TypeVar("_T")


@dataclass(frozen=True, slots=True)
class Request:
    """An HTTP request. Parameters of the query that are None are left out."""

    method: str
    path: str
    query: Mapping[str, str | bytes | int | None] = field(default_factory=dict)
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes | None = None
    is_write: bool = False

    def with_idempotency_key(self) -> Self:
        """Return this request as a write that the store carries out at most once."""
        return replace(self, is_write=True, headers={**self.headers, "Idempotency-Key": uuid.uuid4().hex})

    @property
    def is_repeatable(self) -> bool:
        """True if the request may be sent again although an earlier attempt may have reached the store."""
        return not self.is_write or "Idempotency-Key" in self.headers

    @property
    def target(self) -> str:
        """The path and the percent-encoded query."""
        pairs = [
            f"{name}={value if isinstance(value, int) else percent_encode(value)}"
            for name, value in self.query.items()
            if value is not None
        ]
        return f"{self.path}?{'&'.join(pairs)}" if pairs else self.path


@dataclass(frozen=True, slots=True)
class Answer:
    """A successful HTTP response whose body has been read."""

    headers: Mapping[str, str]
    body: bytes

    @property
    def version(self) -> int:
        """The version in the ETag. The number in a weak ETag is an offset, which a later revision may equal."""
        tag = self.headers["ETag"]
        return NO_VERSION if tag.startswith("W/") else int(tag.strip('"'))

    def json(self) -> Json:
        """Parse the body."""
        document: Json = json.loads(self.body)
        return document


def percent_encode(data: str | bytes) -> str:
    """Return a key as one segment of a path, or as a value in a query."""
    return quote(to_bytes(data), safe="")


def backoff_seconds() -> Iterator[float]:
    """Yield pauses that double from 50 ms to 2 s. Jitter keeps clients from retrying at the same moment."""
    limit = 0.05
    while True:
        yield random.uniform(limit / 2, limit)
        limit = min(2 * limit, 2.0)


class Transport:
    """The connections to one store. Requests go to one endpoint until it fails, and then to the next.

    Attributes:
        token: the newest consistency token (`SLKV-Token`) of any answer. Every request sends it.
        lag_seconds: the last `SLKV-Lag-Ms`, converted to seconds.
        timeout_seconds: the time for one call with all its attempts.
    """

    def __init__(
        self,
        urls: Sequence[str],
        *,
        bearer_token: str | Callable[[], str] | None,
        tls: ssl.SSLContext | None,
        timeout_seconds: float,
        server_name: str | None = None,
    ) -> None:
        parsed = [URL(url) for url in urls]
        if not parsed or any(url.scheme not in ("http", "https") or not url.host for url in parsed):
            raise ValueError(
                "a store needs at least one URL, and each must be host:port, or begin with http:// or https://"
            )
        if any(url.user or url.password or url.query_string for url in parsed):
            raise ValueError("the URL of a store has no credentials and no query; use bearer_token")
        if any(_KEY_PATH.search(url.path) or url.fragment for url in parsed):
            raise ValueError("the URL of a store ends before /v1/kv and has no fragment; pass the key by itself")
        for host in (url.raw_host or "" for url in parsed):
            try:
                host.encode("idna")  # as the resolver does later
            except UnicodeError as error:
                raise ValueError(f"{host!r} is not a host name: a part between dots is empty or too long") from error
        self._urls = [str(url).rstrip("/") for url in parsed]
        self._endpoint = 0
        self._bearer_token = bearer_token
        self._tls = tls
        self._server_name = server_name
        self._sessions: dict[bool, aiohttp.ClientSession] = {}
        self._request_slots = asyncio.Semaphore(CONCURRENT_REQUESTS)
        self.token: str | None = None
        self.lag_seconds: float | None = None
        self.timeout_seconds = timeout_seconds

    def open(self) -> None:
        """Create two sessions: one keeps its connections, and one opens a new connection for each request."""
        self._sessions = {
            is_pooled: aiohttp.ClientSession(
                connector=Connector(limit=0, force_close=not is_pooled, ssl=self._tls or True),
                timeout=aiohttp.ClientTimeout(),
                cookie_jar=aiohttp.DummyCookieJar(),
                response_class=_EvictingResponse,
            )
            for is_pooled in (True, False)
        }

    async def close(self) -> None:
        """Close all connections."""
        sessions, self._sessions = self._sessions, {}
        for session in sessions.values():
            await session.close()

    def observe(self, token: str) -> None:
        """Keep `token` unless the current token is a newer one of the same log."""
        log_id, revision = parse_token(token)
        if self.token is not None:
            current_log_id, current_revision = parse_token(self.token)
            if log_id == current_log_id and revision <= current_revision:
                return
        self.token = token

    def fail_over(self, endpoint: int) -> None:
        """Switch from the failed `endpoint` to the next URL, unless another request has already switched."""
        if self._endpoint == endpoint:
            self._endpoint = (endpoint + 1) % len(self._urls)

    async def call(self, request: Request) -> Answer:
        """Send a request until it succeeds, is refused, or `timeout_seconds` have passed."""
        deadline = time.monotonic() + self.timeout_seconds
        try:
            async with asyncio.timeout(self.timeout_seconds):
                await self._request_slots.acquire()
        except TimeoutError:
            raise Unavailable(f"the request was not sent: {CONCURRENT_REQUESTS} others took all its time") from None
        try:
            return await self.call_unqueued(request, deadline - time.monotonic())
        finally:
            self._request_slots.release()

    async def call_unqueued(self, request: Request, timeout_seconds: float) -> Answer:
        """Like `call`, but bypass the limit of `CONCURRENT_REQUESTS`."""

        async def read(response: aiohttp.ClientResponse, _endpoint: int, _sent_at: float) -> Answer:
            return Answer(response.headers, await response.read())

        return await self.send(request, read, timeout_seconds, is_pooled=True)

    async def send(
        self,
        request: Request,
        read: Callable[[aiohttp.ClientResponse, int, float], Awaitable[_T]],
        timeout_seconds: float,
        *,
        is_pooled: bool,
    ) -> _T:
        """Send a request with retries, and return `read(response, endpoint, sent_at)` of the successful attempt.

        `endpoint` is the index of the URL, and `sent_at` is a monotonic time. Each endpoint is tried once before a
        pause. A retry uses a new connection, which a Service may route to another replica.

        Raises:
            NotDone: no attempt has changed anything.
            OutcomeUnknown: an attempt of a write may have reached the store, and no later attempt has settled it.
        """
        deadline = time.monotonic() + timeout_seconds
        pauses = backoff_seconds()
        attempts, retry_after_seconds, is_in_doubt = 0, 0.0, False
        while True:
            attempt = _Attempt(self._endpoint, time.monotonic())
            seconds = deadline - time.monotonic()
            if request.is_repeatable:
                seconds = min(seconds, timeout_seconds / ATTEMPTS_PER_TIMEOUT)
            try:
                return await self._attempt(request, attempt, read, seconds, is_pooled=is_pooled and attempts == 0)
            except Refused as error:
                # The store looks up the idempotency key before it checks conditions, so `ConditionFailed` is final.
                # Any other refusal may precede the lookup, and says nothing about the earlier attempt.
                if is_in_doubt and not isinstance(error, ConditionFailed):
                    message = f"the write may have happened, and its retry was refused: {error}"
                    raise OutcomeUnknown(message, error.problem) from error
                raise
            except (Unavailable, OutcomeUnknown) as error:
                self.fail_over(attempt.endpoint)
                attempts += 1
                is_in_doubt |= request.is_write and isinstance(error, OutcomeUnknown)
                retry_after_seconds = max(retry_after_seconds, attempt.retry_after_seconds)
                pause = 0.0
                if attempts % len(self._urls) == 0:
                    pause, retry_after_seconds = retry_after_seconds + next(pauses), 0.0
                # A write that the deadline interrupts has an unknown outcome. So retry a write only if the remaining
                # time exceeds the duration of its last attempt.
                now = time.monotonic()
                needed_seconds = timeout_seconds * RESERVED_FRACTION
                if request.is_write and not is_in_doubt:
                    needed_seconds += now - attempt.started_at
                if (is_in_doubt and not request.is_repeatable) or now + pause + needed_seconds >= deadline:
                    if is_in_doubt:
                        raise OutcomeUnknown(f"the write may have happened: {error}", error.problem) from error
                    raise Unavailable(str(error), error.problem) from error
                logger.debug("retrying a request: %s", error)
            await asyncio.sleep(pause)

    async def _attempt(
        self,
        request: Request,
        attempt: "_Attempt",
        read: Callable[[aiohttp.ClientResponse, int, float], Awaitable[_T]],
        timeout_seconds: float,
        *,
        is_pooled: bool,
    ) -> _T:
        if not self._sessions:
            raise RuntimeError("the store is not open; use it inside `async with Store(...) as store`")
        url = self._urls[attempt.endpoint]
        headers = self._build_headers(request)
        is_large = len(request.body or b"") > LARGE_BODY_BYTES
        try:
            async with asyncio.timeout(timeout_seconds):
                response = await self._sessions[is_pooled].request(
                    request.method,
                    URL(url + request.target, encoded=True),  # Otherwise yarl resolves `..` and changes escapes.
                    headers=headers,
                    data=io.BytesIO(request.body or b"") if is_large else request.body,
                    expect100=is_large,
                    allow_redirects=False,
                    server_hostname=self._server_name if url.startswith("https:") else None,
                    middlewares=(_prevent_aiohttp_retry,),
                    # Shorter than the attempt, so that a write to an unreachable host is known not to be sent.
                    timeout=aiohttp.ClientTimeout(connect=timeout_seconds / 2),
                )
                try:
                    if "SLKV-Token" in response.headers:
                        self.observe(response.headers["SLKV-Token"])
                    elif response.status < 300:  # for example the login page of a proxy
                        raise OutcomeUnknown(f"the answer of {url} has no SLKV-Token; check the URL and any proxy")
                    if (lag_ms := response.headers.get("SLKV-Lag-Ms", "")).isdecimal():
                        self.lag_seconds = int(lag_ms) / 1000
                    if response.status < 300:
                        return await read(response, attempt.endpoint, attempt.started_at)
                    error = await _read_error(response)
                except BaseException:
                    response.close()
                    raise
        except aiohttp.ClientConnectorCertificateError as cause:
            message = f"the certificate of {url} is not trusted: {cause.certificate_error}; check the CA and the URL"
            raise Refused(message) from cause
        except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as cause:
            if getattr(cause.__cause__, "reason", None) in _NOT_TLS:
                raise Refused(f"{url} does not use TLS; use http:// instead of https://") from cause
            raise Unavailable(f"no connection to {url}: {getattr(cause, 'os_error', 'timeout')}") from cause
        except (aiohttp.ClientError, OSError) as cause:
            raise OutcomeUnknown(f"no answer from {url}: {str(cause) or 'timeout'}") from cause
        if (retry_after := response.headers.get("Retry-After", "")).isdecimal():
            attempt.retry_after_seconds = float(retry_after)
        raise error

    def _build_headers(self, request: Request) -> dict[str, str]:
        headers = dict(request.headers)
        if self.token is not None:
            headers["SLKV-Token"] = self.token
        try:
            secret = self._bearer_token() if callable(self._bearer_token) else self._bearer_token
        except OSError as cause:  # a token file may be missing for a moment while it is replaced
            raise Unavailable(f"the bearer token can't be read: {cause}") from cause
        if secret:
            headers["Authorization"] = f"Bearer {to_utf8(secret.encode()).decode().strip()}"
        return headers


@dataclass(slots=True)
class _Attempt:
    """The endpoint and the monotonic start of one attempt, and the `Retry-After` of its answer."""

    endpoint: int
    started_at: float
    retry_after_seconds: float = 0.0


class _EvictingResponse(aiohttp.ClientResponse):
    """A response that takes its connection out of the pool after status 503 or 504."""

    async def start(self, connection: Connection) -> aiohttp.ClientResponse:
        protocol = connection.protocol
        await super().start(connection)
        if self.status in (503, 504) and protocol is not None:
            if self.connection is None:  # The body came with the header, so the connection is back in the pool.
                protocol.close()
            else:
                protocol.force_close()
        return self


async def _prevent_aiohttp_retry(
    request: aiohttp.ClientRequest, handler: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """Keep aiohttp from repeating a PUT or a DELETE on a broken connection, which might write twice."""
    try:
        return await handler(request)
    except aiohttp.ClientConnectorError:
        raise
    except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as cause:
        raise aiohttp.ClientConnectionError(str(cause)) from cause


async def _read_error(response: aiohttp.ClientResponse) -> StoreError:
    body = await response.read()
    if response.content_type == "application/problem+json":
        with contextlib.suppress(ValueError):
            if isinstance(problem := json.loads(body), dict):
                return build_error(response.status, problem)
    is_text = response.content_type == "text/plain"
    return build_error(response.status, {}, text=body[:200].decode(errors="replace").strip() if is_text else "")
