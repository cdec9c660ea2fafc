"""Fixtures that start etcd or our replicas. The variable `ETCD_SERVER` chooses: `replica` (the default) or `etcd`."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.etcd.support.cluster import Cluster, chosen_server, running_cluster
from tests.etcd.support.encryption import IS_ENCRYPTED


def pytest_report_header() -> str:
    return (
        f"server of etcd's API: {chosen_server().value}; log of a replica: {'encrypted' if IS_ENCRYPTED else 'plain'}"
    )


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """An empty cluster of one member, without TLS and users."""
    with running_cluster(tmp_path / "cluster") as running:
        yield running
