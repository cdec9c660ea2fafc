"""The client's lock on a model of the store, in virtual time, with seeded faults.

The model delays requests, loses requests and answers, applies a put after its caller has given up, serves lists as old
as the client's token allows, drops its history, expires leases, and cuts clients off.
"""

import asyncio
import contextlib
import json
import random

import pytest

from sharedlogkv.client import (
    ConditionFailed,
    Election,
    HistoryGone,
    Item,
    LeaseNotFound,
    Leases,
    LockLost,
    LockTimeout,
    OutcomeUnknown,
    Snapshot,
    Unavailable,
)
from sharedlogkv.client.locks import Lock
from sharedlogkv.client.messages import Answer
from tests.support import virtual_time

TTL_SECONDS = 6
NAMES = ("a", "a/b", "a/lock-", "ab")


def now():
    return asyncio.get_running_loop().time()


class Model:
    """The keys at each revision, and the leases."""

    def __init__(self, seed, fault_rate):
        self.chance, self.fault_rate = random.Random(seed), fault_rate
        self.states = [{}]
        self.leases = {}  # the timer of each lease
        self.changed = asyncio.Event()
        self.wakeups = 0

    def has_fault(self):
        return self.chance.random() < self.fault_rate

    def commit(self, state):
        if state != self.states[-1]:
            self.states.append(state)
            self.changed.set()
            self.changed.clear()

    def put(self, key, value, lease):
        if key in self.states[-1]:
            raise ConditionFailed("")
        if lease not in self.leases:
            raise LeaseNotFound("")
        self.commit(self.states[-1] | {key: Item(key, value, len(self.states), lease)})

    def renew(self, lease, *, is_new=False):
        if not is_new:
            self.stop_timer(lease)
        self.leases[lease] = asyncio.get_running_loop().call_later(TTL_SECONDS, self.revoke, lease)

    def revoke(self, lease):
        self.stop_timer(lease)
        self.commit({key: item for key, item in self.states[-1].items() if item.lease != lease})

    def stop_timer(self, lease):
        if lease not in self.leases:
            raise LeaseNotFound("")
        self.leases.pop(lease).cancel()


class Client:
    """Stands for a `Store` and its transport."""

    timeout_seconds = 20

    def __init__(self, model):
        self.model, self.token, self.cut_off_until = model, 0, 0
        self.leases = Leases(self)

    async def _request(self, effect):
        def apply_late():
            with contextlib.suppress(ConditionFailed, LeaseNotFound):
                effect()

        model = self.model
        await asyncio.sleep(model.chance.uniform(0, 0.05))
        if now() < self.cut_off_until or model.has_fault():
            raise Unavailable("")
        if model.has_fault():
            asyncio.get_running_loop().call_later(model.chance.choice([0, 0.1, 3]), apply_late)
            raise OutcomeUnknown("")
        try:
            return effect()
        finally:
            self.token = len(model.states) - 1
            await asyncio.sleep(model.chance.uniform(0, 0.05))

    async def call(self, request, _timeout_seconds=None):
        lease, sent_at = f"{self.model.chance.getrandbits(64):016x}", now()
        if request.method == "DELETE":
            await self._request(lambda: self.model.revoke(request.path.split("/")[3]))
        else:
            await self._request(lambda: self.model.renew(lease, is_new=True))
        return Answer({}, json.dumps({"id": lease, "ttl": TTL_SECONDS}).encode(), 0, sent_at)

    async def send_keepalive(self, request, _timeout_seconds):
        sent_at = now()
        await self._request(lambda: self.model.renew(request.path.split("/")[3]))
        return Answer({}, b"", 0, sent_at)

    async def put(self, key, value, *, if_version, lease):
        assert if_version == 0
        await self._request(lambda: self.model.put(key, value, lease))

    async def list(self, prefix, *, consistency=None):
        await asyncio.sleep(self.model.chance.uniform(0, 0.05))
        if now() < self.cut_off_until or self.model.has_fault():
            raise Unavailable("")
        self.token = self.model.chance.randrange(self.token, len(self.model.states))
        state = self.model.states[self.token]
        return Snapshot(self.token, tuple(state[key] for key in sorted(state) if key.startswith(prefix)))

    @contextlib.asynccontextmanager
    async def watch(self, *, key, after, progress_seconds):
        async def changes():
            states, revision = self.model.states, after
            while states[revision].get(key) == states[after].get(key):
                while revision + 1 == len(states):
                    await self.model.changed.wait()
                revision += 1
            await asyncio.sleep(self.cut_off_until - now())
            if self.model.has_fault():
                raise HistoryGone("")
            self.token = max(self.token, revision)
            self.model.wakeups += 1
            yield None

        yield changes()


async def contend(model, holders, history):
    """Take a lock once, perhaps with a timeout, a cancellation or a partition, and check the promises meanwhile."""
    chance, client, name = model.chance, Client(model), model.chance.choice(NAMES)
    await asyncio.sleep(chance.uniform(0, 10))
    if model.has_fault():
        asyncio.get_running_loop().call_later(chance.uniform(0, 5), setattr, client, "cut_off_until", now() + 15)
    with contextlib.suppress(LockLost, TimeoutError, Unavailable):
        async with (
            asyncio.timeout(chance.choice([None, None, chance.uniform(0, 0.3), chance.uniform(0, 8)])),
            Lock(client, name).hold(b"", TTL_SECONDS, chance.choice([None, None, 0, 3])) as lock,
        ):
            assert name not in holders
            queue = [item for key, item in model.states[-1].items() if key[:-16] == f"{name}/lock-"]
            assert (queue[0].key, queue[0].version) == (lock.guard.key, lock.guard.version)
            history[name].append(lock.fencing_number)
            holders.add(name)
            try:
                await asyncio.sleep(chance.choice([0.1, 1, 10]))
            finally:
                holders.remove(name)


@pytest.mark.parametrize("fault_rate", [0, 0.15])
@pytest.mark.parametrize("seed", range(25))
def test_holders_exclude_each_other_follow_their_arrival_and_leave_no_key(seed, fault_rate):
    async def run():
        model, holders, history = Model(seed, fault_rate), set(), {name: [] for name in NAMES}
        async with asyncio.timeout(1000):
            await asyncio.gather(*(contend(model, holders, history) for _ in range(30)))
        if fault_rate:
            await asyncio.sleep(2 * TTL_SECONDS)
        assert model.states[-1] == {}
        assert any(history.values())
        assert all(numbers == sorted(set(numbers)) for numbers in history.values())

    virtual_time.run(run())


def test_a_release_wakes_one_waiter_and_all_are_served_in_order():
    async def run():
        model, served = Model(0, 0), []

        async def take(number):
            await asyncio.sleep(number)
            async with Lock(Client(model), "a").hold(b"", TTL_SECONDS, None):
                await asyncio.sleep(30)
                served.append((number, model.wakeups))

        await asyncio.gather(*map(take, range(10)))
        return served

    assert virtual_time.run(run()) == [(number, number) for number in range(10)]


def test_names_that_begin_with_each_other_are_independent_and_a_busy_lock_times_out():
    async def run():
        client = Client(Model(0, 0))
        async with contextlib.AsyncExitStack() as stack:
            for name in reversed(NAMES):
                await stack.enter_async_context(Lock(client, name).hold(b"", TTL_SECONDS, 0))
            with pytest.raises(LockTimeout):
                await stack.enter_async_context(Lock(client, "a").hold(b"", TTL_SECONDS, 60))
            assert len(client.model.states[-1]) == len(NAMES)

    virtual_time.run(run())


@pytest.mark.parametrize("fault_rate", [0, 0.3])
@pytest.mark.parametrize("seed", range(5))
def test_holder_and_waiter_learn_that_their_keys_were_deleted(seed, fault_rate):
    async def run():
        model = Model(seed, 0)

        async def take():
            with pytest.raises(LockLost):
                async with Lock(Client(model), "a").hold(b"", TTL_SECONDS, None):
                    await asyncio.sleep(1000)

        both = asyncio.gather(take(), take())
        await asyncio.sleep(1)
        model.fault_rate = fault_rate
        model.commit({})
        await both

    virtual_time.run(run())


def test_a_leader_that_resigns_is_not_interrupted():
    async def run():
        model = Model(0, 0)
        election = Election(Client(model), "a")
        async with election.campaign(b"ada", ttl_seconds=TTL_SECONDS):
            await election.resign()
            await asyncio.sleep(10 * TTL_SECONDS)
            return model.states[-1]

    assert virtual_time.run(run()) == {}
