"""Kubernetes' conformance tests of `sig-api-machinery`. The same number must pass on etcd and on a store."""

import json
import os
import subprocess

import pytest

from tests.control_plane import programs
from tools.project import REPOSITORY

PASSES = 67
FOCUS = r"\[sig-api-machinery\].*\[Conformance\]"
NEED_OUTSIDE_IMAGES = (
    "AdmissionWebhook",
    "Aggregator",
    "CustomResourceConversionWebhook",
    "CustomResourceFieldSelectors",  # it has a conversion webhook
    "should ensure that all pods are removed when a namespace is deleted",
    "namespace deletion should delete pod first",
)


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_the_conformance_tests_that_need_no_outside_image_pass(environment, tmp_path):
    report, log = tmp_path / "report.json", REPOSITORY / f"build/log/conformance-{os.environ['TESTBED_NAME']}.log"
    selection = (f"--ginkgo.focus={FOCUS}", f"--ginkgo.skip={'|'.join(NEED_OUTSIDE_IMAGES)}")
    reporting = (f"--ginkgo.json-report={report}", "--ginkgo.no-color", "--ginkgo.v", "--ginkgo.silence-skips")
    command = (programs.CONFORMANCE, f"--kubeconfig={environment.kubeconfig}", *selection, *reporting)
    with log.open("wb") as output:
        status = subprocess.call(command, stdout=output, stderr=output)
    (suite,) = json.loads(report.read_text())
    ran = [spec for spec in suite["SpecReports"] if spec["LeafNodeType"] == "It" and spec["State"] != "skipped"]
    failed = [spec["LeafNodeText"] for spec in ran if spec["State"] != "passed"]
    assert (failed, len(ran), status) == ([], PASSES, 0), f"see {log}"
