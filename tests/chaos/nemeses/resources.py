"""Nemeses that take resources away: the right to write to Kafka at full speed, and a replica's memory."""

import asyncio
import functools
import resource
import signal
from contextlib import ExitStack
from typing import Final

from tests.chaos.http_client import HTTP_PORT
from tests.chaos.replicas import Replica
from tests.chaos.scene import Scene
from tests.support.log.quotas import set_producer_quota
from tests.support.replica.client import ReplicaClient, key_path
from tests.support.replica.http import request
from tests.support.replica.memory_limit import memory_limit, stalled_clients

_QUOTA_BYTES_PER_SECOND: Final = 3000  # more than the heartbeats need, and less than the clients write
_QUOTA_SECONDS: Final = 20.0
_ZONE_MOVE: Final = b"the leader hands over to a replica in the zone of the partition's broker"
_MEMORY_LIMIT_BYTES: Final = 128 << 20
_WATCHERS: Final = 1500
_VALUE_BYTES: Final = 150_000


async def limit_producer_quota(scene: Scene) -> str:
    """Give the replicas a producer quota below their clients' writes. They must say so, and keep their leader.

    An earlier nemesis may have left the leader in another zone than the broker. Its planned move does not count.
    """

    def count_unplanned_terms() -> int:
        moves = sum(replica.output.read_bytes().count(_ZONE_MOVE) for replica in scene.replicas)
        return len(scene.watch.claims) - moves

    term, unplanned_terms = scene.watch.term, count_unplanned_terms()

    def find_throttled() -> list[Replica]:
        warnings = {replica: replica.status()["warnings"] for replica in scene.replicas}
        return [
            replica for replica in scene.replicas if any(w["reason"] == "WritesThrottled" for w in warnings[replica])
        ]

    scene.note(f"limit the producers to {_QUOTA_BYTES_PER_SECOND} bytes a second")
    host, _, port = scene.kafka.bootstrap_servers.split(",")[0].rpartition(":")
    set_quota = functools.partial(set_producer_quota, (host, int(port)), "sharedlogkv")
    await set_quota(bytes_per_second=_QUOTA_BYTES_PER_SECOND)
    try:
        throttled = await scene.until_effect(find_throttled, "the warning WritesThrottled")
        await asyncio.sleep(_QUOTA_SECONDS)
    finally:
        await set_quota(bytes_per_second=None)
    if count_unplanned_terms() > unplanned_terms:
        scene.breaches.append(f"a producer quota has ended the term {term}")
    await scene.until_steady()
    return f"{throttled[0].name} reported the quota"


async def stall_watchers(scene: Scene) -> str:
    """Run the leader under a memory limit, and send large events to many watchers that do not read."""
    replica = await scene.follower()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    scene.note(f"restart {replica.name} with {_MEMORY_LIMIT_BYTES >> 20} MiB, and stall {_WATCHERS} watchers at it")
    await asyncio.to_thread(replica.signal, signal.SIGTERM)
    with ExitStack() as stack:
        stack.callback(replica.start)  # even if the nemesis fails, because the final checks read from all replicas
        limit = stack.enter_context(memory_limit(_MEMORY_LIMIT_BYTES))
        replica.start(launcher=limit.launcher)
        try:
            await asyncio.to_thread(replica.await_ready)
            if scene.has_leader:
                await _make_leader(scene, replica)
            ended = await _overload(scene, replica)
            await scene.until_steady()
        finally:
            if limit.count_kills():
                scene.breaches.append(f"{replica.name} was killed for lack of memory")
            await asyncio.to_thread(replica.kill)
    await scene.until_steady()
    return f"{replica.name} ended {ended:.0f} slow clients, and was not killed"


async def _make_leader(scene: Scene, replica: Replica) -> None:
    """Stop the other replicas until `replica` leads."""
    for other in scene.others(replica):
        await asyncio.to_thread(other.signal, signal.SIGTERM)
    await scene.until(lambda: replica.role == "leader", f"{replica.name} as the leader")
    for other in scene.others(replica):
        other.start()
    await scene.until_steady()


async def _overload(scene: Scene, replica: Replica) -> float:
    """Write large values until the replica ends stalled watchers. Return their number."""
    key, written = f"large{scene.recorder.mark}.value", 0
    watches = [request("GET", f"/v1/watch?start={key}&end={key}{number % 100}") for number in range(_WATCHERS)]

    def write_and_count() -> float:
        nonlocal written
        if written < 4:  # the client's window and the kernel's buffer take the first values
            written += 1
            with ReplicaClient(replica.address, HTTP_PORT) as client:
                client.request("PUT", key_path(key.encode()), body=b"%d" % written * _VALUE_BYTES)
        # The watchers share the bytes of an event. So they may reach the stall timeout before the memory is short.
        return sum(replica.metric(f"slkv_replica_http_{why}_total") for why in ("overloads", "slow_client_aborts"))

    with ExitStack() as stack:
        await asyncio.to_thread(stack.enter_context, stalled_clients((replica.address, HTTP_PORT), watches))
        return await scene.until_effect(write_and_count, "the end of slow watchers", every_seconds=1)
