"""Two plans and an application on a real store. A seed chooses the plans, the order of their steps, and expiries."""

import asyncio
import json
import random
import re
import shlex
from dataclasses import replace

import pytest

from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.dispatch import load
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plans import execution, lock, receipt, writes
from sharedlogkv.cli.plans.lock import PlanLock
from sharedlogkv.cli.scope import Scope
from sharedlogkv.client import Delete, Put, Store
from sharedlogkv.client.messages import Request
from sharedlogkv_replica.core.writes import plan_locks
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.http import LOOPBACK, serving

pytestmark = pytest.mark.anyio

NAMES = ("a", "b", "c", "d", "in/a", "in/b", "in/c")
LONG = pytest.mark.slow, pytest.mark.timeout(600)


class Job:
    """A command that stops at each write and lock. It wants `values`, and with `prunes` no other keys."""

    def __init__(self, words, prefix="", values=None, *, prunes=False):
        self.words, self.prefix, self.values, self.prunes = [*map(str, words)], prefix, values, prunes
        self.status, self.output, self.revisions, self.lock_path = None, "", [], None
        self.has_lost_lock = False
        self._turn, self._stopped = asyncio.Semaphore(0), asyncio.Semaphore(0)

    def apply(self, state):
        kept = {key: value for key, value in state.items() if not (self.prunes and key.startswith(self.prefix))}
        return kept | self.values

    async def step(self):
        self._turn.release()
        await self._stopped.acquire()

    async def lose_lock(self, store):
        """End the lock without the job's knowledge, as an expiry does."""
        if self.lock_path:
            self.has_lost_lock = True
            await store.transport.call(Request("DELETE", self.lock_path))

    async def run(self, url):
        async def stop():
            self._stopped.release()
            await self._turn.acquire()

        async def call_in_turn(request, *rest):
            if request.method == "PUT" and not request.is_write:
                await stop()
                self.lock_path = request.path
            if not request.is_write:
                return await call(request, *rest)
            await stop()
            answer = await call(request, *rest)
            self.revisions.append(answer.json()["revision"] if request.method == "POST" else answer.version)
            await stop()
            return answer

        await self._turn.acquire()
        async with Store(url) as store:
            call, store.transport.call = store.transport.call, call_in_turn
            self.status = await run_command(store, self.words)
        self._stopped.release()


async def run_command(store, words):
    arguments = parse_arguments(words, {}, is_plugin=False)
    try:
        await load(arguments.handler.function)(store, arguments)
    except CommandFailed as error:
        return error.status
    return ExitStatus.OK


async def read(store, root, revision=None):
    return {item.key: item.value.decode() for item in await store.list(root, revision=revision) if not item.lease}


async def write(store, root, values):
    keys = [root + name for name in NAMES]
    operations = [Put(key, values[key]) if key in values else Delete(key) for key in keys]
    return (await store.transaction(then=[*operations, Put("elsewhere", "")])).revision


def vary(chance, root, values):
    changes = {root + name: chance.choice(["1", "2", None]) for name in chance.sample(NAMES, chance.choice([1, 3, 7]))}
    return {key: value for key, value in (values | changes).items() if value}


async def choose_job(chance, store, root, first, file):
    prefix = root + chance.choice(["", "", "in/"])
    values = {key: value for key, value in vary(chance, root, first).items() if key.startswith(prefix)}
    words = ["--prefix", prefix, *chance.choice([[], ["--yes"]])]
    if not values or chance.random() < 0.3:
        return Job(["undo", "--to", await write(store, root, values), *words], prefix, values, prunes=True)
    file.write_text(json.dumps({key.removeprefix(prefix): value for key, value in values.items()}))
    prunes = chance.random() < 0.7
    return Job(["import", file, *words, *["--prune"] * prunes], prefix, values, prunes=prunes)


async def check_way_back(store, root, job, states):
    """Each key loses the job's changes at the end of its history, and no other change."""
    expected = dict(states[max(states)])
    for key in (root + name for name in NAMES):
        for revision in sorted(states, reverse=True)[:-1]:
            if states[revision].get(key) != states[revision - 1].get(key):
                if revision not in job.revisions:
                    break
                expected[key] = states[revision - 1].get(key)
    await run_command(store, [*shlex.split(re.findall(r"slkv (undo [^`\n]*)", job.output)[-1]), "--yes"])
    assert await read(store, root) == {key: value for key, value in expected.items() if value}, root


async def interleave(jobs, url, chance, capfd, after_step):
    capfd.readouterr()
    async with asyncio.TaskGroup() as tasks:
        for job in jobs:
            tasks.create_task(job.run(url))
        while running := [job for job in jobs if job.status is None]:
            job = chance.choice(running)
            await job.step()
            job.output += "".join(capfd.readouterr())
            await after_step()


async def play(seed, url, store, tmp_path, capfd):
    chance, root = random.Random(seed), f"seed{seed}/"
    first = vary(chance, root, {})
    jobs = [await choose_job(chance, store, root, first, tmp_path / f"{n}.json") for n in range(2 if seed % 5 else 1)]
    start = await write(store, root, first)

    async def register():
        if chance.random() < 0.3:
            await store.put(f"{root}in/worker{chance.randrange(3)}", str(chance.random()), ttl_seconds=600)
        if chance.random() < 0.1:
            await chance.choice(jobs).lose_lock(store)

    await interleave(jobs, url, chance, capfd, register)
    end = (await store.list(root, consistency="linearizable")).revision
    states = {revision: await read(store, root, revision) for revision in range(start, end + 1)}

    statuses = [job.status for job in jobs]
    assert set(statuses) <= {ExitStatus.OK, ExitStatus.CONDITION_FAILED}, root
    if not any(statuses):
        assert states[end] in [one.apply(other.apply(first)) for one, other in zip(jobs, jobs[::-1], strict=True)], root
    for one, other in zip(jobs, jobs[::-1], strict=True):
        if one.revisions and other.revisions and min(one.revisions) < min(other.revisions) < max(one.revisions):
            assert one.has_lost_lock, root
    if len(jobs) == 1:
        assert statuses == [ExitStatus.OK], root
        assert all(each.keys() >= first.keys() or each.keys() >= states[end].keys() for each in states.values()), root
    if writers := [job for job in jobs if job.revisions]:
        await check_way_back(store, root, chance.choice(writers), states)
    return tuple(sorted(statuses))


async def play_beside_orders(seed, url, store, tmp_path, capfd):
    chance, root, orders = random.Random(seed), f"seed{seed}/", {}
    first = vary(chance, root, {})
    jobs = [await choose_job(chance, store, root, first, tmp_path / f"{n}.json") for n in range(1 + seed % 2)]
    await write(store, root, first)

    async def order():
        keys = [f"{root}in/order{len(orders)}{part}" for part in "ab"]
        revision = (await store.transaction(then=[Put(key, "paid") for key in keys])).revision
        orders.update(dict.fromkeys(keys, revision))

    await interleave(jobs, url, chance, capfd, order)
    found = await read(store, root)
    if len(jobs) == 1:
        seen = int((re.findall(r"the revision was (\d+)", jobs[0].output) or [0])[0])
        later = {key: "paid" for key, revision in orders.items() if revision > seen or not jobs[0].prunes}
        assert (jobs[0].status, found) == (ExitStatus.OK, jobs[0].apply(first) | later), root
        assert ("another client has changed" in jobs[0].output) == bool(jobs[0].prunes and jobs[0].revisions), root
    elif all("--yes" in job.words for job in jobs):
        assert [job.status for job in jobs] == [ExitStatus.OK] * 2, root
    if not any(job.status for job in jobs):
        assert any(found.items() >= job.values.items() for job in jobs), root


@pytest.fixture(params=[2, 128], ids=["many transactions", "one transaction"])
async def url(request, monkeypatch):
    monkeypatch.setattr(writes, "PART_KEYS", request.param)
    monkeypatch.setattr(writes, "PARALLEL_PARTS", 1)
    monkeypatch.setattr(execution, "require_consent", lambda **_: None)
    monkeypatch.setattr(lock, "POLL_SECONDS", 0)
    monkeypatch.setattr(plan_locks, "LOCK_SECONDS", 600)
    async with serving(write_mode=WriteMode.LEADER) as service:
        yield f"http://{LOOPBACK}:{service.server.port}"


@pytest.mark.parametrize("seeds", [25, pytest.param(100, marks=LONG)])
async def test_plans_that_succeed_leave_no_mix_and_each_can_be_taken_back(seeds, url, tmp_path, capfd):
    async with Store(url) as store:
        outcomes = {await play(seed, url, store, tmp_path, capfd) for seed in range(seeds)}
    assert outcomes >= {(0,), (0, 0), (0, ExitStatus.CONDITION_FAILED)}


@pytest.mark.parametrize("seeds", [12, pytest.param(60, marks=LONG)])
async def test_an_application_that_adds_keys_fails_no_plan_and_hides_no_mix_of_values(seeds, url, tmp_path, capfd):
    async with Store(url) as store:
        for seed in range(seeds):
            await play_beside_orders(seed, url, store, tmp_path, capfd)


def build_import(file, prefix, values):
    file.write_text(json.dumps(values))
    return Job(["import", file, "--prefix", prefix, "--prune", "--yes"])


async def finish(job):
    while job.status is None:
        await job.step()


async def write_once(job):
    while not job.revisions:
        await job.step()


@pytest.mark.parametrize(
    ("first", "frozen"),
    [({"z": "1"}, dict.fromkeys("abcdz", "1")), (dict.fromkeys("abcdz", "1"), {"z": "1"})],
    ids=["creations", "deletions"],
)
@pytest.mark.parametrize("url", [2], indirect=True)
async def test_a_frozen_holder_writes_nothing_after_another_plan_has_taken_its_writes_back(
    first, frozen, url, tmp_path
):
    sleeper, other = build_import(tmp_path / "1.json", "p/", frozen), build_import(tmp_path / "2.json", "p/", first)
    async with Store(url) as store, asyncio.TaskGroup() as tasks:
        await store.transaction(then=[Put(f"p/{key}", value) for key, value in first.items()])
        tasks.create_task(sleeper.run(url))
        tasks.create_task(other.run(url))
        await write_once(sleeper)
        await sleeper.lose_lock(store)
        await finish(other)
        await finish(sleeper)
        assert (sleeper.status, other.status, len(sleeper.revisions)) == (ExitStatus.CONDITION_FAILED, 0, 1)


@pytest.mark.parametrize("url", [2], indirect=True)
async def test_an_interrupted_plan_frees_its_lock_and_one_that_waits_writes_nothing(url, tmp_path, capfd, monkeypatch):
    monkeypatch.setattr(receipt, "SETTLE_SECONDS", 0)
    jobs = [build_import(tmp_path / f"{n}.json", "p/", dict.fromkeys("abc", str(n))) for n in range(3)]
    tasks = [asyncio.create_task(job.run(url)) for job in jobs]
    await write_once(jobs[0])
    for _ in range(3):
        await jobs[1].step()
    assert capfd.readouterr().err.count("waiting for another import or undo") == 1
    for task in tasks[1::-1]:
        task.cancel()
        await asyncio.wait([task])
    await finish(jobs[2])
    await tasks[2]
    assert (jobs[1].revisions, jobs[2].status, "waiting" in capfd.readouterr().err) == ([], 0, False)


@pytest.mark.parametrize("url", [2], indirect=True)
async def test_a_plan_does_not_wait_for_its_own_lock_that_has_ended_before_an_answer_came(url):
    async def repeat_after_the_end(request, *rest):
        store.transport.call = call
        await call(request, *rest)
        await call(replace(request, method="DELETE", query={}), *rest)
        return await call(request, *rest)

    async with Store(url) as store, PlanLock(store) as lock, asyncio.timeout(60):
        call, store.transport.call = store.transport.call, repeat_after_the_end
        await lock.take(Scope(b"p/", is_prefix=True))
        assert lock.granted_id is not None


async def test_a_plan_goes_on_under_the_next_leader(tmp_path, monkeypatch):
    monkeypatch.setattr(writes, "PART_KEYS", 2)
    monkeypatch.setattr(writes, "PARALLEL_PARTS", 1)
    job, settings = build_import(tmp_path / "1.json", "p/", dict.fromkeys("abcde", "1")), {"lease_seconds": 1.0}
    async with asyncio.TaskGroup() as tasks:
        async with serving(write_mode=WriteMode.LEADER, **settings) as old:
            url, port = f"http://{LOOPBACK}:{old.server.port}", old.server.port
            tasks.create_task(job.run(url))
            await write_once(job)
            former_lock = job.lock_path
            await old.ask("PUT", "/v1/kv/elsewhere", body=b"")
        async with serving(write_mode=WriteMode.LEADER, broker=old.broker, http_port=port, **settings):
            await finish(job)
            async with Store(url) as store:
                assert (job.status, len(await read(store, "p/"))) == (ExitStatus.OK, 5)
    assert job.lock_path != former_lock
