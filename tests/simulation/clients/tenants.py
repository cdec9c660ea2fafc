"""Clients that create users through etcd's API, change and revoke their rights, and try these at every replica.

An acknowledged grant holds for every later request, and so does an acknowledged revocation. Only a later loss of
records can undo either.
"""

import asyncio
import itertools
import json
from collections.abc import Sequence
from contextlib import aclosing, closing, suppress
from typing import Any, Final, NamedTuple

from sharedlogkv_replica.core.records import LogRecord
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.grpc_server.status import StatusError
from tests.chaos.http_client import NoAnswer, NotSent, Refused, key_target, stream_lines
from tests.chaos.lost_writes.apis import Unavailable, build_range
from tests.simulation.clients.grpc import GrpcConnections, call_once, watch
from tests.simulation.rare_states import Rare
from tests.simulation.scene import ADMIN_TOKEN, Scene, send_once
from tests.simulation.store import Replica
from tests.simulation.world.log import BROKER_HOST
from tests.support.background import in_background
from tests.support.replica.accounts import basic
from tests.support.replica.etcd import METHODS

TENANT_PREFIXES: Final = ("a/", "b/")

_PATIENT_PREFIX: Final = "b/"
"""This tenant keeps each user for long, so that snapshots, replays and losses come between grant and revocation."""
_PATIENCE_SECONDS: Final = 15.0
_LAG_SECONDS: Final = 0.3
_OUTDATED_RIGHTS: Final = "etcdserver: revision of auth store is old"
_DENIALS: Final = (status.UNAUTHENTICATED, status.PERMISSION_DENIED)
_ALLOWED_BY_STATUS: Final = {200: True, 204: True, 404: True, 401: False, 403: False}


class _User(NamedTuple):
    """A user, whose role and password have its name."""

    name: str
    token: str


class Tenant:
    """Creates a user with rights on `prefix`, changes them, revokes them, and takes the next user.

    A request without an answer may take effect much later. So no name is used twice, and a user is given up after such
    a request.
    """

    def __init__(self, scene: Scene, prefix: str) -> None:
        self._scene = scene
        self._chance = scene.world.chance(prefix)
        self._prefix = prefix
        self._names = (f"{prefix.rstrip('/')}-{number}" for number in itertools.count())
        self._connections = GrpcConnections(ADMIN_TOKEN)
        self._losses = 0  # `Scene.losses` before the change on which the present rights rest
        scene.model.listeners.append(self._check_batch)

    async def run(self) -> None:
        """Go through users until cancelled."""
        with closing(self._connections):
            while True:
                await self._scene.busy.wait()
                await asyncio.sleep(self._chance.uniform(0.3, 2))
                losses = self._losses = self._scene.losses
                try:
                    if self._scene.is_closed:
                        await self._use_and_revoke(await self._create(next(self._names)))
                except Unavailable:
                    pass
                except StatusError:
                    if losses == self._scene.losses:
                        raise

    async def _create(self, name: str) -> _User:
        await self._call("UserAdd", name=name, password=name)
        await self._call("RoleAdd", name=name)
        await self._call("RoleGrantPermission", name=name, perm={"permType": "READWRITE", **build_range(self._prefix)})
        await self._call("UserGrantRole", user=name, role=name)
        return _User(name, (await self._call("Authenticate", name=name, password=name)).token)

    async def _use_and_revoke(self, user: _User) -> None:
        scene, chance, key = self._scene, self._chance, f"{self._prefix}probe"
        later_key, created_losses = f"{self._prefix}after-{user.name}", self._losses
        await self._try_everywhere(user, key, "READWRITE")
        await self._try_everywhere(user, chance.choice((self._prefix[0], f"{self._prefix[0]}0", "file/probe")), "")
        if self._prefix == _PATIENT_PREFIX:
            await self._wait_for_loss()
            await self._try_everywhere(user, key, "READWRITE")
        elif chance.random() < 0.5:
            for rights in (chance.choice(("READ", "WRITE")), "READWRITE"):
                permission = {"permType": rights, **build_range(self._prefix)}
                await self._change("RoleGrantPermission", name=user.name, perm=permission)
                await self._try_everywhere(user, key, rights)
        async with in_background(lambda: self._watch(user, later_key)):
            await asyncio.sleep(0.05)
            self._losses, (method, fields) = scene.losses, self._choose_revocation(user.name)
            await self._change(method, **fields)
            await self._try_everywhere(user, key, "", is_revoked=True)
            scene.reach(Rare.CHANGED_PASSWORD, when=method == "UserChangePassword")
            scene.reach(Rare.REVOKED_AFTER_LOSS, when=created_losses != self._losses)
            await self._call("DeleteRange", **build_range(self._prefix))  # frees the quota
            await self._call("Put", key=later_key.encode())
            await asyncio.sleep(0.2)

    async def _wait_for_loss(self) -> None:
        """Wait until the store has written after a loss, or for `_PATIENCE_SECONDS` without a loss."""
        scene, until = self._scene, self._scene.now + _PATIENCE_SECONDS
        while (
            scene.losses == self._losses and (scene.now < until or scene.keeper or not scene.busy.is_set())
        ) or scene.model.states[-1].is_lost:
            await scene.store.broker.changed()

    def _choose_revocation(self, name: str) -> tuple[str, dict[str, Any]]:
        return self._chance.choice(
            (
                ("UserDelete", {"name": name}),
                ("RoleDelete", {"role": name}),
                ("UserRevokeRole", {"name": name, "role": name}),
                ("RoleRevokePermission", {"role": name, **build_range(self._prefix)}),
                ("UserChangePassword", {"name": name, "password": "another"}),
            )
        )

    async def _change(self, method: str, **fields: Any) -> None:
        """Change rights. Mostly the leader gets the request, and its followers read the record a little later."""
        scene = self._scene
        leader = next((replica.address for replica in scene.replicas if replica.has_term), None)
        if leader is None or self._chance.random() < 0.25:
            await self._call(method, **fields)
            return
        links = [(BROKER_HOST, host) for host in scene.hosts if host != leader]
        scene.world.network.cut(*links)
        asyncio.get_running_loop().call_later(_LAG_SECONDS, scene.world.network.heal, *links)
        await self._connections.call(leader, METHODS[method].request(**fields), method)

    async def _call(self, method: str, **fields: Any) -> Any:
        hosts = [replica.address for replica in self._scene.replicas if replica.is_ready] or self._scene.hosts
        return await self._connections.call(self._chance.choice(hosts), METHODS[method].request(**fields), method)

    async def _watch(self, user: _User, later_key: str) -> None:
        """Watch the key that is written only after the revocation."""
        scene, host, has_event = self._scene, self._chance.choice(self._scene.hosts), False
        with suppress(Unavailable, StatusError, NotSent, NoAnswer, Refused):
            if self._chance.random() < 0.5:
                request = pb.WatchRequest(create_request={"key": later_key.encode()})
                async with aclosing(watch(host, request, silence_seconds=60, token=user.token)) as responses:
                    while not has_event:
                        response = await anext(responses)
                        scene.reach(Rare.WATCH_OF_REVOKED, when=response.created and not response.canceled)
                        has_event = bool(response.events)
            else:
                target = f"/v1/watch?key={later_key}"
                async with stream_lines(host, target, silence_seconds=60, access_token=user.token) as lines:
                    while not has_event:
                        has_event = "events" in json.loads(await anext(lines))
        if has_event and scene.losses == self._losses:
            scene.breach(f"{host} has sent {later_key} to a watch of a revoked user")
        await asyncio.Event().wait()  # until `in_background` cancels it

    async def _try_everywhere(self, user: _User, key: str, rights: str, *, is_revoked: bool = False) -> None:
        """Send one write or linearizable read to each replica, all at once. A revoked user sends both."""
        tries = [
            self._try(replica, user, key, action, is_allowed=action in rights, is_final=not rights)
            for replica in self._scene.replicas
            for action in self._chance.sample(("READ", "WRITE"), 2 if is_revoked else 1)
        ]
        revisions = {each.app.replica.state.accounts.revision for each in self._scene.replicas if each.is_ready}
        self._scene.reach(Rare.STALE_RIGHTS, when=is_revoked and len(revisions) > 1)
        await asyncio.gather(*tries)

    async def _try(
        self, replica: Replica, user: _User, key: str, action: str, *, is_allowed: bool, is_final: bool
    ) -> None:
        value = None if action == "READ" else _forbidden_value(self._losses) if is_final else b""
        attempt = self._chance.choice((_try_grpc, _try_token, _try_token, _try_password, _try_transaction))
        was_allowed = await attempt(replica.address, user, key, value)
        if was_allowed not in (None, is_allowed) and self._scene.losses == self._losses:
            verdict = "allowed" if was_allowed else "denied"
            self._scene.breach(
                f"{replica.name} has wrongly {verdict} {user.name} to {action} {key} in {attempt.__name__}"
            )

    def _check_batch(self, records: Sequence[LogRecord]) -> None:
        forbidden = _forbidden_value(self._scene.losses)
        for offset, key, value, _ in records:
            if value == forbidden:
                self._scene.breach(f"the log has a forbidden write of {key!r} at offset {offset}")


def _forbidden_value(losses: int) -> bytes:
    """Return the value of a write that must be refused. So the log also shows the outcome if there is no answer."""
    return b"forbidden after %d losses" % losses


async def _try_grpc(host: str, user: _User, key: str, value: bytes | None) -> bool | None:
    """Write `value`, or read if it is None. Return whether that was allowed; None if the answer does not tell."""
    try:
        if value is None:
            await call_once(host, user.token, "Range", key=key.encode())
        else:
            await call_once(host, user.token, "Put", key=key.encode(), value=value)
    except Unavailable:
        return None
    except StatusError as error:
        if error.message == _OUTDATED_RIGHTS:  # etcd's clients log in again, and retry
            return None
        if error.code in _DENIALS:
            return False
        raise
    return True


async def _try_token(host: str, user: _User, key: str, value: bytes | None) -> bool | None:
    return await _try_http(host, f"Bearer {user.token}", key, value)


async def _try_password(host: str, user: _User, key: str, value: bytes | None) -> bool | None:
    return await _try_http(host, basic(user.name, user.name), key, value)


async def _try_http(host: str, authorization: str, key: str, value: bytes | None) -> bool | None:
    method, query = ("GET", "?consistency=linearizable") if value is None else ("PUT", "")
    headers = {"Authorization": authorization}
    answer = await send_once(host, method, key_target(key) + query, token="", headers=headers, body=value or b"")
    return answer and _ALLOWED_BY_STATUS.get(answer.status)


async def _try_transaction(host: str, user: _User, key: str, value: bytes | None) -> bool | None:
    step = {"get": key} if value is None else {"put": key, "value": value.decode()}
    answer = await send_once(host, "POST", "/v1/txn", token=user.token, body=json.dumps({"then": [step]}).encode())
    return answer and _ALLOWED_BY_STATUS.get(answer.status)
