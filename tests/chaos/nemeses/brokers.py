"""Nemeses that kill and freeze brokers."""

import asyncio
import signal

from tests.chaos.nemeses.producer_ids import find_coordinator
from tests.chaos.scene import OUTAGE_SECONDS, NoEffect, Scene


async def kill_partition_leader(scene: Scene) -> None:
    """SIGKILL the broker that leads the partition."""
    await _break_partition_leader(scene, "broker-kill", "broker-start")


async def pause_partition_leader(scene: Scene) -> None:
    """SIGSTOP the broker that leads the partition, until another one does."""
    await _break_partition_leader(scene, "broker-pause", "broker-resume")


async def _break_partition_leader(scene: Scene, breaking: str, mending: str) -> None:
    broker = await asyncio.to_thread(scene.kafka.leader, scene.topic)
    mark = scene.recorder.mark
    scene.note(f"{breaking} {broker}, which leads the partition")
    await scene.fault(breaking, str(broker))

    def moved() -> bool:
        return scene.kafka.leader(scene.topic) not in (broker, -1)

    try:
        await scene.until_effect(moved, "another leader of the partition")
        await scene.until_steady()
    finally:
        await scene.fault(mending, str(broker))
    _require_outage(scene, mark)
    await scene.until_steady()


def _require_outage(scene: Scene, mark: int) -> None:
    outage = scene.longest_outage(mark)
    scene.note(f"  writes were down for {outage:.1f} s at most")
    if outage < OUTAGE_SECONDS:
        raise NoEffect("writes went on as if nothing had happened")


async def kill_two_brokers(scene: Scene) -> None:
    """SIGKILL two of three brokers at once. Writes must wait until one of them is back, and reads must go on."""
    leader = await asyncio.to_thread(scene.kafka.leader, scene.topic)
    other = scene.chance.choice([number for number in range(1, scene.brokers + 1) if number != leader])
    mark = scene.recorder.mark
    scene.note(f"broker-kill {leader}, which leads the partition, and {other}")
    await asyncio.gather(*(scene.fault("broker-kill", str(broker)) for broker in (leader, other)))
    try:
        await scene.until_disturbed(mark, "the loss of two brokers")
        down = scene.recorder.mark
        await scene.until(lambda: len(scene.recorder.reads_ended("ok", since=down)) >= 5, "answered reads")
    finally:
        await asyncio.gather(*(scene.fault("broker-start", str(broker)) for broker in (leader, other)))
    await scene.until_steady()
    _require_outage(scene, mark)


async def kill_transaction_coordinator(scene: Scene) -> None:
    """SIGKILL the broker that gives out producer epochs, together with the leader. The next leader needs an epoch."""
    servers = scene.kafka.bootstrap_servers
    broker = await find_coordinator(servers, scene.topic)
    victim, term, mark = await scene.victim(), scene.watch.term, scene.recorder.mark
    scene.note(f"broker-kill {broker}, the transaction coordinator, and SIGKILL {victim.name}")
    await scene.fault("broker-kill", str(broker))
    try:
        victim.signal(signal.SIGKILL)
        await scene.until_disturbed(mark, "a kill")
        await scene.until_new_term(term, "a kill")
        # A handover to the partition's zone may have begun the term just before the kill, with the old coordinator.
        await scene.until_effect(
            lambda: asyncio.run(find_coordinator(servers, scene.topic)) != broker, "a coordinator on another broker"
        )
    finally:
        await scene.fault("broker-start", str(broker))
        victim.start()
    await scene.until_steady()
