"""Starts and stops the transaction clients, lease holders, readers and watchers of a run."""

import asyncio
import random
import time
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager, closing
from typing import Final

from tests.chaos.planned_requests import ABILITIES, KEYS_AT_A_TIME
from tests.chaos.robustness.api import RequestSender
from tests.chaos.robustness.clients import (
    LONGEST_TTL_SECONDS,
    Context,
    LeaseHolder,
    SnapshotReader,
    Transactor,
    read_snapshot,
)
from tests.chaos.robustness.observations import Keys, Observations
from tests.chaos.robustness.watchers import Watcher
from tests.chaos.scene import RECOVERY_SECONDS, Scene
from tests.support.background import in_background
from tests.support.waiting import DeadlinePassed

# Numbers of the clients. The client 0 reads the first list.
_READER: Final = 1
_TRANSACTORS: Final = (2, 3, 4)
_LEASE_HOLDERS: Final = (5, 6)
_FIRST_WATCHER: Final = 7
_SETTLE_SECONDS: Final = LONGEST_TTL_SECONDS + 30.0
_ALL_KEYS: Final = Keys("", is_prefix=True)


@asynccontextmanager
async def robustness_traffic(scene: Scene, *, seed: int) -> AsyncIterator[Observations]:
    """Run the clients and watchers during the block, and yield their observations. The store must be empty at first.

    After the block, wait until all leases have ended and the watchers have the last revision.

    Raises:
        AssertionError: the store can't be read.
        TimeoutError: the store does not recover, so a client can't finish.
    """
    seen = await _observe_empty_store(scene)
    context = Context(scene.clients, seen, seed, scene.has_leader, ABILITIES[scene.write_mode].linearizable)
    reader, watchers = SnapshotReader(context, _READER), _build_watchers(context)
    clients: list[SnapshotReader | Transactor | LeaseHolder] = [reader]
    if scene.has_leader:
        clients += [Transactor(context, number) for number in _TRANSACTORS]
        clients += [LeaseHolder(context, number) for number in _LEASE_HOLDERS]
    async with in_background(*(watcher.run for watcher in watchers)):
        with ExitStack() as stack:
            tasks = [asyncio.create_task(stack.enter_context(closing(client)).run()) for client in clients]
            for task in tasks:
                stack.callback(task.cancel)
            yield seen
            context.stop.set()
            await asyncio.wait_for(asyncio.gather(*tasks), RECOVERY_SECONDS)
            topic = scene.watch.history
            clients_leases = {request.lease for request in seen.lease_requests}
            await _settle(
                scene,
                lambda: topic.lease_ends.keys() >= clients_leases | topic.short_leases,
                "the end of all leases",
            )
            # The validator checks the effect of a write only through later reads, so read each group once more.
            for group in sorted({txn.group for txn in seen.transactions}):
                await _read_group(reader, group)
            last = max(topic.revision, scene.clients.token or 0)
            await _settle(scene, lambda: all(w.revision >= last for w in watchers), f"watchers at revision {last}")


async def _read_group(reader: SnapshotReader, group: str) -> None:
    """List a group of keys. A linearizable read may be refused during an election, so wait for an answer."""
    deadline = time.monotonic() + RECOVERY_SECONDS
    while not await reader.read(Keys(group, is_prefix=True), None, is_linearizable=True):
        assert time.monotonic() < deadline, f"{group} can't be listed"
        await asyncio.sleep(0.1)


async def _observe_empty_store(scene: Scene) -> Observations:
    with closing(RequestSender(scene.clients, random.Random(0))) as sender:
        first = await read_snapshot(sender, _ALL_KEYS, None, client=0, is_linearizable=False, limit=1, refusals=[])
    assert first, "the new store can't be listed"
    return Observations(first)


def _build_watchers(context: Context) -> list[Watcher]:
    def busy_group(chance: random.Random) -> Keys:
        return Keys(context.choose_busy_group(chance), is_prefix=True)

    def busy_key(chance: random.Random) -> Keys:
        return Keys(f"{context.choose_busy_group(chance)}{chance.randrange(KEYS_AT_A_TIME)}")

    clients_keys = Keys("t" if context.has_leader else context.shared.prefix, is_prefix=True)
    return [
        Watcher(context, _FIRST_WATCHER, lambda _: _ALL_KEYS, has_previous=False, varies_start=False),
        Watcher(context, _FIRST_WATCHER + 1, lambda _: clients_keys, has_previous=True, varies_start=False),
        Watcher(context, _FIRST_WATCHER + 2, busy_group, has_previous=True, varies_start=True),
        Watcher(context, _FIRST_WATCHER + 3, busy_key, has_previous=False, varies_start=True),
    ]


async def _settle(scene: Scene, is_settled: Callable[[], bool], what: str) -> None:
    """Wait until `is_settled` is true. Record a timeout as a breach, so that the other checks still run."""
    try:
        await scene.until(is_settled, what, seconds=_SETTLE_SECONDS)
    except DeadlinePassed as error:
        scene.breaches.append(str(error))
