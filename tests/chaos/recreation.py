"""The last step of a run: deletes the topic under load, and creates it again with a longer log.

Clients of the old log must never get data of the new one. No write that has reached the new log may be acknowledged.
The replicas keep their maps, and answer only eventual reads.
"""

import asyncio
from typing import Final

from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.core.records import Entry
from tests.chaos.answers import check_answers
from tests.chaos.history import Recorder, operations
from tests.chaos.log_watch import LogWatch
from tests.chaos.planned_requests import ABILITIES
from tests.chaos.scene import TOPIC_CONFIG, Scene
from tests.chaos.workload import SharedState, Workload

_CLIENTS: Final = 5
_COPIES: Final = 3
_GHOST: Final = b"ghost"


async def recreate_the_log(scene: Scene, *, seed: int) -> None:
    """Delete the topic and create it again. Add broken promises to `scene.breaches`.

    Raises:
        AssertionError: a replica does not notice the loss.
    """
    before, breaches = scene.clients, scene.breaches
    with Recorder(scene.folder / "recreation.jsonl") as recorder:
        shared = SharedState(before.hosts, recorder, before.log_id, token=before.token, prefix="r")
        async with Workload(shared, seed=seed, clients=_CLIENTS, abilities=ABILITIES[scene.write_mode]):
            await scene.until(lambda: len(recorder.writes_ended("ok")) > 50, "acknowledged writes")
            statuses = [await asyncio.to_thread(replica.status) for replica in scene.replicas]
            longer = 2 * max(status["log"]["end"] for status in statuses)
            scene.say(f"== recreation: {scene.topic} is deleted and created anew, with {longer} records")
            await asyncio.to_thread(_recreate, scene, longer, list(shared.keys))
            for replica in scene.replicas:
                await scene.until(
                    lambda replica=replica: _has_given_up(replica.status()),  # type: ignore[misc] # mypy can't infer it
                    f"{replica.name} to give up the log",
                )
            mark = recorder.mark
            await scene.until(lambda: recorder.mark > mark + 50, "requests to replicas that have given up")
        history = operations(recorder.events)
        answered = [
            op.invocation for op in history if op.written is not None and op.invocation in recorder.events[mark:]
        ]
        scene.say(f"  all have given up; {len(answered)} acknowledged writes afterwards")
        puts = {op.invocation.value for op in history if op.invocation.kind == "put" and op.written is not None}
        with LogWatch(scene.kafka.bootstrap_servers, scene.topic, scene.watch.codec) as new:
            new.await_position(longer)
            strays = sorted(puts & new.values)
    breaches += shared.unexpected_answers + check_answers(history)
    breaches += [f"acknowledged by a replica that had given up its log: {event}" for event in answered]
    breaches += [f"{value!r} was acknowledged, and is in the log that came after" for value in strays]


def _recreate(scene: Scene, records: int, keys: list[str]) -> None:
    scene.kafka.delete_topic(scene.topic)
    scene.kafka.create_topic(scene.topic, config=TOPIC_CONFIG, replication_factor=_COPIES)
    ghosts = [Entry(keys[n % len(keys)].encode(), _GHOST) for n in range(records)]
    scene.kafka.produce(scene.topic, scene.watch.codec.encode(ghosts))


def _has_given_up(status: object) -> bool:
    assert isinstance(status, dict)
    if status.get("map"):
        return status["ready"] and status["map"]["detached"] and status["map"]["lastCopy"]
    return "map" not in status and status["reason"] == Reason.LOG_REPLACED.value  # an earlier release
