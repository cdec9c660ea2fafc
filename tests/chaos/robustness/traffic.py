"""Starts and stops the transaction clients, lease holders, readers and watchers of a run."""

import asyncio
import random
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager, closing
from typing import Final, NamedTuple

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos.planned_requests import ABILITIES, KEYS_AT_A_TIME
from tests.chaos.robustness.api import RequestSender
from tests.chaos.robustness.clients import (
    LONGEST_TTL_SECONDS,
    Context,
    LeaseHolder,
    Requester,
    SnapshotReader,
    Transactor,
    read_snapshot,
)
from tests.chaos.robustness.observations import Keys, Observations
from tests.chaos.robustness.topic import TopicHistory
from tests.chaos.robustness.watchers import Watcher
from tests.chaos.scene import RECOVERY_SECONDS
from tests.chaos.workload import SharedState
from tests.support.background import in_background
from tests.support.eventually import eventually

# Numbers of the clients. The client 0 reads the first list.
_READER: Final = 1
_TRANSACTORS: Final = (2, 3, 4)
_LEASE_HOLDERS: Final = (5, 6)
_FIRST_WATCHER: Final = 7
_SETTLE_SECONDS: Final = LONGEST_TTL_SECONDS + 30.0
_ALL_KEYS: Final = Keys("", is_prefix=True)


class Clients(NamedTuple):
    """The clients of a run beside its reader. Each has a number of its own, from 2 on."""

    writers: list[Requester]
    watchers: list[Watcher]


def build_http_clients(context: Context) -> Clients:
    """Return transaction clients and lease holders if the store has a leader, and watchers."""
    writers: list[Requester] = []
    if context.has_leader:
        writers += [Transactor(context, number) for number in _TRANSACTORS]
        writers += [LeaseHolder(context, number) for number in _LEASE_HOLDERS]
    return Clients(writers, _build_watchers(context))


@asynccontextmanager
async def robustness_traffic(
    shared: SharedState,
    topic: TopicHistory,
    *,
    seed: int,
    write_mode: WriteMode,
    breaches: list[str],
    build_clients: Callable[[Context], Clients] = build_http_clients,
) -> AsyncIterator[Observations]:
    """Run the clients and watchers during the block, and yield their observations. Their keys must be new.

    After the block, wait until all leases have ended and the watchers have the last revision. If this takes too long,
    add a message to `breaches`, so that the other checks still run.

    Raises:
        AssertionError: the store can't be read.
        TimeoutError: the store does not recover, so a client can't finish.
    """
    seen = await _list_first(shared)
    context = Context(shared, seen, seed, write_mode is WriteMode.LEADER, ABILITIES[write_mode].linearizable)
    reader, (writers, watchers) = SnapshotReader(context, _READER), build_clients(context)
    clients = [reader, *writers]

    async def settle(is_settled: Callable[[], bool], what: str) -> None:
        try:
            await eventually(is_settled, timeout_seconds=_SETTLE_SECONDS, every_seconds=0.1, what=what)
        except AssertionError as error:
            breaches.append(str(error))

    async with in_background(*(watcher.run for watcher in watchers)):
        with ExitStack() as stack:
            tasks = [asyncio.create_task(stack.enter_context(closing(client)).run()) for client in clients]
            for task in tasks:
                stack.callback(task.cancel)
            yield seen
            context.stop.set()
            await asyncio.wait_for(asyncio.gather(*tasks), RECOVERY_SECONDS)
            clients_leases = {request.lease for request in seen.lease_requests}
            await settle(
                lambda: topic.lease_ends.keys() >= clients_leases | topic.short_leases, "the end of all leases"
            )
            # The validator checks the effect of a write only through later reads, so read each group once more.
            for group in sorted({txn.group for txn in seen.transactions}):
                await _read_group(reader, group)
            last = max(topic.revision, shared.token or 0)
            await settle(lambda: all(w.revision >= last for w in watchers), f"watchers at revision {last}")


async def _read_group(reader: SnapshotReader, group: str) -> None:
    """List a group of keys. A linearizable read may be refused during an election, so wait for an answer."""
    deadline = clock.monotonic() + RECOVERY_SECONDS
    while not await reader.read(Keys(group, is_prefix=True), None, is_linearizable=True):
        assert clock.monotonic() < deadline, f"{group} can't be listed"
        await asyncio.sleep(0.1)


async def _list_first(shared: SharedState) -> Observations:
    with closing(RequestSender(shared, random.Random(0))) as sender:
        first = await read_snapshot(sender, _ALL_KEYS, None, client=0, is_linearizable=False, limit=1000, refusals=[])
    assert first, "the new store can't be listed"
    return Observations(first)


def _build_watchers(context: Context) -> list[Watcher]:
    def busy_group(chance: random.Random) -> Keys:
        return Keys(context.choose_busy_group(chance), is_prefix=True)

    def busy_key(chance: random.Random) -> Keys:
        return Keys(f"{context.choose_busy_group(chance)}{chance.randrange(KEYS_AT_A_TIME)}")

    clients_keys = Keys(
        context.shared.transaction_prefix if context.has_leader else context.shared.prefix, is_prefix=True
    )
    return [
        Watcher(context, _FIRST_WATCHER, lambda _: _ALL_KEYS, has_previous=False, varies_start=False),
        Watcher(context, _FIRST_WATCHER + 1, lambda _: clients_keys, has_previous=True, varies_start=False),
        Watcher(context, _FIRST_WATCHER + 2, busy_group, has_previous=True, varies_start=True),
        Watcher(context, _FIRST_WATCHER + 3, busy_key, has_previous=False, varies_start=True),
    ]
