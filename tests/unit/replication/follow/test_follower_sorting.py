"""A replay loads the map in bulk, and sorts it before the replica becomes Ready."""

import asyncio

import pytest

from sharedlogkv_replica.core.records import Entry
from tests.support.log.memory import FaultyLog, MemoryBroker
from tests.support.replica.app import build_follower

KEYS = [b"%d" % (number * 7919 % 10_000) for number in range(10_000)]


@pytest.mark.asyncio
async def test_a_replay_sorts_the_keys_in_several_turns_of_the_loop_before_it_is_ready() -> None:
    broker = MemoryBroker()
    broker.append([Entry(key, b"value") for key in KEYS])
    follower = build_follower(FaultyLog(broker))
    state, sorted_counts = follower.state, set()
    task = asyncio.create_task(follower.run())
    try:
        async with asyncio.timeout(60):
            while not state.readiness.ready:
                if len(state.store) == len(KEYS):
                    sorted_counts.add(len(state.store._map))
                else:
                    assert len(state.store._map) == 0
                await asyncio.sleep(0)
        assert not state.store.end_load_slice()
        assert len(sorted_counts - {0, len(KEYS)}) >= 2
        assert list(state.store.scan_keys(b"", None)) == sorted(KEYS)
    finally:
        task.cancel()
        await asyncio.wait([task])
