"""A store with a leader, in processes of their own, on each kind of log that several processes can share."""

from collections.abc import Iterator

import pytest

from tests.support.log.kafka import KafkaCluster
from tests.support.replica.led_store import LONG_TIMEOUTS, LedStore, running_store


@pytest.fixture(scope="module")
def file_store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LedStore]:
    """A store on a log in a file, which the tests of a module share."""
    folder = tmp_path_factory.mktemp("store")
    with running_store(f"file://{folder}/log", folder, LONG_TIMEOUTS) as store:
        yield store


@pytest.fixture(scope="module")
def kafka_store(kafka_cluster: KafkaCluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[LedStore]:
    """A store on Kafka, which the tests of a module share."""
    folder = tmp_path_factory.mktemp("store")
    with (
        kafka_cluster.new_topic("led") as topic,
        running_store(f"kafka://{kafka_cluster.bootstrap_servers}/{topic}", folder, LONG_TIMEOUTS) as store,
    ):
        yield store


@pytest.fixture(name="store", params=["file_store", "kafka_store"], ids=["file", "kafka"])
def _store(request: pytest.FixtureRequest) -> LedStore:
    """A store, with all its replicas, whatever an earlier test has done to them."""
    store: LedStore = request.getfixturevalue(request.param)
    store.start()
    return store
