"""Scripted scenarios on the simulator: a test function gets a running store with a leader."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final

import pytest

from tests.simulation.store import RECOVERY_SECONDS, Replica, Store
from tests.simulation.world.world import World
from tests.support.replica.access import bearer, write_open_access_file

SEEDS: Final = (1, 2)
"""Each scenario runs with these timings."""


def scenario(
    *, replicas: int = 3, seeds: Sequence[object] = SEEDS, has_admin: bool = False, **options: object
) -> Callable[[Callable[[Store], Awaitable[None]]], Callable]:
    """Turn a coroutine into a test. `options` are flags of the replicas, with `_` for `-`.

    With `has_admin`, they get an access file in which `admin` may use the admin port.
    The test also fails if a replica crashes or logs an error.
    """

    def decorate(script: Callable[[Store], Awaitable[None]]) -> Callable[[int, Path], None]:
        @pytest.mark.parametrize("seed", seeds)
        def test(seed: int, tmp_path: Path) -> None:
            world = World(seed)

            async def main() -> None:
                flags = {name.replace("_", "-"): value for name, value in options.items()}
                if has_admin:
                    flags["access-file"] = write_open_access_file(tmp_path / "access.json")
                store = Store(world, tmp_path, flags)
                store.access_token = bearer("admin").removeprefix("Bearer ") if has_admin else ""
                for _ in range(replicas):
                    store.add_replica()
                if replicas:
                    await store.start()
                    await find_roles(store)
                await script(store)

            try:
                world.run(main)
            finally:
                print(*world.messages, *world.failures, sep="\n")
            assert world.failures == []

        return test

    return decorate


async def find_roles(store: Store) -> list[Replica]:
    """Wait until all running replicas agree on the leader and are connected to it. Return them, the leader first."""
    async with asyncio.timeout(RECOVERY_SECONDS):
        while True:
            await asyncio.sleep(0.2)
            running = [replica for replica in store.replicas if replica.runs]
            leader, *followers = sorted(running, key=lambda replica: not replica.has_term)
            views = [(await replica.status())["leader"] for replica in (leader, *followers)]
            if views[0]["leaseHolds"] and all(view["name"] == leader.name for view in views):
                links = [await follower.metric("slkv_replica_peer_leader_connected") for follower in followers]
                if all(links):
                    return [leader, *followers]
