"""Nemeses that start one more replica under load. Clients use it as soon as it is Ready."""

import asyncio
import os
import signal
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

from sharedlogkv_replica.core.records import Entry
from tests.chaos.final_state import Map, check_maps
from tests.chaos.history import operations
from tests.chaos.replicas import Replica
from tests.chaos.scene import TOPIC_CONFIG, NoEffect, Scene
from tests.chaos.sessions import Sessions
from tests.support.tcp_proxy import FETCH, TcpProxy, tcp_proxy
from tests.support.waiting import DeadlinePassed
from tools.testbed import layout, network

_COMPACTION_LAG_SECONDS: Final = int(TOPIC_CONFIG["min.compaction.lag.ms"]) / 1000
_READS: Final = 50  # that a new replica must answer
_COMPARISON_SECONDS: Final = 15.0
_KEYS_IN_USE: Final = 40
"""At most so many of the newest keys are written at the moment."""


async def start_slow_replica(scene: Scene) -> str:
    """Start a replica, and pause it until compaction has removed records that it has not read. Then resume it slowly.

    Until the pause, a proxy drops the answers to Fetch, so that the replay can't finish earlier. After the pause, the
    replica's request has timed out, and it fetches again.
    """
    replica, sessions = scene.spare, Sessions(scene.clients, scene.replicas)
    await sessions.write()
    async with _proxy_to_brokers(scene, replica) as (proxy, launcher):
        proxy.lose_answers_to = FETCH
        proxy.connections_to_spare = int(scene.watch.codec.is_encrypted)  # for the log's first record
        scene.note(f"start {replica.name}, and SIGSTOP it as its replay begins")
        replica.start(launcher=launcher)
        async with _stopping_at_end(scene, replica):
            await scene.until(lambda: replica.has_logged("replay started"), "a replay")
            replica.signal(signal.SIGSTOP)
            proxy.lose_answers_to = None
            await sessions.overwrite()
            await scene.until_compacted(sessions.values)
            scene.note(f"  {replica.name} continues with a fifth of the processor time")
            async with sessions.reading_at(replica), _slowed(replica):  # sends SIGCONT
                await _use(scene, replica)
            seconds = (await asyncio.to_thread(replica.status))["replay"]["seconds"]
    if seconds < _COMPACTION_LAG_SECONDS:
        raise NoEffect(f"the replay took only {seconds:.1f} s")
    return f"compaction removed records during a replay of {seconds:.0f} s"


async def cut_from_partition_leader(scene: Scene) -> str:
    """Cut a new replica and a follower off from the partition's leader, but not from the other brokers.

    They can't learn where the log ends. So the new replica must not become Ready, and the follower must not answer
    bounded reads for long.
    """
    replica, follower = scene.spare, await scene.follower()
    number = await asyncio.to_thread(scene.kafka.leader, scene.topic)
    broker = scene.broker_hosts[number - 1]
    scene.note(f"cut {follower.name} from {broker}, which leads the partition, and start {replica.name} without it")
    for host in (replica.host, follower.host):
        await scene.fault("cut", host, broker)
    try:
        replica.start()
        async with _stopping_at_end(scene, replica):

            def has_started() -> bool:
                return replica.has_logged("replay finished") or replica.has_logged("started from a peer")

            def has_tried() -> bool:
                return replica.has_logged("stopped following the log") or has_started()

            await scene.until_effect(has_tried, f"an attempt of {replica.name} to read the log")
            is_ready = has_started()
            # Kafka gives a partition back to its preferred leader every five minutes. The replica can reach that one.
            if is_ready and await asyncio.to_thread(scene.kafka.leader, scene.topic) == number:
                scene.breaches.append(f"{replica.name} became Ready without the partition's leader")
            for host in (replica.host, follower.host):
                await scene.fault("heal", host)
            await _use(scene, replica)
    finally:
        for host in (replica.host, follower.host):
            await scene.fault("heal", host)
    return "a new replica could not read the log"


async def damage_record(scene: Scene) -> str:
    """Change one byte of a record on its way from a broker to a new replica, until the replica notices it.

    One damaged answer is not enough. An answer may end with a part of a batch, which the client drops unread.
    """
    replica = scene.spare
    key = list(scene.clients.keys)[-8:][0]  # Clients have written it often, and not long ago.
    (stored,) = scene.watch.codec.encode([Entry(key.encode(), None)])
    async with _proxy_to_brokers(scene, replica) as (proxy, launcher):
        proxy.damage(stored.key, is_lasting=True)
        scene.note(f"start {replica.name}, and damage a record of the key {key} on the way")
        replica.start(launcher=launcher)
        async with _stopping_at_end(scene, replica):

            def has_noticed() -> bool:
                return bool(proxy.damaged_answers and replica.metric("slkv_replica_log_read_errors_total"))

            await scene.until_effect(has_noticed, f"an error of {replica.name} at the damaged record")
            proxy.end_damage()
            await _use(scene, replica)
            if await asyncio.to_thread(replica.metric, "slkv_replica_log_undecodable_records_total"):
                scene.breaches.append(f"{replica.name} has skipped a record that was damaged on the way")
    return "a replica has read a damaged record again"


@asynccontextmanager
async def _stopping_at_end(scene: Scene, replica: Replica) -> AsyncIterator[None]:
    """Stop a new replica after the block."""
    try:
        yield
    finally:
        scene.clients.hosts.pop(replica.name, None)
        scene.note(f"SIGTERM {replica.name}")
        replica.signal(signal.SIGCONT)  # It may be stopped if the block has failed.
        await asyncio.to_thread(replica.signal, signal.SIGTERM)
    await scene.until_steady()


async def _use(scene: Scene, replica: Replica) -> None:
    """Let the clients use a new replica as soon as it is Ready. Then compare its map with another replica's."""
    await asyncio.to_thread(replica.await_ready)
    mark = scene.recorder.mark
    scene.clients.hosts[replica.name] = replica.address

    def has_answered() -> bool:
        recent = operations(scene.recorder.events[mark:])
        return sum(op.invocation.replica == replica.name and op.outcome == "ok" for op in recent) >= _READS

    await scene.until(has_answered, f"answers of {replica.name}")
    found: list[str] = []

    def is_equal() -> bool:
        settled = list(scene.clients.keys)[:-_KEYS_IN_USE]

        def settled_items(one: Replica) -> Map:
            items = one.items()
            return {key: items[key] for key in settled if key in items}

        found[:] = check_maps({one.name: settled_items(one) for one in (scene.replicas[0], replica)})
        return not found

    try:
        await scene.until(is_equal, "equal maps", seconds=_COMPARISON_SECONDS, every_seconds=1)
    except DeadlinePassed:
        scene.breaches.extend(found)


@asynccontextmanager
async def _slowed(replica: Replica) -> AsyncIterator[None]:
    """Let a replica run for only a fifth of the time.

    The slices are so short that requests arrive between the moment when the replica becomes Ready and the moment when
    it has caught up.
    """

    async def alternate() -> None:
        while True:
            replica.signal(signal.SIGSTOP)
            await asyncio.sleep(0.02)
            replica.signal(signal.SIGCONT)
            await asyncio.sleep(0.005)

    slices = asyncio.create_task(alternate())
    try:
        yield
    finally:
        slices.cancel()
        await asyncio.wait({slices})
        replica.signal(signal.SIGCONT)


@asynccontextmanager
async def _proxy_to_brokers(scene: Scene, replica: Replica) -> AsyncIterator[tuple[TcpProxy, list[str]]]:
    """Yield a proxy on the replica's host, and a launcher that lets the replica find the proxy in place of the brokers.

    The launcher gives the replica a hosts file of its own, in which the brokers' names are loopback addresses. It
    also makes the replica replay the log, so that the old records pass the proxy.
    """
    instance, port = layout.Instance(os.environ["TESTBED_NAME"]), layout.KAFKA_PORT
    hosts_file = replica.output.with_suffix(".hosts")
    names = [layout.broker_address(number) for number in range(1, scene.brokers + 1)]
    lines = [f"127.0.0.{number} {name}\n" for number, name in enumerate(names, 1)]
    hosts_file.write_text("".join([*lines, f"127.0.0.1 {layout.KAFKA_SERVICE} localhost\n"]))
    async with tcp_proxy() as proxy:
        for number in range(1, scene.brokers + 1):
            listen = partial(socket.create_server, (f"127.0.0.{number}", port))
            await proxy.forward(network.call_in(instance, replica.host, listen), layout.broker_ip(number), port)
        script = 'mount --bind "$0" /etc/hosts && exec "$@"'
        replays = ["env", "SLKV_REPLICA_START_FROM=log"]
        yield proxy, [*replays, "unshare", "--mount", "sh", "-c", script, str(hosts_file.absolute())]
