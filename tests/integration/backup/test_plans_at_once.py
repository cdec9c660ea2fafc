"""Two plans and an unrelated writer on a real store. A seed chooses the plans, and the order of their writes."""

import asyncio
import json
import random
import re
import shlex
from contextvars import ContextVar

import pytest

from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.dispatch import load
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plans import conflicts, execution, writes
from sharedlogkv.client import Delete, Put, Store
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.http import LOOPBACK, serving

pytestmark = pytest.mark.anyio

NAMES = ("a", "b", "c", "d", "in/a", "in/b", "in/c")
STOP = ContextVar("stops the running job until its next turn")
LONG = pytest.mark.slow, pytest.mark.timeout(600)


class Job:
    """A command that stops at each write and pause. It wants `values`, and with `prunes` no other keys."""

    def __init__(self, words, prefix="", values=None, *, prunes=False):
        self.words, self.prefix, self.values, self.prunes = [*map(str, words)], prefix, values, prunes
        self.status, self.output, self.revisions = None, "", []
        self._turn, self._stopped = asyncio.Semaphore(0), asyncio.Semaphore(0)

    def apply(self, state):
        kept = {key: value for key, value in state.items() if not (self.prunes and key.startswith(self.prefix))}
        return kept | self.values

    async def step(self):
        self._turn.release()
        await self._stopped.acquire()

    async def run(self, url):
        async def stop():
            self._stopped.release()
            await self._turn.acquire()

        async def call_in_turn(request, *rest):
            if not request.is_write:
                return await call(request, *rest)
            await stop()
            answer = await call(request, *rest)
            self.revisions.append(answer.json()["revision"] if request.method == "POST" else answer.version)
            await stop()
            return answer

        STOP.set(stop)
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

    await interleave(jobs, url, chance, capfd, register)
    end = (await store.list(root, consistency="linearizable")).revision
    states = {revision: await read(store, root, revision) for revision in range(start, end + 1)}

    statuses = [job.status for job in jobs]
    assert set(statuses) <= {ExitStatus.OK, ExitStatus.CONDITION_FAILED}, root
    if not any(statuses):
        assert states[end] in [one.apply(other.apply(first)) for one, other in zip(jobs, jobs[::-1], strict=True)], root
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
        orders[key := f"{root}in/order{len(orders)}"] = "paid"
        await store.put(key, "paid")

    await interleave(jobs, url, chance, capfd, order)
    found = await read(store, root)
    if len(jobs) == 1:
        assert (jobs[0].status, found) == (ExitStatus.OK, jobs[0].apply(first) | orders), root
        assert ("still writing" in jobs[0].output) == bool(jobs[0].prunes and jobs[0].revisions), root
    elif not any(job.status for job in jobs):
        assert any(found.items() >= job.values.items() for job in jobs), root


@pytest.fixture(params=[2, 128], ids=["many transactions", "one transaction"])
async def url(request, monkeypatch):
    monkeypatch.setattr(writes, "PART_KEYS", request.param)
    monkeypatch.setattr(writes, "PARALLEL_PARTS", 1)
    monkeypatch.setattr(execution, "require_consent", lambda **_: None)
    monkeypatch.setattr(conflicts, "sleep", lambda _: STOP.get()())
    async with serving(write_mode=WriteMode.LEADER) as service:
        yield f"http://{LOOPBACK}:{service.server.port}"


@pytest.mark.parametrize("seeds", [25, pytest.param(100, marks=LONG)])
async def test_plans_that_succeed_leave_no_mix_and_each_can_be_taken_back(seeds, url, tmp_path, capfd):
    async with Store(url) as store:
        outcomes = {await play(seed, url, store, tmp_path, capfd) for seed in range(seeds)}
    assert outcomes >= {(0,), (0, 0), (0, ExitStatus.CONDITION_FAILED)}


@pytest.mark.parametrize("seeds", [12, pytest.param(60, marks=LONG)])
async def test_a_busy_writer_of_new_keys_fails_no_plan_and_hides_no_mix_of_values(seeds, url, tmp_path, capfd):
    async with Store(url) as store:
        for seed in range(seeds):
            await play_beside_orders(seed, url, store, tmp_path, capfd)
