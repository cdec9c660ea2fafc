"""A client of etcd's JSON gateway. etcd and the etcd port of a store both serve it."""

import asyncio
import base64
import contextlib
import json
import time
from collections.abc import AsyncIterator
from typing import Any, Final, NamedTuple, TypeAlias
from urllib.parse import urlsplit

import aiohttp

from sharedlogkv.cli.connection import Connection
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client.connector import Connector, complete_tls
from sharedlogkv.client.retries import logger
from sharedlogkv.client.store import build_tls_context
from sharedlogkv.inputs.addresses import complete_store_url

Message: TypeAlias = dict[str, Any]
"""A request or a response. Bytes are in base64, large numbers are strings, and default values are left out."""

RETRY_SECONDS: Final = 0.5

_TEMPORARY_CODES: Final = (4, 14)  # gRPC's DEADLINE_EXCEEDED and UNAVAILABLE
_DENIED_CODES: Final = (7, 16)  # PERMISSION_DENIED and UNAUTHENTICATED
_DENIED_TEXTS: Final = ("user name is empty", "authentication failed", "revision of auth store is old")


class Login(NamedTuple):
    """A user of etcd."""

    name: str
    password: str


class CallRefused(CommandFailed):
    """The server has answered with an error. `code` is gRPC's, and `reason` a text such as `lease already exists`."""

    def __init__(self, server: str, code: int, text: str) -> None:
        self.code = code
        self.reason = text.removeprefix("etcdserver: ").removeprefix("mvcc: ")
        if code in _DENIED_CODES or self.reason.startswith(_DENIED_TEXTS):
            advice = "pass the credentials of a user with rights on all keys (see --help)"
            super().__init__(f"{server} answers: {self.reason}; {advice}", ExitStatus.ACCESS_DENIED)
        else:
            is_temporary = code in _TEMPORARY_CODES or self.reason == "too many requests"
            status = ExitStatus.UNAVAILABLE if is_temporary else ExitStatus.FAILED
            super().__init__(f"{server} answers: {self.reason}", status)


def encode_bytes(data: bytes) -> str:
    """Return bytes as a field of a message."""
    return base64.b64encode(data).decode()


def revision_of(response: Message) -> int:
    """Return the revision in the header of a response."""
    return int(response["header"]["revision"])


class Gateway:
    """Calls one server, which may have several URLs. `name` stands for it in messages.

    `is_encrypted` is True once the server has answered as a store with an encrypted log.
    """

    def __init__(self, name: str, session: aiohttp.ClientSession, connection: Connection, login: Login | None) -> None:
        self.name = name
        self.is_encrypted = False
        self._session = session
        self._connection = connection
        self._login = login
        self._token = connection.bearer_token
        self._urls = _complete_urls(connection, login)

    @property
    def has_logged_in(self) -> bool:
        """True once the server has asked for the login, and has accepted it."""
        return self._login is not None and self._token is not None

    async def call(self, path: str, /, **request: object) -> Message:
        """Return the response of the route `/v3/PATH`. The request is repeated, so it must be idempotent.

        Raises:
            CommandFailed: the server refuses the request, or stays unavailable for the connection's timeout.
        """
        deadline = time.monotonic() + self._connection.timeout_seconds
        while True:
            url = self._urls[0]
            try:
                return await self._post_logged_in(url, path, request)
            except CommandFailed as error:
                if error.status is not ExitStatus.UNAVAILABLE or time.monotonic() + RETRY_SECONDS > deadline:
                    raise
                logger.info("%s; retrying", error)
            self._urls.remove(url)
            self._urls.append(url)
            await asyncio.sleep(RETRY_SECONDS)

    async def _post_logged_in(self, url: str, path: str, request: Message) -> Message:
        """Post a request. Log in if etcd asks for it: at the first request, and when its token is no longer valid."""
        try:
            return await self._post(url, path, request, self._token() if callable(self._token) else self._token)
        except CallRefused as error:
            if self._login is None or error.status is not ExitStatus.ACCESS_DENIED:
                raise
        token = self._token = (await self._post(url, "auth/authenticate", self._login._asdict(), None))["token"]
        return await self._post(url, path, request, token)

    async def _post(self, url: str, path: str, request: Message, token: str | None) -> Message:
        try:
            async with self._session.post(
                f"{url}/v3/{path}",
                data=aiohttp.JsonPayload(request),
                headers={"Authorization": token} if token else None,
                server_hostname=self._connection.server_name if url.startswith("https:") else None,
                allow_redirects=False,
            ) as response:
                body = await response.read()
                self.is_encrypted |= "SLKV-Encrypted" in response.headers
        except (aiohttp.InvalidURL, aiohttp.NonHttpUrlClientError) as error:
            raise CommandFailed(f"{url} is no URL such as https://host:2379", ExitStatus.USAGE) from error
        except aiohttp.ClientSSLError as error:
            raise CommandFailed(f"TLS with {self.name} fails: {error}; check the scheme and the CA file") from error
        except (aiohttp.ClientError, TimeoutError) as error:
            cause = str(error) or "no answer in time"
            raise CommandFailed(f"can't reach {self.name} at {url}: {cause}", ExitStatus.UNAVAILABLE) from error
        match _parse_json(body):
            case {"result": {"header": _} as message} | ({"header": _} as message):  # a stream wraps its messages
                return dict(message)
            case {"message": "Not Found"} if urlsplit(url).path:
                raise CommandFailed(f"{self.name} has no API at {url}; name it without a path", ExitStatus.FAILED)
            case {"error": {"code": int(code), "message": str(text)}} | {"code": int(code), "message": str(text)}:
                raise CallRefused(self.name, code, text)
            case _:
                problem = f"{url} does not answer as etcd's JSON gateway, whose usual port is 2379"
                problem += "; name it without a path" if urlsplit(url).path else ""
                status = ExitStatus.UNAVAILABLE if response.status in (502, 503, 504) else ExitStatus.FAILED
                raise CommandFailed(f"{problem}: {response.status} {body[:200].decode(errors='replace')}", status)


def _complete_urls(connection: Connection, login: Login | None) -> list[str]:
    has_files = bool(connection.ca or connection.ca_file or connection.cert_file)
    has_token = bool(connection.bearer_token or login)
    return [
        complete_store_url(url, has_tls_files=has_files, has_token=has_token).rstrip("/") for url in connection.urls
    ]


def _parse_json(body: bytes) -> Any:
    try:
        return json.loads(body)
    except ValueError:
        return None


@contextlib.asynccontextmanager
async def open_gateway(name: str, connection: Connection, login: Login | None = None) -> AsyncIterator[Gateway]:
    """Yield a client. Raises `CommandFailed` if a URL or a file of `connection` is not usable."""
    if connection.key_file and not connection.cert_file:
        streams.warn_unused(f"the key file for {name}", "no client certificate is given")
    try:
        tls = build_tls_context(connection.ca, connection.ca_file, connection.cert_file, connection.key_file)
        tls = complete_tls(tls, _complete_urls(connection, login))
    except (OSError, ValueError) as error:
        raise CommandFailed(f"can't connect to {name}: {error}", ExitStatus.USAGE) from error
    timeout = aiohttp.ClientTimeout(total=connection.timeout_seconds / 2)  # leaves time for another URL
    async with aiohttp.ClientSession(connector=Connector(ssl=tls or True), timeout=timeout) as session:
        yield Gateway(name, session, connection, login)
