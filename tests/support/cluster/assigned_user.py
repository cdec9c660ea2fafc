"""An admission webhook that treats user ids as OpenShift's policy `restricted-v2` does.

It refuses pods with fixed ids, and gives all other pods a random user id with the group 0. It is a webhook because
older API servers have no MutatingAdmissionPolicy. The API server must reach this process, as in a testbed.
"""

import base64
import json
import random
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from tests.support.cluster.kubectl import Cluster, Manifest
from tests.support.https_server import serve_https
from tests.support.waiting import wait_until
from tools.testbed.layout import CLIENT_IP

NAME = "assigned-user.sharedlog.dev"
USER_ID = random.randrange(1_000_000_000, 2_000_000_000)
ASSIGNED = {"runAsUser": USER_ID, "runAsGroup": 0, "fsGroup": USER_ID}


def _review(pod_spec: Manifest) -> Manifest:
    parts = [pod_spec, *pod_spec["containers"], *pod_spec.get("initContainers", [])]
    if fixed := [key for part in parts for key in part.get("securityContext", {}) if key in ASSIGNED]:
        return {"allowed": False, "status": {"message": f"fixed ids are not allowed: {', '.join(fixed)}"}}
    patch = [{"op": "add", "path": f"/spec/securityContext/{key}", "value": value} for key, value in ASSIGNED.items()]
    return {"allowed": True, "patchType": "JSONPatch", "patch": base64.b64encode(json.dumps(patch).encode()).decode()}


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        body = json.dumps({**review, "response": {"uid": request["uid"], **_review(request["object"]["spec"])}})
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())


def admit_pod(cluster: Cluster, pod_spec: Manifest, *, namespace: str) -> Manifest:
    """Return the spec of a pod after admission, without creating the pod. Raises `CommandFailed` if it is refused."""
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "probe"}, "spec": pod_spec}
    words = ("create", "--dry-run=server", "--output=json", "--filename=-")
    admitted: Manifest = json.loads(cluster.kubectl(*words, namespace=namespace, stdin=json.dumps(pod)))["spec"]
    return admitted


def _is_active(cluster: Cluster, namespace: str) -> bool:
    if not cluster.exists("serviceaccount", "default", namespace=namespace):
        return False
    restricted = {
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
        "runAsNonRoot": True,
        "seccompProfile": {"type": "RuntimeDefault"},
    }
    pod_spec = {"containers": [{"name": "probe", "image": "none", "securityContext": restricted}]}
    return "runAsUser" in admit_pod(cluster, pod_spec, namespace=namespace)["securityContext"]


@contextmanager
def assigned_user(cluster: Cluster, namespaces: Sequence[str], *, folder: Path) -> Iterator[int]:
    """Apply the policy to new pods in these namespaces, and yield the user id that they get."""
    with (
        ThreadingHTTPServer(("0.0.0.0", 0), _Handler) as server,
        serve_https(server, address=CLIENT_IP, folder=folder) as certificate,
    ):
        selected = {"key": "kubernetes.io/metadata.name", "operator": "In", "values": namespaces}
        url = f"https://{CLIENT_IP}:{server.server_port}/"
        webhook = {
            "name": NAME,
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "clientConfig": {"url": url, "caBundle": base64.b64encode(certificate).decode()},
            "namespaceSelector": {"matchExpressions": [selected]},
            "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}],
        }
        kind = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration"}
        cluster.apply({**kind, "metadata": {"name": NAME}, "webhooks": [webhook]}, namespace=namespaces[0])
        try:
            wait_until(lambda: _is_active(cluster, namespaces[0]), what="the webhook is active", timeout_seconds=30)
            yield USER_ID
        finally:
            cluster.kubectl("delete", "mutatingwebhookconfiguration", NAME)
