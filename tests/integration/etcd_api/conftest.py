"""These tests use uvloop, as the replica does."""

import pytest_asyncio

from tests.support.idle_time import choose_loop
from tests.support.replica.etcd import connect, serving_etcd


def pytest_asyncio_loop_factories(item):
    return choose_loop(item)


@pytest_asyncio.fixture
async def store():
    """The leader of an empty store. Its first write gets revision 2."""
    async with serving_etcd() as service:
        yield service


@pytest_asyncio.fixture
async def client(store):
    """A gRPC connection to `store`."""
    return await connect(store)
