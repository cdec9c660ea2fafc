"""Fixtures for the tests of a control plane on a store. README.md says which testbed each test needs."""

import pytest

from tests.support.cluster.breakage import breaking
from tests.support.cluster.kubectl import Cluster


@pytest.fixture
def cluster(environment):
    return Cluster(environment)


@pytest.fixture
def fault(environment):
    with breaking(environment) as fault:
        yield fault
