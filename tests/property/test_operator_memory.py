"""The rules for growing memory, on seeded stores that fill at random rates."""

import math
import random
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from sharedlogkv_operator.core.children.memory import format_quantity, parse_quantity
from sharedlogkv_operator.core.memory.fill_rate import FillRate
from sharedlogkv_operator.core.memory.growth import choose_limit, could_fill_soon
from sharedlogkv_operator.core.memory.store_memory import PodMemory, StoreMemory

MIB = 1 << 20
START = datetime(2026, 1, 1, tzinfo=UTC)


@pytest.mark.parametrize("seed", range(30))
def test_a_steady_fill_is_refused_only_at_the_ceiling_and_takes_few_steps(seed):
    """Pods take up to 20 s each, the leader comes last, and the operator restarts once."""
    chance = random.Random(seed)
    base = chance.choice([256, 300, 512]) * MIB
    ceiling, bytes_per_second = int(base * chance.uniform(1, 9)), base / 256 * chance.uniform(0.2, 1)
    memory = StoreMemory(base, ceiling, base, pods=(PodMemory(base),) * chance.randint(1, 3))
    pod_seconds, restart, next_pass = chance.randint(5, 20), chance.randrange(200), chance.randrange(15)
    rate, steps = FillRate(), []
    for second in range(int(ceiling / 2 / bytes_per_second)):
        memory = replace(memory, size_bytes=int(second * bytes_per_second))
        assert memory.size_bytes <= memory.pods[-1].limit_bytes / 2, f"refused at {second} s, after steps at {steps}"
        if memory.is_growing and (second - steps[-1]) % pod_seconds == 0:
            memory = replace(memory, pods=(PodMemory(memory.limit_bytes), *memory.pods[:-1]))
        if second == restart:
            rate, next_pass = FillRate(), second
        if second == next_pass:
            rate = rate.add(memory.size_bytes, now=START + timedelta(seconds=second))
            limit = choose_limit(memory, bytes_per_second=rate.steady_bytes_per_second)
            if limit != memory.limit_bytes:
                steps.append(second)
                memory = replace(memory, limit_bytes=limit)
            next_pass += 5 if could_fill_soon(memory, bytes_per_second=rate.latest_bytes_per_second) else 15
    assert len(steps) == math.ceil(math.log2(ceiling / base))


@pytest.mark.parametrize("seed", range(5))
def test_any_state_gets_a_stable_limit_within_the_bounds(seed):
    chance = random.Random(seed)
    for _ in range(500):
        base, *others = sorted(chance.randint(1, 40) * chance.choice([64 * MIB, 10**8, 10**8 + 1]) for _ in range(3))
        ceiling, present = chance.choices([base, *others], k=2)
        pods = tuple(
            chance.choice([PodMemory(each), PodMemory(each, is_ready=False, is_starved=True, needed_bytes=each + 1)])
            for each in chance.choices([base, present], k=chance.randint(1, 3))
        )
        max_bytes, size = (chance.choice([None, chance.randint(1, present)]) for _ in range(2))
        memory = StoreMemory(base, ceiling, present, max_bytes=max_bytes, size_bytes=size, pods=pods)
        limit = choose_limit(memory)
        assert min(present, ceiling) <= limit <= max(present, ceiling), memory
        assert choose_limit(replace(memory, limit_bytes=limit)) == limit, memory
        assert parse_quantity(format_quantity(limit)) == limit
        if limit < present:
            assert size is not None, memory
            assert size <= limit * 0.55, memory
