"""The Python client at three replica processes whose leader dies."""

import asyncio
from pathlib import Path

import pytest

from sharedlogkv.client import Compare, Put, Store
from tests.support.eventually import eventually
from tests.support.replica.led_store import HTTP_PORT, running_store

pytestmark = pytest.mark.asyncio


async def test_writes_a_watch_a_mirror_and_a_lease_continue_when_the_leader_is_killed(tmp_path: Path) -> None:
    revisions: list[int] = []
    stop = asyncio.Event()

    async def count(store: Store) -> None:
        """A write that is lost or carried out twice fails the condition of the next one."""
        while not stop.is_set():
            unchanged = Compare("count", version=revisions[-1] if revisions else 0)
            result = await store.transaction(if_=[unchanged], then=[Put("count", str(len(revisions) + 1))])
            revisions.append(result.revision)

    with running_store(f"file://{tmp_path}/log", tmp_path) as replicas:
        leader = replicas.leader()
        urls = [f"http://{replica.host}:{HTTP_PORT}" for replica in (leader, *replicas.followers())]
        async with (
            Store(urls, timeout_seconds=60) as store,
            store.leases.hold(60) as lease,
            store.watch(key="count") as watch,
            store.mirror() as mirror,
        ):
            await store.put("held", "1", lease=lease.id)
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(count(store))
                await eventually(lambda: len(revisions) >= 20, timeout_seconds=30)
                leader.kill()
                goal = len(revisions) + 20
                await eventually(lambda: len(revisions) >= goal, timeout_seconds=60)
                stop.set()
            async with asyncio.timeout(30):
                assert [(await anext(watch)).revision for _ in revisions] == revisions
                await mirror.wait(revisions[-1])
            assert mirror == {"count": str(len(revisions)).encode(), "held": b"1"}
            await store.leases.keep_alive(lease.id)
