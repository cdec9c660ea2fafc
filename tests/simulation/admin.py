"""The work of a person and of the operator: setting a store up, and accepting its losses."""

import asyncio
import json
from pathlib import Path
from typing import Any

from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.grpc_server.status import StatusError
from tests.chaos.http_client import ADMIN_PORT
from tests.chaos.lost_writes.apis import build_range
from tests.chaos.workload import BACK_OFF_SECONDS
from tests.simulation.clients.fillers import DEFAULT_QUOTA_BYTES, FILE_QUOTAS
from tests.simulation.clients.grpc import call_until_answered
from tests.simulation.clients.tenants import TENANT_PREFIXES
from tests.simulation.faults import SPOILED_KEY
from tests.simulation.invariants import read_alarms
from tests.simulation.rare_states import Rare
from tests.simulation.scene import ADMIN_TOKEN, Scene, send_once
from tests.simulation.settings import Closure, Feature, Settings
from tests.simulation.store import RECOVERY_SECONDS, Replica
from tests.support.replica.access import build_user


def write_access_file(settings: Settings, folder: Path) -> Path:
    """Write the access file of a run into `folder`, and return its path."""
    users = [build_user("admin", "admin"), build_user("filler", "write")]
    access: dict[str, object] = {"open": settings.closure is not Closure.FILE, "users": users}
    if Feature.QUOTAS in settings.features:
        access["quotas"] = [{"prefix": prefix, "maxBytes": max_bytes} for prefix, max_bytes in FILE_QUOTAS.items()]
        access["defaultQuotaBytes"] = DEFAULT_QUOTA_BYTES
    path = folder / "access.json"
    path.write_text(json.dumps(access))
    return path


class Admin:
    """Acts on the store of a scene. Each method raises an error if the store does not answer in time."""

    def __init__(self, scene: Scene) -> None:
        self._scene = scene
        self._store = scene.store
        self._chance = scene.world.chance("admin")

    async def set_up(self) -> None:
        """Write all that the clients and faults expect. Repeat this after an accepted loss."""
        scene = self._scene
        if Feature.USERS in scene.settings.features:
            await self._call("RoleAdd", name="lasting")  # so that the default quota holds during the whole run
            for prefix in TENANT_PREFIXES:
                permission = {"permType": "WRITE", **build_range(prefix)}
                await self._call("RoleGrantPermission", name="lasting", perm=permission)
            if Feature.QUOTAS in scene.settings.features:
                await self._call("UserAdd", name="lasting", options={"no_password": True})
                await self._call("UserGrantRole", user="lasting", role="lasting")
        if scene.settings.closure is Closure.AUTH_ENABLE or (scene.settings.closure is Closure.LATE and scene.losses):
            await self.enable_auth()
        if (
            Feature.LARGE_VALUES in scene.settings.features
        ):  # a snapshot sends them first, and other keys change meanwhile
            for key in [f"Large.{n}" for n in range(10) if b"Large.%d" % n not in scene.model.head.keys]:
                await self.put(key, value=self._chance.randbytes(40_000).hex().encode())
        await self.put(SPOILED_KEY.decode())
        await self.await_replicas()

    async def enable_auth(self) -> None:
        """Close the store through etcd's API."""
        await self._call("UserAdd", name="root", password="root")
        await self._call("UserGrantRole", user="root", role="root")
        await self._call("AuthEnable")
        await self.await_replicas()
        self._scene.is_closed = True

    async def put(self, key: str, query: str = "", *, value: bytes = b"value") -> None:
        """Write a key at any replica."""
        scene = self._scene
        if scene.settings.write_mode is WriteMode.READ_ONLY:
            self._store.broker.append([Entry(key.encode(), value)])
            return
        deadline = scene.now + RECOVERY_SECONDS
        while True:
            host = self._chance.choice(scene.hosts)
            answer = await send_once(host, "PUT", f"/v1/kv/{key}{query}", body=value, timeout_seconds=3)
            if answer and answer.status == 204:
                return
            assert scene.now < deadline, f"the store takes no write of {key}: {answer}"
            await asyncio.sleep(BACK_OFF_SECONDS)

    async def await_replicas(self) -> None:
        """Wait until all replicas are Ready, and have read the log up to its present end."""
        end, replicas = self._store.broker.end, self._store.replicas
        await self._store.until(
            lambda: all(each.is_ready and each.app.replica.position >= end for each in replicas),
            "all replicas to be Ready at the log's end",
        )

    async def await_repairs(self) -> None:
        """Wait until no map is spoiled any more, and all match the leader's digest."""
        scene = self._scene

        def is_right(replica: Replica) -> bool:
            if not replica.is_ready or not replica.app.replica.state.digest_check.may_donate:
                return False
            store, state = replica.app.replica.store, scene.model.at(replica.app.replica.revision)
            return store.key_sum.total == state.key_sum and store.get(SPOILED_KEY) == state.keys.get(SPOILED_KEY)

        if scene.settings.has_leader:
            await self._store.until(lambda: all(map(is_right, scene.replicas)), "the repair of all maps")

    async def accept_damage(self) -> None:
        """Accept `LogDamaged` at one replica that has this warning, or as the operator does at each."""
        self._scene.reach(Rare.ACCEPTED_DAMAGE)
        for replica in self._chance.sample(self._store.replicas, len(self._store.replicas)):
            if "LogDamaged" in (await read_alarms(replica) or ()):
                reply = await replica.ask("POST", "/loss/accept", port=ADMIN_PORT, body=b"")
                assert reply.status == 202, reply
                if self._chance.random() < 0.5:
                    return

    async def accept_lost_beginning(self) -> None:
        """Replace the replicas by ones that expect the log's new beginning, one by one or all at once."""
        self._store.set_options({"first-offset": self._store.broker.begin, **self._lost_revision()})
        is_rolling = self._chance.random() < 0.5
        for replica in self._store.replicas:
            if is_rolling:
                await replica.stop()
            replica.kill()
            self._scene.nemesis.start(replica)
            if is_rolling:
                await self._store.until(lambda new=replica: new.is_ready, f"the new {replica.name} to be Ready")

    async def accept_lost_topic(self) -> None:
        """End all replicas, and start new ones on a new topic."""
        scene, broker = self._scene, self._store.broker
        for replica in self._store.replicas:
            replica.kill()
        await asyncio.sleep(scene.settings.write_timeout_seconds)  # so that no append is on its way
        scene.is_closed = scene.settings.closure is Closure.FILE
        broker.recreate()
        self._store.set_options({"topic-id": broker.log_id, "first-offset": 0, **self._lost_revision()})
        await self._store.start()

    def _lost_revision(self) -> dict[str, int]:
        return {"lost-revision": self._scene.model.highest_revision} if self._scene.settings.has_leader else {}

    async def _call(self, method: str, **fields: Any) -> None:
        try:
            async with asyncio.timeout(RECOVERY_SECONDS):
                await call_until_answered(self._chance, self._scene.hosts, ADMIN_TOKEN, method, **fields)
        except StatusError as error:
            if error.code != status.FAILED_PRECONDITION or "already exists" not in error.message:
                raise
