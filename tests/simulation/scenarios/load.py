"""Clients that must not fail, for scenarios on a slow or far log."""

import asyncio
import itertools
from contextlib import asynccontextmanager
from functools import partial

from tests.support.background import in_background

LINEARIZABLE = "consistency=linearizable"


def now():
    return asyncio.get_running_loop().time()


@asynccontextmanager
async def using(store, replicas, *, writers):
    """Write and read at the replicas during the block. Each request must succeed, and no read may be stale."""
    chance, reads = store.world.chance("clients"), itertools.count()
    known = [0] * len(replicas)  # the highest value of each key that a client has written or read

    async def write(key):
        client = await replicas[key].connect()
        for value in itertools.count(1):
            reply = await client.ask("PUT", f"/v1/kv/{key}", body=b"%d" % value)
            assert reply.status == 204, reply
            known[key] = value
            await asyncio.sleep(chance.uniform(0, 0.3))

    async def read(replica):
        client = await replica.connect()
        while True:
            key = chance.randrange(len(known))
            least = known[key]
            reply = await client.ask("GET", f"/v1/kv/{key}?{LINEARIZABLE}")
            assert reply.status in (200, 404), reply
            value = int(reply.body) if reply.status == 200 else 0
            assert value >= least
            known[key] = max(known[key], value)
            next(reads)
            await asyncio.sleep(chance.uniform(0, 0.5))

    clients = [partial(write, key) for key in range(writers)] + [partial(read, each) for each in replicas * 2]
    async with in_background(*clients):
        yield
    assert next(reads) > 0
    assert all(known[:writers])
