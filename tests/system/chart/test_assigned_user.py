"""The operator of dist/install.yaml is admitted where the platform assigns user ids, as OpenShift does."""

from pathlib import Path

import pytest
import yaml

from tests.support.cluster.assigned_user import admit_pod, assigned_user
from tests.support.cluster.kubectl import Cluster
from tools.commands import CommandFailed
from tools.generate import install_manifest


@pytest.mark.faults  # only the API server of a testbed can reach the webhook
def test_the_operator_s_pod_is_admitted_and_a_fixed_id_is_refused(
    cluster: Cluster, namespace: str, tmp_path: Path
) -> None:
    manifests = yaml.safe_load_all(install_manifest.PATH.read_text())
    (deployment,) = [manifest for manifest in manifests if manifest and manifest["kind"] == "Deployment"]
    pod_spec = deployment["spec"]["template"]["spec"] | {"serviceAccountName": "default"}
    with assigned_user(cluster, [namespace], folder=tmp_path) as user_id:
        assert admit_pod(cluster, pod_spec, namespace=namespace)["securityContext"]["runAsUser"] == user_id
        pod_spec["securityContext"]["runAsUser"] = 65532
        with pytest.raises(CommandFailed, match="fixed ids are not allowed"):
            admit_pod(cluster, pod_spec, namespace=namespace)
