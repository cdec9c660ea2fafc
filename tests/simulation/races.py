"""Races that random clients hardly ever hit. A run with a leader ends with some of them, on the store that it has left.

Any request may fail, because the seed may have drawn a slow log or a short timeout. Only wrong answers are breaches.
"""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Final

from sharedlogkv_replica.core.changes.feeds import FEED_EVENTS
from sharedlogkv_replica.grpc_server.status import StatusError
from sharedlogkv_replica.replication.replica import MIN_WINDOW_SECONDS
from sharedlogkv_replica.replication.state.singleflight import LATE_SECONDS
from tests.chaos.http_client import NoAnswer, stream_lines
from tests.chaos.lost_writes.apis import Unavailable
from tests.simulation.clients.grpc import call_once
from tests.simulation.scenarios.scenario import find_roles
from tests.simulation.scene import ADMIN_TOKEN, Scene
from tests.simulation.settings import Closure
from tests.simulation.store import RECOVERY_SECONDS, Replica
from tests.simulation.world.log import BROKER_HOST
from tests.support.replica.access import token_of

_RACES_PER_RUN: Final = 3
_BURST_KEYS: Final = 100
_BURST: Final = json.dumps({"then": [{"put": f"race.burst{n}", "value": ""} for n in range(_BURST_KEYS)]}).encode()


async def run_races(scene: Scene) -> None:
    """Run the races that the seed draws."""
    chance = scene.world.chance("races")
    for race in chance.sample(_RACES, _RACES_PER_RUN):
        leader, *followers = await find_roles(scene.store)
        await race(scene, leader, chance.choice(followers))


async def run_long_waits(scene: Scene) -> None:
    """Let records and request ids grow old, in some runs. Replicas are stopped, because idle minutes cost time too."""
    chance = scene.world.chance("long waits")
    leader, follower, *others = await find_roles(scene.store)
    for replica in others:
        replica.kill()
    if chance.random() < 0.5 and scene.settings.compaction_lag_seconds < scene.settings.tombstone_seconds:
        await _catch_up_across_compaction(scene, leader, follower)
    follower.kill()
    if chance.random() < 0.2:
        await _repeat_a_request_after_others_have_expired(scene, leader)


async def _catch_up_across_compaction(scene: Scene, leader: Replica, follower: Replica) -> None:
    broker = scene.store.broker
    with follower.cut_from_log():
        await leader.ask("PUT", "/v1/kv/race.twice", body=b"")
        await leader.ask("POST", "/v1/txn", body=_BURST)  # the reader delivers so many records in parts
        await leader.ask("PUT", "/v1/kv/race.twice", body=b"")
        await asyncio.sleep(broker.compaction_lag_seconds + 1)
        broker.compact_below(broker.end)
    end, state = broker.end, follower.app.replica.state

    async def check_each_step() -> None:
        while state.position < end:
            await state.offset_waiters.wait(state.position, timeout_seconds=RECOVERY_SECONDS)
            if follower.is_ready and (wrong := scene.find_wrong_keys(follower)):
                scene.breach(f"{follower.name} shows a state that the store never had, in {wrong}")

    checking = follower.process.create_task(check_each_step())
    await scene.store.until(checking.done, f"{follower.name} to catch up")
    checking.result()


async def _repeat_a_request_after_others_have_expired(scene: Scene, leader: Replica) -> None:
    await leader.ask("PUT", "/v1/kv/race.late", body=b"", idempotency_key="early")
    await asyncio.sleep(MIN_WINDOW_SECONDS * 1.1)
    replies = [await leader.ask("PUT", "/v1/kv/race.late", body=b"", idempotency_key="late") for _ in range(2)]
    if len({reply.header("etag") for reply in replies if reply.status == 204}) > 1:
        scene.breach("a repeated request was carried out twice, after older request ids had expired")


@asynccontextmanager
async def _one_batch(scene: Scene, leader: Replica, seconds: float) -> AsyncIterator[None]:
    """Keep a write in flight for `seconds`, so that the requests of the block share the next batch."""
    broker, usual = scene.store.broker, scene.store.broker.draw_write_seconds
    broker.draw_write_seconds = lambda: seconds
    first = asyncio.create_task(leader.ask("PUT", "/v1/kv/race.first", body=b""))
    await asyncio.sleep(0.05)
    broker.draw_write_seconds = usual
    yield
    await first


async def _read_own_write_at_a_lagging_follower(scene: Scene, leader: Replica, follower: Replica) -> None:
    with scene.nemesis.cut([(BROKER_HOST, follower.address)]):
        written = await leader.ask("PUT", "/v1/kv/race.own", body=b"")
        for level in ("eventual", "bounded&max_lag_ms=10000") if written.status == 204 else ():
            target = f"/v1/kv/race.own?consistency={level}&timeout_ms=50"
            if (await follower.ask("GET", target, slkv_token=written.header("slkv-token"))).status == 404:
                scene.breach(f"{follower.name} has ignored the token of a read with consistency={level}")


async def _read_while_an_older_read_index_is_on_its_way(scene: Scene, leader: Replica, follower: Replica) -> None:
    slow, target = scene.world.network.slow, "/v1/kv/race.index?consistency=linearizable"
    await leader.ask("PUT", "/v1/kv/race.first", body=b"")  # renews the read lease, so that no heartbeat comes between
    await asyncio.sleep(0.05)
    slow[leader.address, follower.address] = LATE_SECONDS * 0.8
    with scene.nemesis.cut([(BROKER_HOST, follower.address)]):
        earlier = asyncio.create_task(follower.ask("GET", target))
        await asyncio.sleep(LATE_SECONDS * 0.2)
        written = await leader.ask("PUT", "/v1/kv/race.index", body=b"")
        if (written.status, (await follower.ask("GET", target)).status) == (204, 404):
            scene.breach(f"{follower.name} has answered a linearizable read by the read index of an earlier one")
        await earlier
    del slow[leader.address, follower.address]


async def _compete_within_one_batch(scene: Scene, leader: Replica, follower: Replica) -> None:
    replicas = leader, leader, follower
    async with _one_batch(scene, leader, 0.3):
        answers = await asyncio.gather(
            asyncio.gather(*(each.ask("PUT", "/v1/kv/race.new", body=b"", if_none_match="*") for each in replicas)),
            asyncio.gather(*(each.ask("PUT", "/v1/kv/race.id", body=b"", idempotency_key="race") for each in replicas)),
        )
    for what, replies in zip(("a create-only write", "a repeated request"), answers, strict=True):
        if len({reply.header("etag") for reply in replies if reply.status == 204}) > 1:
            scene.breach(f"{what} was carried out twice in one batch")


async def _keep_alive_while_the_expiry_is_queued(scene: Scene, leader: Replica, _: Replica) -> None:
    granted = await leader.ask("POST", "/v1/leases?ttl=2", body=b"")
    if granted.status >= 300:
        return
    lease = f"/v1/leases/{granted.json['id']}"
    await asyncio.sleep(1.8)
    async with _one_batch(scene, leader, 0.8):
        sent_at = scene.now
        kept = await leader.ask("POST", f"{lease}/keepalive", body=b"")
    if (kept.status, (await leader.ask("GET", lease)).status) == (200, 404) and scene.now < sent_at + 1.9:
        scene.breach("a lease has ended right after its keepalive")


async def _overflow_the_feed_of_a_watch(scene: Scene, leader: Replica, follower: Replica) -> None:
    watched, written = set(), set()
    target = "/v1/watch?prefix=race.burst"
    with suppress(NoAnswer):  # a short history may end the watch
        async with stream_lines(follower.address, target, silence_seconds=3, access_token=ADMIN_TOKEN) as lines:
            for transactions in (2 * FEED_EVENTS // _BURST_KEYS + 2, 3, 3):
                async with _one_batch(scene, leader, 0.2):
                    replies = await asyncio.gather(
                        *(leader.ask("POST", "/v1/txn", body=_BURST) for _ in range(transactions))
                    )
                written |= {reply.json["revision"] for reply in replies if reply.status == 200}
            while written and max(watched, default=0) < max(written):
                if "events" in (line := json.loads(await anext(lines))):
                    watched.add(line["revision"])
                elif line.get("revision", 0) >= max(written):
                    watched.add(line["revision"] + 1)
    if missed := {each for each in written - watched if each < max(watched, default=0)}:
        scene.breach(f"a watch at {follower.name} has skipped the revisions {sorted(missed)}")


async def _hide_a_read_in_a_transaction(scene: Scene, _: Replica, follower: Replica) -> None:
    """The user `filler` may only write."""
    put, read = {"request_put": {"key": b"race.first"}}, {"request_range": {"key": b"race.first"}}
    plain = [
        {"success": [put, read]},
        {"success": [put], "failure": [read]},
        {"success": [put], "compare": [{"key": b"race.first"}]},
        {"success": [{"request_put": {"key": b"race.first", "prev_kv": True}}]},
    ]
    nested = [{"success": [{"request_txn": each}]} for each in plain]
    for fields in plain + nested if scene.settings.closure is Closure.FILE else ():
        with suppress(StatusError, Unavailable):
            await call_once(follower.address, token_of("filler"), "Txn", **fields)
            scene.breach(f"{follower.name} has let a user without the right to read send {fields}")


_RACES: Final = (
    _read_own_write_at_a_lagging_follower,
    _read_while_an_older_read_index_is_on_its_way,
    _compete_within_one_batch,
    _keep_alive_while_the_expiry_is_queued,
    _overflow_the_feed_of_a_watch,
    _hide_a_read_in_a_transaction,
)
