"""Nemeses that drop packets, between replicas and brokers or between replicas."""

import asyncio
from collections.abc import Sequence
from itertools import pairwise

from sharedlogkv_replica.core.control_records import BatchHeader, Claim, Resignation
from tests.chaos.log_watch import Seen
from tests.chaos.replicas import Replica
from tests.chaos.scene import NoEffect, Scene
from tests.chaos.sessions import Sessions

_BOTH_DIRECTIONS = "cut"
_FIRST_TO_SECOND = "drop"
_WORKING_NANOSECONDS = 1_500_000_000  # half a lease


async def cut_leader_from_brokers(scene: Scene) -> None:
    """Drop all packets between the leader and the brokers, so that another replica takes over."""
    victim = await scene.victim()
    scene.note(f"cut {victim.name} from all brokers")
    await _isolate_leader(scene, victim, [(_BOTH_DIRECTIONS, victim.host, broker) for broker in scene.broker_hosts])


async def cut_off_leader(scene: Scene) -> None:
    """Drop all packets to and from the leader, as if its node were lost."""
    victim, seen = await scene.victim(), len(scene.watch.seen)
    scene.note(f"cut off {victim.name}")
    await _isolate_leader(scene, victim, [("host-partition", victim.host.removeprefix("host"))])
    writes = [
        each.at for each in scene.watch.seen[seen:] if isinstance(each.record, BatchHeader) and each.record.records
    ]
    pause_seconds = max((after - before for before, after in pairwise(writes)), default=0) / 1e9
    scene.note(f"  the log got no write for {pause_seconds:.1f} s")


async def drop_requests_to_brokers(scene: Scene) -> None:
    """Drop the packets from the leader to the brokers. Packets from the brokers arrive."""
    victim = await scene.victim()
    scene.note(f"drop the packets from {victim.name} to all brokers")
    await _isolate_leader(scene, victim, [(_FIRST_TO_SECOND, victim.host, broker) for broker in scene.broker_hosts])


async def drop_answers_of_brokers(scene: Scene) -> None:
    """Drop the packets from the brokers to the leader. The leader's last batches arrive without an acknowledgement."""
    victim = await scene.victim()
    scene.note(f"drop the packets from all brokers to {victim.name}")
    await _isolate_leader(scene, victim, [(_FIRST_TO_SECOND, broker, victim.host) for broker in scene.broker_hosts])


async def _isolate_leader(scene: Scene, victim: Replica, faults: Sequence[tuple[str, ...]]) -> None:
    """Isolate the leader until another replica leads.

    Then the old leader's packets pass again, and its last batches reach the log.
    """
    term, mark, seen = scene.watch.term, scene.recorder.mark, len(scene.watch.seen)
    for fault in faults:
        await scene.fault(*fault)
    try:
        if scene.has_leader:
            await scene.until_new_term(term, "a cut")
        else:
            await scene.until_disturbed(mark, "a cut")
    finally:
        await scene.fault("heal", victim.host)
    await scene.until_steady()
    await scene.until_leader_is_known()
    # The release a98a1b3 claims without reading the log to its end, so it may miss its successor's claim.
    if not victim.has_earlier_release and _has_deposed_a_working_leader(victim, scene.watch.seen[seen:]):
        scene.breaches.append(f"{victim.name} has ended the term of its successor")


def _has_deposed_a_working_leader(replica: Replica, seen: Sequence[Seen]) -> bool:
    """Return whether a claim of the replica closely follows a leader's batch, without a resignation in between."""
    entries = [entry for entry in seen if isinstance(entry.record, BatchHeader | Claim | Resignation)]
    return any(
        isinstance(before.record, BatchHeader)
        and isinstance(after.record, Claim)
        and after.record.replica == replica.name
        and after.at - before.at < _WORKING_NANOSECONDS
        for before, after in pairwise(entries)
    )


async def cut_leader_from_peers(scene: Scene) -> None:
    """Drop all packets between the leader and its peers, until it has handed over and reports its successor."""
    victim, term = await scene.victim(), scene.watch.term
    scene.note(f"cut {victim.name} from the other replicas")
    for other in scene.others(victim):
        await scene.fault(_BOTH_DIRECTIONS, victim.host, other.host)
    try:
        await scene.until_new_term(term, "a cut")
        await scene.until_effect(
            lambda: victim.metric("slkv_replica_leader_unreachable"), f"a warning of {victim.name}", every_seconds=0.5
        )
        await scene.until_steady()
    finally:
        await scene.fault("heal", victim.host)
    await scene.until_steady()


async def drop_requests_to_leader(scene: Scene) -> None:
    """Drop the packets from a follower to the leader's peer port. The leader's packets arrive."""
    leader, follower = await scene.victim(), await scene.follower()
    scene.note(f"drop the packets from {follower.name} to {leader.name}, which leads")
    await _isolate_peers(scene, leader, [(_FIRST_TO_SECOND, follower.host, leader.host)])


async def drop_answers_of_leader(scene: Scene) -> None:
    """Drop the packets from the leader to a follower. The leader carries out writes without an answer."""
    leader, follower = await scene.victim(), await scene.follower()
    scene.note(f"drop the packets from {leader.name}, which leads, to {follower.name}")
    await _isolate_peers(scene, leader, [(_FIRST_TO_SECOND, leader.host, follower.host)])


async def _isolate_peers(scene: Scene, leader: Replica, faults: Sequence[tuple[str, str, str]]) -> None:
    """Break connections between replicas until forwarded writes fail. Other writes must go on."""
    mark = scene.recorder.mark
    for fault in faults:
        await scene.fault(*fault)
    try:
        await scene.until_disturbed(mark, "a cut")
        if not scene.recorder.writes_ended("ok", since=mark):
            raise NoEffect("the leader itself took no more writes")
    finally:
        await scene.fault("heal", leader.host)
    await scene.until_steady()


async def cut_follower_from_brokers(scene: Scene) -> str:
    """Cut a follower off from Kafka until compaction has removed records that it has not read.

    Sessions go on at the follower. It may not answer them with an older state, neither now nor while it catches up.
    """
    follower = await scene.follower()
    sessions = Sessions(scene.clients, scene.others(follower))
    scene.note(f"cut {follower.name} from all brokers")
    for broker in scene.broker_hosts:
        await scene.fault(_BOTH_DIRECTIONS, follower.host, broker)
    try:
        await sessions.write()
        await sessions.overwrite()
        async with sessions.reading_at(follower) as reads:
            await scene.until_compacted(sessions.values)
            waited = len(reads)
            end = scene.watch.position
            scene.note(f"  compaction has removed writes that {follower.name} lacks; {waited} reads failed there")
            if any(read.event == "ok" for read in reads):
                scene.breaches.append(f"{follower.name} answered a session whose write it had not read")
            await scene.fault("heal", follower.host)
            await asyncio.to_thread(follower.await_position, end)
    finally:
        await scene.fault("heal", follower.host)
    await scene.until_steady()
    return f"{waited} reads failed at a follower that missed compacted writes"
