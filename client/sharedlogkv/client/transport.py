"""Sends requests to a store: endpoints, credentials, the consistency token, and limits of concurrency."""

import asyncio
import contextlib
import functools
import io
import json
import re
import ssl
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass
from typing import Final

import aiohttp
from yarl import URL

from sharedlogkv.client.connector import complete_tls
from sharedlogkv.client.errors import HistoryGone, OutcomeUnknown, Refused, StoreError, Unavailable, build_error
from sharedlogkv.client.messages import Answer, OpenBody, Request
from sharedlogkv.client.model import parse_token
from sharedlogkv.client.pool import Channel, Pool
from sharedlogkv.client.retries import (
    ATTEMPTS_PER_TIMEOUT,
    PARALLEL_ATTEMPTS,
    Attempt,
    Call,
    Endpoints,
    backoff_seconds,
    logger,
)
from sharedlogkv.inputs.saved import to_utf8
from sharedlogkv.inputs.store_access import DEFAULT_URL

CONCURRENT_REQUESTS: Final = 100
CONCURRENT_KEEPALIVES: Final = 32
"""Limits of concurrent calls. Further calls wait in a queue. Watches count for neither."""

REQUESTS_BESIDE_BACKLOG: Final = 8
BACKLOG_PAUSE_SECONDS: Final = 0.5
"""While keepalives use all their slots, requests beyond this number pause first. This leaves the processor to the
keepalives. The pause is limited, because in an outage the keepalives wait for the store instead."""

WRITE_HEDGE_FRACTION: Final = 1 / (ATTEMPTS_PER_TIMEOUT * PARALLEL_ATTEMPTS)
READ_HEDGE_FRACTION: Final = 1 / 18
KEEPALIVE_HEDGE_FRACTION: Final = 1 / 36
"""The hedge delay as a fraction of a call's timeout. Behind a Service, each new connection may reach the hung replica
again. A keepalive gets 20 attempts before its holder gives up, so with two replicas one in a million fails."""

LARGE_BODY_BYTES: Final = 1 << 20
"""A larger body is streamed after `100 Continue`. Otherwise a refusal could break the upload, and be lost with it."""

DOUBT_MESSAGE: Final = "warning: this past state may be wrong, or lack keys: %s"

_KEY_PATH: Final = re.compile(r"/v1/kv(/|$)")
_NOT_TLS: Final = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")
"""OpenSSL's reasons if the other side answers in plain text. The second one is from OpenSSL 3.2 on."""


@dataclass(slots=True)
class _Lane:
    """The connections of one kind of calls, the limit of these calls, and the number of those that are being sent."""

    pool: Pool
    slots: asyncio.Semaphore
    running: int = 0


class Transport:
    """The connections to one store.

    Attributes:
        endpoints: the choice among the URLs.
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
        self._tls = tls = complete_tls(tls, self._urls)
        self._bearer_token = bearer_token
        self._server_name = server_name
        self._is_open = False
        self._requests = _Lane(Pool(tls), asyncio.Semaphore(CONCURRENT_REQUESTS))
        self._keepalives = _Lane(Pool(tls), asyncio.Semaphore(CONCURRENT_KEEPALIVES))
        self._stream_pool = Pool(tls)
        self.endpoints = Endpoints(len(self._urls))
        self.token: str | None = None
        self.lag_seconds: float | None = None
        self.timeout_seconds = timeout_seconds

    def open(self) -> None:
        """Allow requests."""
        self._is_open = True

    async def close(self) -> None:
        """Close all connections."""
        self._is_open = False
        await asyncio.gather(self._requests.pool.close(), self._keepalives.pool.close(), self._stream_pool.close())

    @contextlib.asynccontextmanager
    async def pin(self, endpoint: int) -> AsyncIterator["Transport"]:
        """Yield a transport whose calls all use one new connection to this URL. It takes one read at a time."""
        pinned = _PinnedTransport(
            [self._urls[endpoint]],
            bearer_token=self._bearer_token,
            tls=self._tls,
            timeout_seconds=self.timeout_seconds,
            server_name=self._server_name,
        )
        try:
            yield pinned
        finally:
            await pinned.close()

    def observe(self, token: str) -> None:
        """Keep `token` unless the current token is a newer one of the same log."""
        log_id, revision = parse_token(token)
        if self.token is not None:
            current_log_id, current_revision = parse_token(self.token)
            if log_id == current_log_id and revision <= current_revision:
                return
        self.token = token

    async def call(self, request: Request, timeout_seconds: float | None = None) -> Answer:
        """Send a request until it succeeds, is refused, or the timeout has passed.

        Raises:
            NotDone: no attempt has changed anything.
            OutcomeUnknown: an attempt of a write may have reached the store, and no other attempt has settled it.
        """
        fraction = WRITE_HEDGE_FRACTION if request.is_write else READ_HEDGE_FRACTION
        return await self._call_in(self._requests, request, timeout_seconds or self.timeout_seconds, fraction)

    async def send_keepalive(self, request: Request, timeout_seconds: float) -> Answer:
        """Like `call`, but with connections that only keepalives use."""
        return await self._call_in(self._keepalives, request, timeout_seconds, KEEPALIVE_HEDGE_FRACTION)

    async def open_stream(self, request: Request) -> Answer:
        """Like `call`, but return after the first line of the body. The caller must close the answer."""
        hedge_seconds = self.timeout_seconds * READ_HEDGE_FRACTION
        return await self._run(self._stream_pool, request, self.timeout_seconds, hedge_seconds)

    async def _call_in(self, lane: _Lane, request: Request, timeout_seconds: float, hedge_fraction: float) -> Answer:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout_seconds
        try:
            async with asyncio.timeout_at(deadline if lane.slots.locked() else None):
                await lane.slots.acquire()
        except TimeoutError:
            raise Unavailable("the request was not sent: earlier requests of this client took all its time") from None
        try:
            if lane is self._requests and lane.running >= REQUESTS_BESIDE_BACKLOG and self._keepalives.slots.locked():
                await asyncio.sleep(min(BACKLOG_PAUSE_SECONDS, (deadline - loop.time()) / 10))
            lane.running += 1
            try:
                return await self._run(lane.pool, request, deadline - loop.time(), timeout_seconds * hedge_fraction)
            finally:
                lane.running -= 1
        finally:
            lane.slots.release()

    async def _run(self, pool: Pool, request: Request, timeout_seconds: float, hedge_seconds: float) -> Answer:
        # Idle connections may lead to the same replica as a failed attempt, unless they have answered since its start.
        return await Call(
            request,
            functools.partial(self._attempt, pool, request),
            self.endpoints,
            on_trouble=lambda attempt: pool.discard_idle(before=attempt.started_at),
            pauses=backoff_seconds(),
            timeout_seconds=timeout_seconds,
            hedge_seconds=hedge_seconds,
        ).run()

    async def _attempt(self, pool: Pool, request: Request, attempt: Attempt) -> Answer:
        """Carry out an attempt. Its connection stays in the pool only if the replica has served or refused it."""
        if not self._is_open:
            raise RuntimeError("the store is not open; use it inside `async with Store(...) as store`")
        headers = self._build_headers(request)
        channel, is_stream = pool.take(attempt.endpoint), pool is self._stream_pool
        try:
            response, body = await self._exchange(channel.session, request, headers, attempt, is_stream=is_stream)
        except BaseException as error:
            (pool.keep if isinstance(error, Refused) and not is_stream else pool.discard)(channel)
            raise

        def close() -> None:
            pool.discard(channel)
            response.close()

        if not is_stream:
            pool.keep(channel)
        rest = OpenBody(response.content, close) if is_stream else None
        return Answer(response.headers, body, attempt.endpoint, attempt.started_at, rest)

    async def _exchange(
        self,
        session: aiohttp.ClientSession,
        request: Request,
        headers: dict[str, str],
        attempt: Attempt,
        *,
        is_stream: bool,
    ) -> tuple[aiohttp.ClientResponse, bytes]:
        """Return a successful response with its body, or with the first line of a stream."""
        url = self._urls[attempt.endpoint]
        is_large = len(request.body or b"") > LARGE_BODY_BYTES
        try:
            async with asyncio.timeout(attempt.timeout_seconds):
                response = await session.request(
                    request.method,
                    URL(url + request.target, encoded=True),  # Otherwise yarl resolves `..` and changes escapes.
                    headers=headers,
                    data=io.BytesIO(request.body or b"") if is_large else request.body,
                    expect100=is_large,
                    allow_redirects=False,
                    server_hostname=self._server_name if url.startswith("https:") else None,
                    middlewares=(_prevent_aiohttp_retry,),
                    # Shorter than the attempt, so that a write to an unreachable host is known not to be sent.
                    timeout=aiohttp.ClientTimeout(connect=attempt.timeout_seconds / 2),
                )
                attempt.has_header = True
                try:
                    self._read_state(response, url, request)
                    if response.status >= 300:
                        raise await _read_error(response)
                    return response, await (_read_first_line(response) if is_stream else response.read())
                except BaseException:
                    response.close()
                    raise
        except aiohttp.ClientConnectorCertificateError as cause:
            message = f"the certificate of {url} is not trusted: {cause.certificate_error}; check the CA and the URL"
            raise Refused(message) from cause
        except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as cause:
            if getattr(cause.__cause__, "reason", None) in _NOT_TLS:
                raise Refused(f"{url} does not use TLS; use http:// instead of https://") from cause
            advice = "; start a store with `slkv serve`, or name another one in SLKV_URL" if url == DEFAULT_URL else ""
            raise Unavailable(f"no connection to {url}: {getattr(cause, 'os_error', 'timeout')}{advice}") from cause
        except (aiohttp.ClientError, OSError) as cause:
            raise OutcomeUnknown(f"no answer from {url}: {str(cause) or 'timeout'}") from cause

    def _read_state(self, response: aiohttp.ClientResponse, url: str, request: Request) -> None:
        if "SLKV-Token" in response.headers:
            self.observe(response.headers["SLKV-Token"])
        elif response.status < 300 and request.answer_has_token:  # for example the login page of a proxy
            raise OutcomeUnknown(f"the answer of {url} has no SLKV-Token; check the URL and any proxy")
        if doubt := response.headers.get("SLKV-Doubt"):
            if "SLKV-Accept-Doubt" not in request.headers:  # a replica of 0.4.0 answers without being asked
                raise HistoryGone(f"history-gone: this past state may lack keys: {doubt}")
            logger.warning(DOUBT_MESSAGE, doubt)
        if (lag_ms := response.headers.get("SLKV-Lag-Ms", "")).isdecimal():
            self.lag_seconds = int(lag_ms) / 1000

    def _build_headers(self, request: Request) -> dict[str, str]:
        headers = dict(request.headers)
        if self.token is not None:
            headers["SLKV-Token"] = self.token
        if secret := self.read_bearer_token():
            headers["Authorization"] = f"Bearer {secret}"
        return headers

    def read_bearer_token(self) -> str:
        """Return the secret that a request would send now, or an empty text."""
        try:
            secret = self._bearer_token() if callable(self._bearer_token) else self._bearer_token
        except OSError as cause:  # a token file may be missing for a moment while it is replaced
            raise Unavailable(f"the bearer token can't be read: {cause}") from cause
        return to_utf8(secret.encode()).decode().strip() if secret else ""


class _PinnedTransport(Transport):
    """Stays with one process of one replica, also behind a Service. It fails if its connection ends."""

    _channel: Channel | None = None

    async def call(self, request: Request, timeout_seconds: float | None = None) -> Answer:
        """Send a read. It is repeated only if the replica asks for that."""
        clock, pauses = asyncio.get_running_loop().time, backoff_seconds()
        deadline = clock() + (timeout_seconds or self.timeout_seconds)
        self._channel = channel = self._channel or self._requests.pool.take(0)
        while True:
            attempt, headers = Attempt(0, clock(), deadline - clock()), self._build_headers(request)
            try:
                response, body = await self._exchange(channel.session, request, headers, attempt, is_stream=False)
            except (Unavailable, OutcomeUnknown) as error:
                pause_seconds = error.retry_after_seconds + next(pauses)
                if not error.retry_after_seconds or error.code == "not-ready" or clock() + pause_seconds >= deadline:
                    raise Unavailable(str(error), error.problem) from error
                await asyncio.sleep(pause_seconds)
                continue
            if channel.has_reconnected:
                raise Unavailable(f"the connection to {self._urls[0]} ended, and a new one may reach another replica")
            return Answer(response.headers, body, 0, attempt.started_at)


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


async def _read_first_line(response: aiohttp.ClientResponse) -> bytes:
    line = await response.content.readline()
    if not line.endswith(b"\n"):
        raise Unavailable("the replica ended the watch")
    return line


async def _read_error(response: aiohttp.ClientResponse) -> StoreError:
    body, problem = await response.read(), None
    if response.content_type == "application/problem+json":
        with contextlib.suppress(ValueError):
            problem = json.loads(body)
    text = body[:200].decode(errors="replace").strip() if response.content_type == "text/plain" else ""
    error = build_error(response.status, problem if isinstance(problem, dict) else {}, text=text)
    if (retry_after := response.headers.get("Retry-After", "")).isdecimal():
        error.retry_after_seconds = float(retry_after)
    return error
