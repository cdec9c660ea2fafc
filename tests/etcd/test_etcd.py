"""etcd's tests of etcdctl, of its Go client with the recipes for locks and elections, and of its server."""

import pytest

from tests.etcd.support import suites
from tests.etcd.support.go_tests import judge

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]


@pytest.mark.parametrize("suite", [suites.COMMON, *suites.INTEGRATION], ids=lambda suite: suite.name)
def test_the_tests_of_etcd_pass(suite):
    judge(suite)
