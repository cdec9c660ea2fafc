"""Upgrades and rolls back single replicas, in a run that mixes the present release with an earlier one."""

import asyncio
import signal

from tests.chaos.replicas import Replica
from tests.chaos.scene import Scene


async def mix_releases(scene: Scene, *, earlier: int) -> None:
    """Restart replicas one by one, until a number of them, chosen by chance, run the earlier release."""
    chosen = scene.chance.sample(scene.replicas, earlier)
    for replica in scene.replicas:
        if replica.has_earlier_release != (replica in chosen):
            await asyncio.to_thread(_change_release, replica)
    await scene.until_steady()
    await scene.until_leader_is_known()
    names = ", ".join(sorted(f"{replica.name} ({replica.role})" for replica in chosen))
    scene.note(f"  earlier release: {names or 'no replica'}")


def _change_release(replica: Replica) -> None:
    replica.signal(signal.SIGTERM)
    replica.has_earlier_release = not replica.has_earlier_release
    replica.start()
    replica.await_ready()
