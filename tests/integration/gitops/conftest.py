"""The fixture `store`."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from sharedlogkv.kafka.cluster import confirmation
from tests.integration.gitops.git_store import GitStore
from tests.support.log.kafka import KafkaCluster


@pytest_asyncio.fixture
async def store(
    kafka_cluster: KafkaCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[GitStore]:
    """A running operator, before the store's first commit. It believes the loss of a topic sooner than usual."""
    monkeypatch.setattr(confirmation, "CONFIRMATION_SECONDS", 0.5)
    store = GitStore(kafka_cluster, tmp_path)
    async with store.run():
        yield store
