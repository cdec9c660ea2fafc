"""Upgrades and rolls back single replicas, in a run that mixes the present release with an earlier one.

With `--beside`, one or two of the three replicas run the earlier release, from its sources. Before each nemesis, chance
decides which. All run the present release during a nemesis that needs it. Such a run leaves out etcd's traffic, because
that API needs a finished upgrade, and it takes no backups.
"""

import asyncio
import re
import signal
from collections.abc import Sequence
from typing import Final

from tests.chaos.history import Event, Invocation, Note
from tests.chaos.scene import Scene

_MIX: Final = "earlier release: "
_SUBJECT: Final = re.compile(r"\boperation \d+|^key \S+")


async def mix_releases(scene: Scene, *, earlier: int) -> None:
    """Restart replicas one by one, until a number of them, chosen by chance, run the earlier release."""
    chosen = scene.chance.sample(scene.replicas, earlier)
    for replica in scene.replicas:
        if replica.has_earlier_release != (replica in chosen):
            await asyncio.to_thread(replica.signal, signal.SIGTERM)
            replica.has_earlier_release = not replica.has_earlier_release
            scene.recorder.note(describe_mix(scene))
            replica.start()
            await asyncio.to_thread(replica.await_ready)
    await scene.until_steady()
    await scene.until_leader_is_known()
    names = ", ".join(sorted(f"{replica.name} ({replica.role})" for replica in chosen))
    scene.note(f"  earlier release: {names or 'no replica'}")


def describe_mix(scene: Scene) -> str:
    """Return a text that names the replicas with the earlier release."""
    return _MIX + (", ".join(each.name for each in scene.replicas if each.has_earlier_release) or "no replica")


def name_releases(breaches: Sequence[str], events: Sequence[Event]) -> list[str]:
    """Return the breaches. Each one about an operation or a key also gets the `describe_mix` of its time."""
    subjects = [found[0] if (found := _SUBJECT.search(breach)) else "" for breach in breaches]
    mixes: dict[str, dict[str, None]] = {subject: {} for subject in subjects}
    mix = ""
    for event in events:
        if isinstance(event, Note) and event.text.startswith(_MIX):
            mix = f" [{event.text}]"
        elif isinstance(event, Invocation):
            for subject in mixes.keys() & {f"operation {event.operation}", f"key {event.key}"}:
                mixes[subject][mix] = None
    return [breach + "".join(mixes[subject]) for breach, subject in zip(breaches, subjects, strict=True)]
