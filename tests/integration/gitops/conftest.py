"""The fixture `store`."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest_asyncio

from tests.integration.gitops.git_store import GitStore
from tests.support.log.kafka import KafkaCluster


@pytest_asyncio.fixture
async def store(kafka_cluster: KafkaCluster, tmp_path: Path) -> AsyncIterator[GitStore]:
    """A running operator, before the store's first commit."""
    store = GitStore(kafka_cluster, tmp_path)
    async with store.run():
        yield store
