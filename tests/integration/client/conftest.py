"""Each test gets an empty store with a leader, which runs on the test's event loop."""

from collections.abc import AsyncIterator, Iterator

import pytest
import pytest_asyncio

from sharedlogkv.client import Store
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.integration.client.client_stores import leading, url_of
from tests.support.replica.http import Service, serving_in_a_thread


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """The URL of a store for clients that block. The tests of a module share it."""
    with serving_in_a_thread(write_mode=WriteMode.LEADER) as service:
        yield url_of(service)


@pytest_asyncio.fixture
async def replica() -> AsyncIterator[Service]:
    async with leading() as started:
        yield started


@pytest_asyncio.fixture
async def store(replica: Service) -> AsyncIterator[Store]:
    async with Store(url_of(replica)) as opened:
        yield opened
