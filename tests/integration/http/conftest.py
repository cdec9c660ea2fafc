"""These tests use uvloop, as the replica does."""

from collections.abc import AsyncIterator

import pytest_asyncio

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.idle_time import choose_loop
from tests.support.replica.http import Client, Service, serving


def pytest_asyncio_loop_factories(item):
    return choose_loop(item)


@pytest_asyncio.fixture
async def leader() -> AsyncIterator[Service]:
    """The leader of an empty store. Its first write gets revision 2."""
    async with serving(write_mode=WriteMode.LEADER) as service:
        yield service


@pytest_asyncio.fixture
async def client(leader: Service) -> Client:
    """A connection to `leader`."""
    return await leader.connect()
