"""Whatever tenants take and give back, a pool keeps room for admins and for a newcomer, and a queue is fair."""

from collections import Counter

from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.aio.turns import Turns
from sharedlogkv_replica.core.tenants.shares import NO_TENANT, Pool

CAPACITIES = st.integers(100, 10**9)


def take_all(pool: Pool, tenant: str) -> int:
    """Let a tenant take single units until it is refused, and return its holding. Steps only shorten this."""
    step = pool.find_capacity()
    while step:
        if pool.allows(tenant, step) and pool.allows(tenant, 1, pool.total + 2 * step):
            pool.add(tenant, step)
        elif step == 1 and pool.allows(tenant, 1):
            pool.add(tenant, 1)
        else:
            step //= 2
    return pool.held_by(tenant)


@given(CAPACITIES, st.lists(st.tuples(st.sampled_from("abcde"), st.floats(-1, 1))))
def test_tenants_never_take_the_reserve(capacity, steps):
    pool, held = Pool("things", lambda: capacity), Counter()
    for tenant, part in steps:
        amount = int(part * (held[tenant] if part < 0 else capacity - pool.total))
        if amount <= 0 or pool.allows(tenant, amount):
            pool.add(tenant, amount)
            held[tenant] += amount
        assert [pool.held_by(each) for each in held] == list(held.values())
        assert pool.total == held.total() <= capacity - capacity / 64
    assert pool.allows(NO_TENANT, capacity)


@given(CAPACITIES)
def test_one_tenant_gets_nearly_all_and_leaves_room_for_the_next_ones(capacity):
    pool = Pool("things", lambda: capacity)
    first, second, third = (take_all(pool, tenant) for tenant in "abc")
    assert 0.9 * capacity - 2 <= first <= 0.91 * capacity
    assert second >= capacity // 25
    assert third >= capacity // 50
    assert not pool.allows("a", 1)


@settings(max_examples=5)
@given(st.integers(10_000, 100_000))
def test_a_thousand_tenants_fill_the_pool_evenly(capacity):
    pool, amount = Pool("things", lambda: capacity), capacity // 5000
    while sum(pool.allows(str(number), amount) and not pool.add(str(number), amount) for number in range(1000)):
        pass
    holdings = [pool.held_by(str(number)) for number in range(1000)]
    assert pool.total >= 0.97 * capacity
    assert max(holdings) - min(holdings) <= amount


@given(CAPACITIES, st.floats(0.95, 100))
def test_a_single_large_holding_shuts_out_only_its_tenant(capacity, size):
    pool = Pool("things", lambda: capacity)
    pool.add("large", int(size * capacity))
    used = pool.discount(pool.total)
    assert pool.allows("other", capacity // 25, used)
    assert not pool.allows("large", 1, used)


def test_a_tiny_pool_is_usable():
    assert [take_all(Pool("things", lambda size=size: size), "a") for size in (1, 2, 3, 4)] == [1, 2, 3, 2]


@given(st.lists(st.sampled_from(["a", "b", "c", None])))
def test_a_queue_keeps_each_tenants_order_and_serves_nobody_twice_while_another_waits(steps):
    queue, lines, passed_by = Turns(), {tenant: [] for tenant in "abc"}, {tenant: [] for tenant in "abc"}
    for number, tenant in enumerate(steps):
        if tenant is not None:
            queue.add((tenant, number), tenant)
            queue.add((tenant, number), tenant)
            lines[tenant].append((tenant, number))
        elif queue:
            served, _ = item = queue.first()
            assert item == lines[served].pop(0)
            assert queue.discard(item)
            passed_by[served].clear()
            for other in [each for each in lines if lines[each] and each != served]:
                assert served not in passed_by[other]
                passed_by[other].append(served)
        assert len(queue) == sum(map(len, lines.values()))


@given(st.lists(st.tuples(st.sampled_from(["add", "add", "discard", "front", "end turn"]), st.integers(0, 8))))
def test_a_queue_behaves_like_a_list_of_lists(steps):
    queue, lines = Turns(), []
    for step, item in steps:
        line = next((line for line in lines if line[0] % 3 == item % 3), [])
        if step == "add":
            queue.add(item, "abc"[item % 3])
            lines += [] if line else [line]
            line += [] if item in line else [item]
        elif step == "end turn" and lines:
            queue.end_turn()
            lines.append(lines.pop(0))
        elif step == "discard" and item not in line:
            assert not queue.discard(item)
        elif item in line:
            lines.remove(line)
            line.remove(item)
            if step == "front":
                queue.move_to_front(item)
                lines.insert(0, [item, *line])
            else:
                assert queue.discard(item)
                lines += [line] if line else []
        assert queue.find_first(lambda tenant: tenant != "a") == next((each[0] for each in lines if each[0] % 3), None)
    assert queue.take_all() == [item for line in lines for item in line]
    assert not queue
