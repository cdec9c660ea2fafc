"""The parts of `tests/etcd` that decide whether another project's suite has passed."""

import re
import tomllib

import pytest

from tests.etcd.support import left_out, programs, suites
from tests.etcd.support.go_tests import Verdicts, parse_verdicts
from tools.project import REPOSITORY


@pytest.mark.parametrize(
    ("status", "output", "failed", "skipped"),
    [
        (0, "--- PASS: TestA (0.1s)\nPASS", [], []),
        (0, "--- PASS: TestA (0.1s)\n    --- SKIP: TestA/b (0.0s)\nPASS", [], ["TestA/b"]),
        (0, "--- SKIP: TestA (0.0s)\nPASS", ["TestA"], ["TestA"]),
        (0, "testing: warning: no tests to run\nPASS", ["TestA"], []),
        (0, "--- PASS: TestAB (0.1s)\nPASS", ["TestA"], []),
        (1, "--- FAIL: TestA (0.1s)\n    --- FAIL: TestA/b (0.0s)\nFAIL", ["TestA", "TestA/b"], []),
        (1, "--- PASS: TestA (0.1s)\nPASS\nToo many goroutines running", ["TestA"], []),
        (2, "=== RUN   TestA\npanic: test timed out", ["TestA"], []),
    ],
)
def test_a_go_test_has_failed_unless_its_output_and_its_exit_status_say_that_it_passed(status, output, failed, skipped):
    assert parse_verdicts(["TestA"], status, output) == Verdicts(failed, skipped)


def test_the_certificate_cleanup_is_ignored_but_real_leaks_and_failures_are_not():
    report = "Unexpected goroutines running after all test(s).\n"
    cleanup = "1 instances of:\ncrypto/tls.(*weakCertCache).newCert.func1({0x35da?})\nruntime.runCleanups()\n"
    leak = "2 instances of:\nnet/http.(*persistConn).readLoop(...)\n"

    def list_failed(verdict, stacks):
        return parse_verdicts(["TestA"], 1, f"--- {verdict}: TestA (0.1s)\n{verdict}\n{report}{stacks}").failed

    assert list_failed("PASS", cleanup) == []
    assert list_failed("FAIL", cleanup) == ["TestA"]
    for stacks in ("", leak, cleanup + leak, leak + cleanup):
        assert list_failed("PASS", stacks) == ["TestA"]


def test_each_case_that_is_left_out_has_one_reason_and_none_is_of_kubernetes():
    judges = tomllib.loads(left_out.LIST.read_text())
    assert not judges.keys() & {suite.name for suite in suites.KUBERNETES}
    for groups in judges.values():
        cases = [case for group in groups for case in group["cases"]]
        assert len(cases) == len(set(cases))
        assert all(group["reason"] for group in groups)


def test_the_go_modules_have_the_versions_of_the_testbed():
    ours, testbed = (
        dict(re.findall(r"^\t(\S+) (v\S+)", (module / "go.mod").read_text(), re.MULTILINE))
        for module in (programs.MODULE, REPOSITORY / "tools/testbed/go")
    )
    shared = ("go.etcd.io/etcd/server/v3", "go.etcd.io/etcd/client/v3", "google.golang.org/grpc", "k8s.io/apiserver")
    assert [ours[name] for name in shared] == [testbed[name] for name in shared]
