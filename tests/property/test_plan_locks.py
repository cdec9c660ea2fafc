"""The locks of plans exclude each other exactly where their keys overlap, and forget no plan's write."""

from unittest.mock import patch

from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.writes import plan_locks
from sharedlogkv_replica.core.writes.plan_locks import LOCK_SECONDS, PlanLocks
from sharedlogkv_replica.core.writes.transactions import LockRequest

KEYS = (b"a", b"app/", b"app/db/x", b"app/x", b"blog/x", b"z")
RANGES = [(b"", None), (b"app/", b"app0"), (b"app/db/", b"app/db0"), (b"app/x", b"app/x\0"), (b"blog/", b"blog0")]
ACTIONS = st.sampled_from(["take", "take", "write", "release", "wait"])


@given(st.lists(st.tuples(ACTIONS, st.integers(0, 9), st.sampled_from(RANGES)), max_size=40))
def test_a_lock_is_granted_if_its_keys_are_free_and_only_its_holder_writes(steps):
    locks, now, deadlines, keys, written = PlanLocks(0), 0.0, {}, {}, {}
    with patch.object(plan_locks, "MAX_REMEMBERED", 1):
        for number, (action, choice, (start, end)) in enumerate(steps, start=1):
            held = [name for name, deadline in deadlines.items() if deadline > now]
            name = list(deadlines)[choice % len(deadlines)] if deadlines else "unknown"
            if action == "take":
                name, ranges = str(number), ((start, end),)
                keys[name] = {key for key in KEYS if start <= key and (end is None or key < end)}
                is_free = not any(keys[name] & keys[other] for other in held)
                assert locks.apply("user", LockRequest(name, ranges), now) == is_free
                assert locks.find_last_revision(ranges) >= max(written.get(key, 0) for key in keys[name])
                deadlines[name] = now + LOCK_SECONDS if is_free else now
            elif action == "write":
                assert not locks.apply("another user", LockRequest(name), now)
                assert locks.apply("user", LockRequest(name), now) == (name in held)
                if name in held:
                    locks.note_write("user", LockRequest(name), number)
                    written |= dict.fromkeys(keys[name], number)
                    deadlines[name] = now + LOCK_SECONDS
            elif action == "release":
                locks.apply("user", LockRequest(name, releases=True), now)
                deadlines[name] = now
            else:
                now += choice


def test_a_user_with_too_many_locks_waits_and_others_do_not():
    locks, count = PlanLocks(0), plan_locks.MAX_HELD_BY_USER
    granted = [locks.apply("greedy", LockRequest(str(number), ()), 0) for number in range(count + 1)]
    assert granted == [True] * count + [False]
    assert locks.apply("other", LockRequest("0", ()), 0)
