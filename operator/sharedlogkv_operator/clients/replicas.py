"""Client of the replicas' admin port: reads /status and sends commands."""

import asyncio
import ssl
import weakref
from collections.abc import Mapping
from http import HTTPStatus
from typing import Final, NamedTuple, Protocol

import aiohttp
import msgspec

from sharedlogkv.api import names
from sharedlogkv.api.moves import MoveRequest
from sharedlogkv.api.status import ReplicaStatus, Successor
from sharedlogkv.inputs.files import set_verification_rule
from sharedlogkv_operator.core.access.store_secrets import ReplicaLogin
from sharedlogkv_operator.core.errors import ReplicaRefused, ReplicaUnreachable

REQUEST_SECONDS: Final = 2.0
DOCUMENT_LIMIT_BYTES: Final = 64 * 1024

MOVE_REQUEST_SECONDS: Final = 15.0
"""The requests of a move wait for Kafka, or carry a page."""
PAGE_LIMIT_BYTES: Final = 64 << 20

REQUESTS_LIMIT: Final = 64
"""The most concurrent requests. Further requests wait, and their timeout begins afterwards."""

KEEP_ALIVE_SECONDS: Final = 60.0
"""A connection takes about 70 kB, but a handshake costs as much as ten requests. So it outlasts even a late check.
Otherwise the handshakes of a busy operator would keep its checks late."""

_contexts: weakref.WeakValueDictionary[str, ssl.SSLContext] = weakref.WeakValueDictionary()
"""The contexts of the open connections, by their CAs. aiohttp reuses a connection only for the same context."""


class Content(msgspec.Struct, frozen=True):
    """A digest of a replica's data, which is the same in a complete copy, and the number of its keys."""

    content: str
    keys: int


class Page(NamedTuple):
    """A part of a replica's data, the place of the next part unless it is the last, and the number of its keys."""

    data: bytes
    cursor: str | None
    keys: int


class _Answer(NamedTuple):
    status: int
    headers: Mapping[str, str]
    body: bytes


class ReplicaClient(Protocol):
    """The requests that the operator sends to replicas. All raise `ReplicaUnreachable`."""

    async def set_writes(self, ip: str, login: ReplicaLogin, *, stops: bool) -> None:
        """Ask the replica at this address to stop or to resume the store's writes."""
        ...

    async def read_content(self, ip: str, login: ReplicaLogin) -> Content:
        """Return the content of an old replica, or of the copy that a new one has loaded."""
        ...

    async def read_page(self, ip: str, login: ReplicaLogin, *, cursor: str | None) -> Page:
        """Return a page of a replica that has stopped its writes. The first page has no cursor."""
        ...

    async def load_page(self, ip: str, login: ReplicaLogin, *, data: bytes) -> None:
        """Write a page to a store that is not open yet. A first page clears the store."""
        ...

    async def leave(
        self, ip: str, login: ReplicaLogin, *, successor: Successor, content: str | None, is_decided: bool
    ) -> None:
        """Record the switch if the store still has this content. With `is_decided`, only tell the replica of it."""
        ...

    async def open_copy(self, ip: str, login: ReplicaLogin, *, content: str) -> None:
        """Open the new store to its clients, if it has this content. This is idempotent."""
        ...

    async def read_status(self, ip: str, login: ReplicaLogin) -> ReplicaStatus:
        """Return the status of the replica at this address.

        Raises:
            ReplicaUnreachable: there was no valid answer in time.
        """
        ...

    async def transfer_leadership(self, ip: str, login: ReplicaLogin, *, to: str) -> None:
        """Ask the leader at this address to hand over to the replica `to`.

        Raises:
            ReplicaUnreachable: the leader refuses, or there was no answer. Without an answer, the result is unknown.
        """
        ...

    async def take_over(self, ip: str, login: ReplicaLogin, *, store_id: str) -> None:
        """Ask the replica at this address to take over the store `store_id`. The request is valid for 30 seconds.

        Raises:
            ReplicaUnreachable: the replica refuses, for the reason that the text gives, or there was no answer.
        """
        ...

    async def report_lost_revisions(self, ip: str, login: ReplicaLogin, *, through: int) -> None:
        """Tell the replica at this address that the log may lack revisions up to `through`. This is idempotent.

        Raises:
            ReplicaUnreachable: the replica refuses, for the reason that the text gives, or there was no answer.
        """
        ...

    async def accept_loss(self, ip: str, login: ReplicaLogin) -> None:
        """Tell the replica at this address that a person has accepted `LogDamaged`. This is idempotent.

        Raises:
            ReplicaUnreachable: the replica refuses, for the reason that the text gives, or there was no answer.
        """
        ...

    async def move_clients(self, ip: str, login: ReplicaLogin, move: MoveRequest) -> None:
        """Ask the replica at this address to end some connections.

        Raises:
            ReplicaUnreachable: the replica refuses, for the reason that the text gives, or there was no answer.
        """
        ...


class HttpReplicaClient:
    """A `ReplicaClient` over HTTPS. It sends a token only to a replica with a certificate of the token's store."""

    def __init__(self, *, port: int = names.ADMIN_PORT, request_seconds: float = REQUEST_SECONDS) -> None:
        """Create the session. This needs a running event loop.

        Args:
            port: the replicas' admin port.
            request_seconds: timeout of each request.
        """
        self._port = port
        self._slots = asyncio.Semaphore(REQUESTS_LIMIT)
        self._session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(keepalive_timeout=KEEP_ALIVE_SECONDS),
            timeout=aiohttp.ClientTimeout(total=request_seconds),
            trust_env=False,  # Ignore HTTPS_PROXY, because the pods are inside the cluster.
        )

    async def read_status(self, ip: str, login: ReplicaLogin) -> ReplicaStatus:
        """See `ReplicaClient`."""
        try:
            status, _, body = await self._request("GET", ip, login, "/status", {})
            if status != HTTPStatus.OK:
                raise ReplicaUnreachable(f"its /status can't be read: it answers with status {status}")
            return msgspec.json.decode(body, type=ReplicaStatus)
        except msgspec.ValidationError as error:
            problem = "its /status is invalid, perhaps its image has another version"
            raise ReplicaUnreachable(f"{problem}: {error}") from error
        except (aiohttp.ClientError, OSError, TimeoutError, ValueError, msgspec.DecodeError, RecursionError) as error:
            raise ReplicaUnreachable(f"its /status can't be read: {_describe(error)}") from error

    async def transfer_leadership(self, ip: str, login: ReplicaLogin, *, to: str) -> None:
        """See `ReplicaClient`."""
        await self._command(ip, login, "/leader/transfer", {"to": to}, recipient="the leader")

    async def take_over(self, ip: str, login: ReplicaLogin, *, store_id: str) -> None:
        """See `ReplicaClient`."""
        await self._command(ip, login, "/take-over", {"store": store_id}, recipient="the replica")

    async def report_lost_revisions(self, ip: str, login: ReplicaLogin, *, through: int) -> None:
        """See `ReplicaClient`."""
        await self._command(ip, login, "/revisions/lost", {"through": str(through)}, recipient="the replica")

    async def move_clients(self, ip: str, login: ReplicaLogin, move: MoveRequest) -> None:
        """See `ReplicaClient`."""
        await self._command(ip, login, "/connections/move", build_move_query(move), recipient="the replica")

    async def accept_loss(self, ip: str, login: ReplicaLogin) -> None:
        """See `ReplicaClient`."""
        await self._command(ip, login, "/loss/accept", {}, recipient="the replica")

    async def set_writes(self, ip: str, login: ReplicaLogin, *, stops: bool) -> None:
        """See `ReplicaClient`."""
        await self._command(ip, login, "/writes/stop" if stops else "/writes/resume", {}, recipient="the replica")

    async def read_content(self, ip: str, login: ReplicaLogin) -> Content:
        """See `ReplicaClient`."""
        answer = await self._command(ip, login, "/move/content", {}, recipient="a replica", method="GET")
        try:
            return msgspec.json.decode(answer.body, type=Content)
        except msgspec.DecodeError as error:
            raise ReplicaUnreachable(f"the content of a replica is invalid: {error}") from error

    async def read_page(self, ip: str, login: ReplicaLogin, *, cursor: str | None) -> Page:
        """See `ReplicaClient`."""
        query = {} if cursor is None else {"cursor": cursor}
        _, headers, body = await self._command(
            ip, login, "/move/page", query, recipient="the old replica", method="GET"
        )
        keys = headers.get("SLKV-Keys", "")
        return Page(body, headers.get("SLKV-Cursor"), int(keys) if keys.isdecimal() else 0)

    async def load_page(self, ip: str, login: ReplicaLogin, *, data: bytes) -> None:
        """See `ReplicaClient`."""
        await self._command(ip, login, "/move/page", {}, recipient="the new leader", data=data)

    async def leave(
        self, ip: str, login: ReplicaLogin, *, successor: Successor, content: str | None, is_decided: bool
    ) -> None:
        """See `ReplicaClient`."""
        query = {**msgspec.to_builtins(successor), "content": content, "decided": "true" if is_decided else None}
        given = {name: value for name, value in query.items() if value is not None}
        await self._command(ip, login, "/move/leave", given, recipient="the old replica")

    async def open_copy(self, ip: str, login: ReplicaLogin, *, content: str) -> None:
        """See `ReplicaClient`."""
        await self._command(ip, login, "/move/open", {"content": content}, recipient="the new leader")

    async def close(self) -> None:
        """Close the connections."""
        await self._session.close()

    async def _command(
        self,
        ip: str,
        login: ReplicaLogin,
        path: str,
        query: Mapping[str, str],
        *,
        recipient: str,
        method: str = "POST",
        data: bytes | None = None,
    ) -> _Answer:
        try:
            answer = await self._request(method, ip, login, path, query, data)
        except (aiohttp.ClientError, OSError, TimeoutError) as error:
            raise ReplicaUnreachable(f"no answer from {recipient}: {_describe(error)}") from error
        if answer.status >= HTTPStatus.MULTIPLE_CHOICES:
            failure = ReplicaRefused if answer.status == HTTPStatus.CONFLICT else ReplicaUnreachable
            raise failure(f"{recipient} says {answer.status}: {_read_detail(answer.body)}")
        return answer

    async def _request(
        self, method: str, ip: str, login: ReplicaLogin, path: str, query: Mapping[str, str], data: bytes | None = None
    ) -> _Answer:
        host, is_move = f"[{ip}]" if ":" in ip else ip, path.startswith("/move/")
        async with (
            self._slots,
            self._session.request(
                method,
                f"https://{host}:{self._port}{path}",
                params=query,
                data=data,
                headers={"Authorization": f"Bearer {login.token}"},
                ssl=_build_context(login.ca_bundle),
                server_hostname=login.server_name,
                allow_redirects=False,
                timeout=aiohttp.ClientTimeout(total=MOVE_REQUEST_SECONDS) if is_move else self._session.timeout,
            ) as response,
        ):
            body = await _read_body(response, PAGE_LIMIT_BYTES if is_move and method == "GET" else DOCUMENT_LIMIT_BYTES)
            return _Answer(response.status, response.headers, body)


def build_move_query(move: MoveRequest) -> dict[str, str]:
    """Return the parameters of `POST /connections/move`."""
    return {
        "share": f"{move.share:.4f}",
        "by": "count" if move.is_by_count else "load",
        "maxShare": f"{move.max_share:.4f}",
        "limit": str(move.limit),
        "bounces": str(move.bounces),
    }


def _build_context(ca_bundle: str) -> ssl.SSLContext:
    """Return a context that trusts only these CAs."""
    if (context := _contexts.get(ca_bundle)) is None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        set_verification_rule(context)
        context.load_verify_locations(cadata=ca_bundle)
        _contexts[ca_bundle] = context
    return context


def _describe(error: Exception) -> str:
    # The text of a connector's error has the memory address of the SSL context, which is noise in a condition.
    cause = error.__cause__ if isinstance(error, aiohttp.ClientConnectorError) else None
    return str(cause or error) or type(error).__name__


def _read_detail(body: bytes) -> str:
    """Return the message of a problem document, or else the beginning of the body."""
    try:
        return str(msgspec.json.decode(body)["detail"])
    except (msgspec.DecodeError, LookupError, TypeError):
        return body[:DOCUMENT_LIMIT_BYTES].decode(errors="replace")


async def _read_body(response: aiohttp.ClientResponse, limit_bytes: int) -> bytes:
    """Return the body. Its size is limited, because any program may answer at a pod's address."""
    body = bytearray()
    async for chunk in response.content.iter_any():
        body += chunk
        if len(body) > limit_bytes:
            raise ReplicaUnreachable(f"its answer is longer than {limit_bytes} bytes")
    return bytes(body)
