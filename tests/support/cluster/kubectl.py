"""Access to the test cluster's objects and pods."""

import json
import os
import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import cached_property
from typing import Any

from kubernetes.client import ApiClient
from kubernetes.config import new_client_from_config

from tests.support.credentials import ANONYMOUS, Credentials
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until
from tools.commands import run
from tools.environment import Environment
from tools.project import REPOSITORY

Manifest = dict[str, Any]

DATA_PORT = 8080
PEER_PORT = 8081
ADMIN_PORT = 9090
CRD_PATH = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/sharedlogkvs.sharedlog.dev"


@dataclass(frozen=True, slots=True)
class Pod:
    """A pod as the API server showed it."""

    name: str
    uid: str
    ip: str
    is_ready: bool
    is_terminating: bool
    restarts: int


class Cluster:
    """A cluster, used through kubectl and helm."""

    def __init__(self, environment: Environment) -> None:
        self.environment = environment
        self._environ = {**os.environ, "KUBECONFIG": environment.kubeconfig}

    def kubectl(self, *words: str, namespace: str | None = None, stdin: str | None = None, seconds: float = 60) -> str:
        """Run kubectl and return its output; CommandFailed when it fails."""
        where = () if namespace is None else ("--namespace", namespace)
        return run("kubectl", *where, *words, stdin=stdin, environ=self._environ, timeout_seconds=seconds)

    def request(self, method: str, path: str, body: Manifest | None = None) -> Manifest:
        """Return the API server's answer to a request that must succeed.

        Use this in loops: each start of kubectl takes a tenth of a second of CPU time.
        """
        headers = {"Accept": "application/json", "Content-Type": "application/json"}
        words = self._api.param_serialize(method, path, header_params=headers, body=body, auth_settings=["BearerToken"])
        response = self._api.call_api(*words, _request_timeout=60)
        answer: Manifest = json.loads(response.read())
        assert response.status < 300, f"{method} {path}: {response.status} {answer.get('message')}"
        return answer

    @cached_property
    def _api(self) -> ApiClient:
        return new_client_from_config(self.environment.kubeconfig, persist_config=False)

    def install_crd(self) -> None:
        """Apply the CRD of this checkout, and wait until it is served.

        `kubectl wait` can't do this. It fails at once while the conditions of a new CRD are null (Kubernetes #66439).
        """
        self.kubectl("apply", "--server-side", "--force-conflicts", "--filename", str(REPOSITORY / "crds"))
        wait_until(
            lambda: condition_of(self.request("GET", CRD_PATH), "Established").get("status") == "True",
            what="the CRD",
            timeout_seconds=60,
        )

    def create_namespace(self, name: str) -> None:
        """Create a namespace that admits only restricted pods."""
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.request("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})

    def helm(self, *words: str, seconds: float = 180) -> str:
        """Run helm and return its output; CommandFailed when it fails."""
        return run("helm", *words, environ=self._environ, timeout_seconds=seconds)

    def apply(self, manifest: Manifest, *, namespace: str) -> None:
        """Apply a manifest, as `kubectl apply` does."""
        self.kubectl("apply", "--filename", "-", namespace=namespace, stdin=json.dumps(manifest))

    def apply_secret(self, name: str, entries: Mapping[str, str], *, namespace: str) -> None:
        """Create a Secret, or set these entries in it."""
        manifest = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": entries}
        self.apply(manifest, namespace=namespace)

    def get(self, kind: str, name: str, *, namespace: str) -> Manifest:
        """Return an object."""
        found: Manifest = json.loads(self.kubectl("get", kind, name, "--output", "json", namespace=namespace))
        return found

    def exists(self, kind: str, name: str, *, namespace: str) -> bool:
        """Return whether there is such an object."""
        return bool(self.kubectl("get", kind, name, "--ignore-not-found", "--output", "name", namespace=namespace))

    @contextmanager
    def clients(
        self, pods: Sequence[Pod], *, namespace: str, port: int = DATA_PORT, credentials: Credentials = ANONYMOUS
    ) -> Iterator[list[ReplicaClient]]:
        """Yield a client of each pod: to its address inside a testbed, elsewhere through `kubectl port-forward`."""
        with ExitStack() as stack:
            addresses = [stack.enter_context(self.address(pod, port, namespace=namespace)) for pod in pods]
            yield [stack.enter_context(ReplicaClient(*address, credentials)) for address in addresses]

    @contextmanager
    def address(self, pod: Pod, port: int, *, namespace: str) -> Iterator[tuple[str, int]]:
        """Yield the host and port at which this process can reach a pod's port."""
        if self.environment.testbed:
            yield pod.ip, port
            return
        words = ("kubectl", "--namespace", namespace, "port-forward", f"pod/{pod.name}", f":{port}")
        with subprocess.Popen(words, env=self._environ, stdout=subprocess.PIPE, text=True) as forward:
            try:
                assert forward.stdout
                announced = forward.stdout.readline()
                match = re.search(r"127\.0\.0\.1:(\d+) ->", announced)
                assert match, f"kubectl port-forward to {pod.name} said {announced!r}"
                yield "127.0.0.1", int(match.group(1))
            finally:
                forward.terminate()


def image_settings(image: str) -> list[str]:
    """Return the helm arguments that select this image (`repository:tag` or `repository@digest`)."""
    repository, at, digest = image.partition("@")
    if at:
        return ["--set", f"image.repository={repository}", "--set", f"image.digest={digest}"]
    repository, _, tag = image.rpartition(":")
    return ["--set", f"image.repository={repository}", "--set", f"image.tag={tag}"]


def condition_of(resource: Manifest, kind: str) -> Manifest:
    """Return a resource's condition of this type; empty when it has none yet."""
    conditions: list[Manifest] = resource.get("status", {}).get("conditions") or []
    return next((condition for condition in conditions if condition["type"] == kind), {})


def parse_pod(pod: Manifest) -> Pod:
    """Return the summary of a pod's manifest."""
    status = pod.get("status", {})
    containers = status.get("containerStatuses", [])
    return Pod(
        name=pod["metadata"]["name"],
        uid=pod["metadata"]["uid"],
        ip=status.get("podIP", ""),
        is_ready=any(c["type"] == "Ready" and c["status"] == "True" for c in status.get("conditions", [])),
        is_terminating="deletionTimestamp" in pod["metadata"],
        restarts=sum(container["restartCount"] for container in containers),
    )
