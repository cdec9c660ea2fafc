"""Clients that create and revoke users through etcd's API, and check the rights of these users at every replica.

An acknowledged grant holds for every later request, and so does an acknowledged revocation.
"""

import asyncio
import itertools
import random
from collections import Counter
from collections.abc import Iterator
from contextlib import aclosing, closing, suppress
from dataclasses import dataclass, field
from typing import Any, Final

from sharedlogkv_replica.core.storage.store import prefix_end
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.grpc_server.status import StatusError
from tests.chaos.http_client import Connections, NoAnswer, NotSent, key_target
from tests.chaos.lost_writes.apis import Unavailable
from tests.chaos.workload import BACK_OFF_SECONDS, WRITE_SECONDS
from tests.simulation.clients.grpc import GrpcConnections, watch
from tests.support.background import in_background
from tests.support.replica.access import token_of
from tests.support.replica.etcd import METHODS

FORBIDDEN_VALUE: Final = b"forbidden"
"""The value of each write that must be refused. So the log also shows the outcome of those without an answer."""

_OUTDATED_RIGHTS: Final = "etcdserver: revision of auth store is old"
_DENIALS: Final = (status.UNAUTHENTICATED, status.PERMISSION_DENIED)


@dataclass(slots=True)
class TenantContext:
    """The state that the clients of a run with tenants share.

    Attributes:
        hosts: addresses of the replicas.
        breaches: descriptions of broken promises.
        counts: number of judged requests, by kind.
        stop: set when the clients must begin nothing new.
    """

    hosts: list[str]
    breaches: list[str]
    counts: Counter[str] = field(default_factory=Counter)
    stop: asyncio.Event = field(default_factory=asyncio.Event)


def build_range(prefix: str) -> dict[str, bytes]:
    """Return the fields of a request for the keys with this prefix."""
    return {"key": prefix.encode(), "range_end": prefix_end(prefix.encode())}


async def call_once(host: str, token: str, method: str, **fields: Any) -> Any:
    """Send a request on a new connection. Raises like `GrpcConnections.call`."""
    with closing(GrpcConnections(token)) as connections:
        return await connections.call(host, METHODS[method].request(**fields), method)


async def call_until_answered(chance: random.Random, hosts: list[str], token: str, method: str, **fields: Any) -> Any:
    """Send a request to random replicas until one gives a final answer. Raises `StatusError` if it is a refusal."""
    while True:
        with suppress(Unavailable):
            return await call_once(chance.choice(hosts), token, method, **fields)
        await asyncio.sleep(BACK_OFF_SECONDS)


class Tenant:
    """Creates a user with rights on `prefix`, uses them, revokes them, tries them again, and takes the next user.

    A request without an answer may take effect much later. So no name is used twice, and a user whose creation is
    uncertain is not judged.
    """

    def __init__(self, context: TenantContext, chance: random.Random, prefix: str, foreign_prefix: str) -> None:
        self._context = context
        self._chance = chance
        self._prefix = prefix
        self._foreign_prefix = foreign_prefix

    async def run(self) -> None:
        """Go through users until the run stops."""
        for number in itertools.count():
            await asyncio.sleep(self._chance.uniform(0.2, 1))
            if self._context.stop.is_set():
                return
            name = f"{self._prefix.rstrip('/')}-{number}"
            with suppress(Unavailable):
                await self._create(name)
                await self._use_and_revoke(name)

    async def _create(self, name: str) -> None:
        permission = {"permType": "READWRITE", **build_range(self._prefix)}
        for method, fields in (
            ("UserAdd", {"name": name, "password": name}),
            ("RoleAdd", {"name": name}),
            ("RoleGrantPermission", {"name": name, "perm": permission}),
            ("UserGrantRole", {"user": name, "role": name}),
        ):
            await call_once(self._chance.choice(self._context.hosts), token_of("admin"), method, **fields)

    async def _use_and_revoke(self, name: str) -> None:
        token = (await self._call("", "Authenticate", name=name, password=name)).token
        later_key = f"{self._prefix}after-{name}".encode()
        async with in_background(lambda: self._watch(token, later_key)):
            await self._try_everywhere(token, self._prefix, is_allowed=True)
            await self._try_everywhere(token, self._foreign_prefix, is_allowed=False)
            await self._revoke(name)
            await self._try_everywhere(token, self._prefix, is_allowed=False)
            self._context.counts["revoked users"] += 1
            await self._call(token_of("admin"), "DeleteRange", **build_range(self._prefix))  # frees the quota
            await call_once(self._chance.choice(self._context.hosts), token_of("admin"), "Put", key=later_key)
            await asyncio.sleep(0.2)

    async def _revoke(self, name: str) -> None:
        method, fields = self._chance.choice(
            (
                ("UserDelete", {"name": name}),
                ("RoleDelete", {"role": name}),
                ("UserRevokeRole", {"name": name, "role": name}),
                ("RoleRevokePermission", {"role": name, **build_range(self._prefix)}),
                ("UserChangePassword", {"name": name, "password": "another"}),
            )
        )
        try:
            await self._call(token_of("admin"), method, **fields)
        except StatusError as error:
            if error.code != status.FAILED_PRECONDITION:  # otherwise an attempt without an answer has done it
                raise

    async def _call(self, token: str, method: str, **fields: Any) -> Any:
        return await call_until_answered(self._chance, self._context.hosts, token, method, **fields)

    async def _watch(self, token: str, later_key: bytes) -> None:
        """Watch the key that is written only after the revocation."""
        host, request = self._chance.choice(self._context.hosts), pb.WatchRequest(create_request={"key": later_key})
        with suppress(Unavailable, StatusError):
            async with aclosing(watch(host, request, silence_seconds=60, token=token)) as responses:
                async for response in responses:
                    self._context.counts["watches of users"] += response.created and not response.canceled
                    if response.events:
                        self._context.breaches.append(f"{host} has sent {later_key!r} to a watch of a revoked user")
        await asyncio.Event().wait()  # until `in_background` cancels it

    async def _try_everywhere(self, token: str, prefix: str, *, is_allowed: bool) -> None:
        """Send one write or linearizable read to each replica, all at once."""
        key, value = f"{prefix}probe", b"" if is_allowed else FORBIDDEN_VALUE

        async def send(host: str, attempt: Any, is_write: bool) -> None:
            was_allowed = await attempt(host, token, key, value if is_write else None)
            if was_allowed is None:
                return
            self._context.counts["allowed requests" if is_allowed else "forbidden requests"] += 1
            if was_allowed != is_allowed:
                request = f"{attempt.__name__}, a {'write' if is_write else 'read'} of {key}"
                self._context.breaches.append(f"{host} has wrongly {'allowed' if was_allowed else 'denied'} {request}")

        await asyncio.gather(*itertools.starmap(send, self._choose_requests()))

    def _choose_requests(self) -> Iterator[tuple[str, Any, bool]]:
        for host in self._context.hosts:
            yield host, self._chance.choice((_try_grpc, _try_http)), self._chance.random() < 0.5


async def _try_grpc(host: str, token: str, key: str, value: bytes | None) -> bool | None:
    """Write `value`, or read if it is None. Return whether that was allowed; None if the answer does not tell."""
    try:
        if value is None:
            await call_once(host, token, "Range", key=key.encode())
        else:
            await call_once(host, token, "Put", key=key.encode(), value=value)
    except Unavailable:
        return None
    except StatusError as error:
        if error.code in _DENIALS or error.message == _OUTDATED_RIGHTS:
            return False
        raise
    return True


async def _try_http(host: str, token: str, key: str, value: bytes | None) -> bool | None:
    """See `_try_grpc`."""
    method, query = ("GET", "?consistency=linearizable") if value is None else ("PUT", "")
    options = {"headers": {"Authorization": f"Bearer {token}"}, "body": value or b"", "timeout_seconds": WRITE_SECONDS}
    with closing(Connections()) as connections, suppress(NotSent, NoAnswer):
        answer = await connections.request(host, method, key_target(key) + query, **options)
        return {200: True, 204: True, 404: True, 401: False, 403: False}.get(answer.status)
    return None
