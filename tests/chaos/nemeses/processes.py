"""Nemeses that kill, freeze and restart replicas. Without a leader, they take any replica instead of the leader."""

import asyncio
import signal
import time
from typing import Final

from sharedlogkv_replica.core.control_records import BatchHeader, Resignation
from tests.chaos.history import End
from tests.chaos.replicas import Replica
from tests.chaos.scene import NoEffect, Scene

_RACES: Final = 3
_KILLS: Final = 10
_RIVALS: Final = "two replicas were candidates at the same time"


async def kill_leader(scene: Scene) -> None:
    """SIGKILL the leader, so that another replica takes over."""
    victim, term, mark = await scene.victim(), scene.watch.term, scene.recorder.mark
    scene.note(f"SIGKILL {victim.name}")
    victim.signal(signal.SIGKILL)
    await scene.until_disturbed(mark, "a kill")
    await scene.until_new_term(term, "a kill")
    victim.start()
    await scene.until_steady()


async def pause_leader(scene: Scene) -> None:
    """SIGSTOP the leader until the next one leads, then SIGCONT. It must not act on what it remembers."""
    victim, term, mark = await scene.victim(), scene.watch.term, scene.recorder.mark
    scene.note(f"SIGSTOP {victim.name}")
    victim.signal(signal.SIGSTOP)
    try:
        await scene.until_new_term(term, "a pause")
        await scene.until_disturbed(mark, "a pause")
    finally:
        scene.note(f"SIGCONT {victim.name}")
        victim.signal(signal.SIGCONT)
    await scene.until_steady()


async def kill_before_acknowledgement(scene: Scene) -> None:
    """SIGKILL the leader between an append and its acknowledgement.

    An in-sync broker is frozen, so appended records can't be acknowledged. Afterwards, the log must contain a write
    whose client got no answer.
    """
    for _ in range(_KILLS):
        victim, term, mark = await scene.victim(), scene.watch.term, scene.recorder.mark
        follower = await _in_sync_follower(scene)
        scene.note(f"SIGSTOP broker {follower}, SIGKILL {victim.name} while appends wait for it")
        await scene.fault("broker-pause", follower)
        try:
            await _until_silent(scene, seconds=0.5)
            victim.signal(signal.SIGKILL)
            killed_at = time.monotonic_ns()
        finally:
            await scene.fault("broker-resume", follower)
        victim.start()
        await scene.until_steady()
        landed = _count_late_writes(scene, term, killed_at) if scene.has_leader else len(_landed_in_doubt(scene, mark))
        scene.note(f"  {landed} writes without an answer are in the log")
        if landed:
            return
    raise NoEffect("no write without an answer is in the log")


async def _until_silent(scene: Scene, *, seconds: float) -> None:
    """Wait until no write was acknowledged for `seconds`."""

    def silent() -> bool:
        ended = scene.recorder.writes_ended("ok", since=max(0, scene.recorder.mark - 500))
        return bool(ended) and time.monotonic_ns() - ended[-1].at > seconds * 1e9

    await scene.until_effect(silent, "writes that wait", seconds=20)


def _count_late_writes(scene: Scene, term: int | None, killed_at: int) -> int:
    """Return the number of records of a term that became readable only after its leader was killed.

    A leader has one batch in flight. It may have no write of a single-key client, so all its records count.
    """
    late = (entry.record for entry in list(scene.watch.seen) if entry.at > killed_at)
    return sum(record.records for record in late if isinstance(record, BatchHeader) and record.term == term)


def _landed_in_doubt(scene: Scene, mark: int) -> list[End]:
    """Return the writes behind the mark that have an unknown outcome, and whose value is in the log."""
    # The values of the single-key clients end with the number of the operation.
    written = {value.rpartition("-")[2] for value in scene.watch.values.copy() if "-" in value}
    return [end for end in scene.recorder.writes_ended("info", since=mark) if str(end.operation) in written]


async def race(scene: Scene) -> None:
    """Kill the leader, and make two candidates claim at the same time.

    An in-sync broker is frozen just before. So the first claim still waits for the brokers when the second one begins.
    """
    for _ in range(_RACES):
        seen = await _race_once(scene)
        scene.note(f"  {seen}")
        if seen == _RIVALS:
            return
    raise NoEffect("there was never more than one candidate")


async def _race_once(scene: Scene) -> str:
    victim, term = await scene.victim(), scene.watch.term
    follower = await _in_sync_follower(scene)
    scene.note(f"SIGSTOP broker {follower}, and SIGKILL {victim.name}")
    await scene.fault("broker-pause", follower)
    try:
        victim.signal(signal.SIGKILL)
        seen = await scene.until_effect(lambda: _rivalry(scene, victim, term), "candidates")
    finally:
        await scene.fault("broker-resume", follower)
    await scene.until_new_term(term, "a race")
    victim.start()
    await scene.until_steady()
    return seen


def _rivalry(scene: Scene, victim: Replica, term: int | None) -> str | None:
    if all(other.role == "candidate" for other in scene.others(victim)):
        return _RIVALS
    return "there was one candidate" if scene.watch.term != term else None


async def _in_sync_follower(scene: Scene) -> str:
    """Return a broker without which no write is acknowledged, until it leaves the in-sync replicas."""
    leader = await asyncio.to_thread(scene.kafka.leader, scene.topic)
    return str(leader % scene.brokers + 1)


async def roll(scene: Scene) -> None:
    """SIGTERM and restart one replica after the other, the leader last. The leader must hand over."""
    victim, mark, seen = await scene.victim(), scene.recorder.mark, len(scene.watch.seen)
    for replica in [*scene.others(victim), victim]:
        scene.note(f"SIGTERM {replica.name}, and start it again")
        await asyncio.to_thread(replica.signal, signal.SIGTERM)
        replica.start()
        await asyncio.to_thread(replica.await_ready)
    await scene.until_steady()
    resigned = [entry for entry in scene.watch.seen[seen:] if isinstance(entry.record, Resignation)]
    scene.note(f"  {len(resigned)} resignations; writes were down for {scene.longest_outage(mark):.1f} s at most")
    if scene.has_leader and not resigned:
        raise NoEffect("no leader resigned")
