"""Each test gets an empty store with a leader, which runs on the test's event loop."""

from collections.abc import AsyncIterator

import pytest_asyncio

from sharedlogkv.client import Store
from tests.integration.client.client_stores import leading, url_of
from tests.support.replica.http import Service


@pytest_asyncio.fixture
async def replica() -> AsyncIterator[Service]:
    async with leading() as started:
        yield started


@pytest_asyncio.fixture
async def store(replica: Service) -> AsyncIterator[Store]:
    async with Store(url_of(replica)) as opened:
        yield opened
