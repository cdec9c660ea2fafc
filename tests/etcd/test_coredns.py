"""CoreDNS's tests of its plugin for etcd."""

import pytest

from tests.etcd.support import suites
from tests.etcd.support.go_tests import judge

pytestmark = pytest.mark.timeout(600)


def test_the_tests_of_the_plugin_pass():
    judge(suites.COREDNS)
