"""Nemeses in which a broker answers, but is the wrong one: another broker, another cluster, or a former leader.

Releases before 0.5.0 believe such a broker. So in a mixed run, only the replicas of the present release reach it.
"""

import asyncio
import os
import signal
import socket
import struct
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from sharedlogkv_replica.core.records import Entry
from tests.chaos.answers import OUTDATED_END_BEGINS, OUTDATED_END_IS_OVER
from tests.chaos.history import operations
from tests.chaos.replicas import Replica
from tests.chaos.scene import NoEffect, Scene
from tests.support.log.kafka import KafkaCluster
from tests.support.log.kafka_broker import prepare_broker
from tests.support.waiting import DeadlinePassed
from tools.testbed import kafka, layout, network

_REDIRECT_SECONDS: Final = (3.0, 8.0)
_OUTDATED_END_SECONDS: Final = 10.0
"""The "few seconds" of docs/concepts.md, for which `bounded` reads may be old after a change of the leader."""

_SERVING_SECONDS: Final = 30.0
_FOREIGN_KEY: Final = "other-cluster"
_FOREIGN_LEAD_RECORDS: Final = 20_000  # so that the other topic stays the longer one


async def swap_addresses(scene: Scene) -> str:
    """Swap the addresses of the partition's leader and another broker for some seconds, as old DNS entries do."""
    leader = await _find_leader_host(scene)
    other = scene.chance.choice([host for host in scene.broker_hosts if host != leader])
    scene.note(f"swap the addresses of {leader}, which leads the partition, and {other}")
    with _requiring_kept_maps(scene):
        count = await _redirect(scene, {leader: other, other: leader})
        stuck = await _find_stuck(scene, "the repair of the addresses")
    await _restart(scene, stuck)
    return f"{count} connections reached the wrong broker"


async def swap_address_with_other_cluster(scene: Scene) -> str:
    """Give the address of the partition's leader to another cluster for some seconds, as if an IP address were reused.

    That cluster has a longer topic of the same name. No replica may write to it, or apply its records.
    """
    with (
        tempfile.TemporaryDirectory() as folder,
        prepare_broker("other", layout.CLIENT_IP, {"PLAINTEXT": layout.KAFKA_PORT}) as broker,
    ):
        await asyncio.to_thread(kafka.format_storage, Path(folder, "data"))  # with a new cluster id
        await asyncio.to_thread(broker.start, kafka.java(*kafka.CLASS_ARCHIVE_OPTIONS), f"log.dirs={folder}/data\n")
        other, end = KafkaCluster(broker.address()), scene.watch.position + _FOREIGN_LEAD_RECORDS
        await asyncio.to_thread(other.create_topic, scene.topic)
        await asyncio.to_thread(other.produce, scene.topic, [Entry(_FOREIGN_KEY.encode(), b"")] * end)
        leader = await _find_leader_host(scene)
        scene.note(f"give the address of {leader}, which leads the partition, to another cluster")
        with _requiring_kept_maps(scene):
            count = await _redirect(scene, {leader: layout.CLIENT})
            stuck = await _find_stuck(scene, "the repair of the address")
        if written := await asyncio.to_thread(other.stable_end, scene.topic) - end:
            scene.breaches.append(f"replicas have written {written} records to another cluster")
    await _restart(scene, stuck)
    for replica in scene.replicas:
        if await asyncio.to_thread(replica.items, prefix=_FOREIGN_KEY):
            scene.breaches.append(f"{replica.name} has a key of another cluster")
    return f"{count} connections reached another cluster"


async def _redirect(scene: Scene, targets: Mapping[str, str]) -> int:
    """Lead the replicas from each broker's host to its target for some seconds. Return the number of such connections.

    These connections outlast the repair.
    """
    hosts = [replica.host for replica in scene.replicas if not replica.has_earlier_release]
    earlier = {host: await asyncio.to_thread(network.list_redirected, _instance(), host) for host in hosts}
    found: dict[str, set[str]] = {host: set() for host in hosts}

    def all_have_connected() -> bool:
        for host in hosts:
            found[host] |= network.list_redirected(_instance(), host) - earlier[host]
        return all(found.values())

    try:
        for host in hosts:
            for broker, target in targets.items():
                await scene.fault("redirect", host, broker, target)
        await scene.until_effect(all_have_connected, "a redirected connection of each replica", every_seconds=0.5)
        await asyncio.sleep(scene.chance.uniform(*_REDIRECT_SECONDS))
        await asyncio.to_thread(all_have_connected)
    finally:
        for host in hosts:
            await scene.fault("redirect-end", host)
    return sum(map(len, found.values()))


async def cut_broker_from_controller(scene: Scene) -> str:
    """Cut the partition's leader off from its controller and its peers. It keeps answering the replicas as the leader.

    The replicas must follow the new leader while the cut lasts.
    """
    number = await asyncio.to_thread(scene.kafka.leader, scene.topic)
    broker = layout.broker_name(number)
    # The run's own Kafka clients must not believe this broker either.
    spared = [layout.CLIENT, *(replica.host for replica in scene.replicas if replica.has_earlier_release)]
    scene.note(f"cut {broker}, which leads the partition, from its controller and its peers")
    scene.note(OUTDATED_END_BEGINS)
    with _requiring_kept_maps(scene):
        try:
            for host in spared:
                # No broker runs there. After a cut, `scene.watch` would wait until compaction has removed records.
                await scene.fault("redirect", host, broker, scene.spare.host)
            for host in sorted(set(scene.broker_hosts) - {broker}):
                await scene.fault("cut", broker, host)
            await scene.until_effect(
                lambda: scene.kafka.leader(scene.topic) not in (number, -1), "another leader of the partition"
            )
            await asyncio.sleep(_OUTDATED_END_SECONDS)
            scene.note(OUTDATED_END_IS_OVER)
            stuck = await _find_stuck(scene, "the time for a change of the partition's leader")
            end = await asyncio.to_thread(
                network.call_in, _instance(), scene.spare.host, lambda: _ask_for_end(number, scene.topic)
            )
            missed = await scene.until_effect(lambda: max(0, scene.watch.position - end), "records at the new leader")
        finally:
            await scene.fault("heal", broker)
            for host in spared:
                await scene.fault("redirect-end", host)
    await _restart(scene, stuck)
    return f"the former leader still answered as the leader, without the last {missed} records"


def _ask_for_end(broker: int, topic: str) -> int:
    """Return the topic's end according to one broker, by ListOffsets v1. A library would choose the broker itself.

    Raises:
        NoEffect: the broker does not answer as the partition's leader.
    """
    header = struct.pack(">hhih", 2, 1, 0, -1)  # API key, version, correlation id, no client id
    # A consumer asks about one topic and one partition, number 0, for the latest offset.
    request = header + struct.pack(f">iih{len(topic)}siiq", -1, 1, len(topic), topic.encode(), 1, 0, -1)
    address = layout.broker_ip(broker), layout.KAFKA_PORT
    try:
        with socket.create_connection(address, _SERVING_SECONDS) as connection, connection.makefile("rb") as answer:
            connection.sendall(len(request).to_bytes(4) + request)
            code, _timestamp, end = struct.unpack(">hqq", answer.read(int.from_bytes(answer.read(4)))[-18:])
    except (OSError, struct.error) as error:
        raise NoEffect(f"the former leader does not answer: {error}") from error
    if code:
        raise NoEffect(f"the former leader answers with the error {code}")
    return int(end)


async def _find_stuck(scene: Scene, event: str) -> list[Replica]:
    """Return the replicas that do not catch up, write and answer `bounded` reads in time. Each one is a breach."""
    mark, revision, begin = scene.recorder.mark, scene.clients.token or 0, time.monotonic()
    stuck = list(scene.replicas)

    def all_serve() -> bool:
        recent = operations(scene.recorder.events[mark:])
        answered = [op.invocation for op in recent if op.end and (op.end.token or 0) > revision]
        readers = {each.replica for each in answered if each.level == "bounded"}
        # A write with a request id may have moved on to another replica.
        writers = {each.replica for each in answered if each.kind != "get" and each.request_id is None}
        stuck[:] = [replica for replica in stuck if replica.name not in readers & writers]
        return not stuck

    with suppress(DeadlinePassed):
        await scene.until(all_serve, "answers of all replicas", seconds=_SERVING_SECONDS, every_seconds=0.5)
        scene.note(f"  all replicas serve {time.monotonic() - begin:.1f} s after {event}")
    scene.breaches.extend(f"{each.name} does not serve {_SERVING_SECONDS:.0f} s after {event}" for each in stuck)
    return stuck


async def _restart(scene: Scene, stuck: list[Replica]) -> None:
    """Restart the stuck replicas, so that the run can go on. Wait until the store is steady."""
    for replica in stuck:
        await asyncio.to_thread(replica.signal, signal.SIGKILL)
        replica.start()
    await scene.until_steady()


@contextmanager
def _requiring_kept_maps(scene: Scene) -> Iterator[None]:
    """Report each replica that builds its map again during the block."""

    def count_starts(replica: Replica) -> int:
        return sum(map(replica.output.read_bytes().count, (b'"replay finished"', b'"started from a peer"')))

    before = {replica: count_starts(replica) for replica in scene.replicas}
    assert all(before.values()), "the replicas log their starts with other messages"
    yield
    scene.breaches.extend(f"{each.name} has dropped its map" for each in before if count_starts(each) > before[each])


async def _find_leader_host(scene: Scene) -> str:
    return layout.broker_name(await asyncio.to_thread(scene.kafka.leader, scene.topic))


def _instance() -> layout.Instance:
    return layout.Instance(os.environ["TESTBED_NAME"])
