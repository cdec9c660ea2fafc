"""One replica process that the tests of a module share. Each test uses its own prefix."""

from collections.abc import AsyncIterator, Iterator

import pytest
import pytest_asyncio

from sharedlogkv.client import Store
from tests.integration.client.client_stores import url_of
from tests.support.replica.process import Running, leading


@pytest.fixture(scope="module")
def replica() -> Iterator[Running]:
    with leading() as started:
        yield started


@pytest_asyncio.fixture
async def store(replica: Running) -> AsyncIterator[Store]:
    async with Store(url_of(replica)) as opened:
        yield opened
