"""Records the secrets of an end-to-end session on a testbed, and all output in which they must not appear."""

import base64
import http.client
import json
import subprocess
import tempfile
import threading
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from unittest.mock import patch

from tests.support.cluster.kubectl import ADMIN_PORT, Manifest, parse_pod
from tests.support.credentials import ANONYMOUS, Credentials
from tests.support.replica.client import ReplicaClient, Reply
from tools.testbed import api
from tools.testbed.layout import Instance

_WATCHED = {
    "secrets": "/api/v1/secrets",
    "events": "/api/v1/events",
    "stores": "/apis/sharedlog.dev/v1alpha1/sharedlogkvs",
}
_PUBLIC_ENTRIES = (
    *(".crt", "SLKV_URL", "SLKV_CA", "SLKV_USER", "access.json", "ca-published-at", "user-secrets"),
    *("ETCDCTL_ENDPOINTS", "ETCDCTL_CACERT", "ETCDCTL_USER", "AWS_ACCESS_KEY_ID"),
)
"""Endings of the keys in Secrets that hold no secret. All other entries count as secrets."""
_POLL_SECONDS = 1.0


class SessionRecorder:
    """The secrets and the output so far. `record_session` creates it.

    Attributes:
        namespaces: The namespaces of the session's tests. Secrets in other namespaces are ignored.
    """

    def __init__(self, testbed: Instance, folder: Path, operator_namespace: str) -> None:
        self.namespaces: set[str] = set()
        self._testbed = testbed
        self._folder = folder
        self._operator_namespace = operator_namespace
        self._sent_tokens: set[str] = set()
        self._responses: defaultdict[str, set[bytes]] = defaultdict(set)

    def secrets(self) -> dict[bytes, str]:
        """Return a name for each token that a client has sent, and for each value that a Secret has ever had."""
        found = {token.encode(): f"a client's token ending in {token[-4:]}" for token in self._sent_tokens}
        for secret in self._versions("secrets"):
            metadata = secret["metadata"]
            for key, value in secret.get("data", {}).items():
                if metadata["namespace"] in self.namespaces and not key.endswith(_PUBLIC_ENTRIES):
                    found[base64.b64decode(value)] = f"{metadata['namespace']}/{metadata['name']}/{key}"
        return found

    def output(self) -> dict[str, set[bytes]]:
        """Return the recorded texts by their source."""
        logs = set(self._folder.glob("*.log"))
        operator_logs = set(self._folder.glob(f"{self._operator_namespace}_*.log"))
        return {
            "operator logs": {path.read_bytes() for path in operator_logs},
            "replica logs": {path.read_bytes() for path in logs - operator_logs},
            "events": {json.dumps(event).encode() for event in self._versions("events")},
            "store statuses": {json.dumps(store.get("status")).encode() for store in self._versions("stores")},
            **self._responses,
        }

    def scrape(self, namespace: str) -> None:
        """Record the metrics of the operator, and the metrics and status pages of a namespace's Ready replicas."""
        for pod in self._list(self._operator_namespace, "pods"):
            port = pod["spec"]["containers"][0]["ports"][0]["containerPort"]
            self._fetch("operator metrics", pod, port, "/metrics", ANONYMOUS)
        secrets = {secret["metadata"]["name"]: secret for secret in self._list(namespace, "secrets")}
        for pod in self._list(namespace, "pods?labelSelector=sharedlog.dev/store"):
            if secret := secrets.get(f"{pod['metadata']['labels']['sharedlog.dev/store']}-admin"):
                credentials = Credentials.from_admin_secret(secret)
                self._fetch("replica metrics", pod, ADMIN_PORT, "/metrics", credentials)
                self._fetch("replica statuses", pod, ADMIN_PORT, "/status", credentials)

    def record_reply(self, credentials: Credentials, reply: Reply) -> None:
        """Record a client's token, and the header and body of an error response."""
        if credentials.token:
            self._sent_tokens.add(credentials.token)
        if reply.status >= 400:
            self._responses["error responses"].add(repr(reply).encode())

    def keep_logs(self, stop: threading.Event) -> None:
        """Hard-link each container's log file until `stop` is set, so that the whole log outlives its pod."""
        while not stop.wait(_POLL_SECONDS):
            with suppress(FileNotFoundError):  # the kubelet has just removed a pod's folder
                for log in self._testbed.run.glob("node*/pods/*/*/*.log"):
                    link = self._folder / f"{log.parents[1].name}-{log.stat().st_ino}.log"
                    if not link.exists():
                        link.hardlink_to(log)

    def watch(self, kind: str, stop: threading.Event) -> None:
        """Save each version of the objects until `stop` is set. The watch restarts after an API server outage."""
        command = ("kubectl", "get", "--raw", f"{_WATCHED[kind]}?watch=true")
        while not stop.is_set():
            with (
                tempfile.NamedTemporaryFile(dir=self._folder, suffix=f".{kind}", delete=False) as file,
                subprocess.Popen(command, stdout=file, stderr=subprocess.DEVNULL) as process,
            ):
                while not stop.wait(_POLL_SECONDS) and process.poll() is None:
                    pass
                process.kill()

    def _versions(self, kind: str) -> Iterator[Manifest]:
        for path in self._folder.glob(f"*.{kind}"):
            *lines, _incomplete = path.read_bytes().split(b"\n")
            yield from (json.loads(line)["object"] for line in lines)

    def _list(self, namespace: str, path: str) -> list[Manifest]:
        return list(json.loads(api.request(self._testbed, "GET", f"/api/v1/namespaces/{namespace}/{path}"))["items"])

    def _fetch(self, source: str, manifest: Manifest, port: int, path: str, credentials: Credentials) -> None:
        pod = parse_pod(manifest)
        if not pod.is_ready or pod.is_terminating:
            return
        with (
            suppress(OSError, http.client.HTTPException),  # the test may have killed the pod or cut it off
            ReplicaClient(pod.ip, port, credentials, timeout_seconds=2) as client,
        ):
            reply = client.request("GET", path)
            if reply.status == 200:
                self._responses[source].add(reply.body)


@contextmanager
def record_session(testbed: Instance, *, operator_namespace: str) -> Iterator[SessionRecorder]:
    """Record the testbed and every `ReplicaClient` of this process while the context lasts."""
    stop, request = threading.Event(), ReplicaClient.request
    # Hard links need a folder on the file system of the logs.
    with tempfile.TemporaryDirectory(dir=testbed.run) as folder, ThreadPoolExecutor(len(_WATCHED) + 1) as pool:
        recorder = SessionRecorder(testbed, Path(folder), operator_namespace)

        def recorded_request(client: ReplicaClient, method: str, path: str, **options: Any) -> Reply:
            reply = request(client, method, path, **options)
            recorder.record_reply(client.credentials, reply)
            return reply

        jobs = [pool.submit(recorder.keep_logs, stop), *(pool.submit(recorder.watch, kind, stop) for kind in _WATCHED)]
        try:
            with patch.object(ReplicaClient, "request", recorded_request):
                yield recorder
        finally:
            stop.set()
        for job in jobs:
            job.result()
