"""Kubernetes' tests of its storage layer and of its watch cache."""

import pytest

from tests.etcd.support import suites
from tests.etcd.support.go_tests import judge

pytestmark = pytest.mark.timeout(1800)


@pytest.mark.parametrize("suite", suites.KUBERNETES, ids=lambda suite: suite.name)
def test_the_storage_tests_of_kubernetes_pass(suite):
    judge(suite)


@pytest.mark.slow
@pytest.mark.parametrize("suite", suites.NEWEST_KUBERNETES, ids=lambda suite: suite.name)
def test_the_storage_tests_of_the_newest_kubernetes_pass(suite):
    judge(suite)
