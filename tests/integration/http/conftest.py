"""These tests use uvloop, as the replica does."""

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping

import pytest_asyncio
import uvloop

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.http import Client, Service, serving


def pytest_asyncio_loop_factories() -> Mapping[str, Callable[[], asyncio.AbstractEventLoop]]:
    return {"uvloop": uvloop.new_event_loop}


@pytest_asyncio.fixture
async def leader() -> AsyncIterator[Service]:
    """The leader of an empty store. Its first write gets revision 2."""
    async with serving(write_mode=WriteMode.LEADER) as service:
        yield service


@pytest_asyncio.fixture
async def client(leader: Service) -> Client:
    """A connection to `leader`."""
    return await leader.connect()
