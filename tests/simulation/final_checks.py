"""The last checks of a run: all leases end, and new replicas get the true state from the log and from a peer."""

import asyncio
from typing import Any, Final

from sharedlogkv_replica.core.keys import is_user_key
from sharedlogkv_replica.core.packed_origins import time_of, user_of
from sharedlogkv_replica.replication.start.progress import Source
from tests.chaos.final_state import Map, check_maps
from tests.simulation.admin import Admin
from tests.simulation.clients.fillers import count_use, find_quotas
from tests.simulation.invariants import Invariants
from tests.simulation.scene import Scene
from tests.simulation.store import Replica, Store

_AWAITED_TTL_SECONDS: Final = 10
"""Longer leases are revoked, which saves time."""

_CALM_SECONDS: Final = 5.0
"""Within this time, the last writes have ended, and the leader has named the replicas as donors."""


async def check_final_state(scene: Scene, admin: Admin, invariants: Invariants) -> None:
    """Check a store whose clients and faults have ended."""
    store, model = scene.store, scene.model
    await asyncio.sleep(_CALM_SECONDS)
    model.listeners.clear()  # the holders of long leases expect no revocation
    for lease in [name for name, record in model.leases.items() if record["ttl"] > _AWAITED_TTL_SECONDS]:
        await store.replicas[0].ask("DELETE", f"/v1/leases/{lease}")
    await store.until(lambda: not model.leases, "the end of all leases")
    await store.until(lambda: not any(each.lease for each in model.head.keys.values()), "the end of all leased keys")
    await _add_replicas(scene)
    await admin.await_replicas()
    model.check_fence()
    maps = {"the model": model.head.as_map()} | {replica.name: await replica.items() for replica in store.replicas}
    scene.report.breaches += check_maps(maps) + check_maps(_read_origins(store))
    true_use = {prefix: count_use(model.head, prefix, {}) for prefix in find_quotas(scene.settings)}
    for replica in store.replicas:
        await invariants.check_alarms(replica, is_calm=True)
        await invariants.check_closed(replica)
        use = {quota["prefix"]: quota["usedBytes"] for quota in (await replica.status()).get("quotas", ())}
        if use != true_use:
            scene.breach(f"{replica.name} counts {use} for the quotas, not {true_use}")
        if _read_accounts(replica) != _read_accounts(store.replicas[0]):
            scene.breach(f"{replica.name} has other users or roles than {store.replicas[0].name}")


async def _add_replicas(scene: Scene) -> None:
    store = scene.store
    store.broker.compact_below(store.broker.end)
    if scene.settings.has_leader:
        new = store.add_replica()
        await store.start()
        if new.app.replica.follower.start.source is not Source.PEER:
            scene.breach(f"without any fault, {new.name} has not started from a peer")
    store.add_replica().options["start-from"] = "log"
    await store.start()


def _read_accounts(replica: Replica) -> tuple[Any, ...]:
    accounts = replica.app.replica.state.accounts
    return accounts.revision, accounts.is_enabled, accounts.users, accounts.roles


def _read_origins(store: Store) -> dict[str, Map]:
    """Return the time and the user of each key, in the topic and at each replica, by name."""
    topic: dict[str, tuple[int, str]] = {}
    batch = store.broker.decrypt(store.broker.stored)
    for (_, key, value, _), origin in zip(batch.records, batch.origins, strict=True):
        if is_user_key(key):
            topic.pop(key.decode(), None)
            topic |= {} if value is None else {key.decode(): (origin.time_ms, origin.user)}
    maps: dict[str, Map] = {"the topic": topic}
    for replica in store.replicas:
        entries = replica.app.replica.store.scan_visible_with_origins(b"", None)
        maps[replica.name] = {key.decode(): (time_of(found[2]), user_of(found[2])) for key, found in entries}
    return maps
