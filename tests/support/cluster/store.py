"""One `SharedLogKV` resource on a cluster, as a system test handles it."""

import base64
import random
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from typing import Any

import yaml

from tests.support.cluster.kubectl import DATA_PORT, Cluster, Manifest, Pod, condition_of, parse_pod
from tests.support.cluster.kubernetes import RESOURCES
from tests.support.credentials import ANONYMOUS, Credentials
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until
from tools.project import REPOSITORY

EVERY_SECONDS = 0.2
OPEN_AND_PLAIN: Manifest = {"access": {"mode": "Open"}, "tls": {"mode": "Disabled"}}
"""The fields of the spec for a data port without authentication and TLS."""


@dataclass(frozen=True, slots=True)
class Store:
    """A handle for a store, which need not exist yet.

    Attributes:
        cluster: The store's cluster.
        namespace: The store's namespace.
        name: The name of the resource.
        brokers: The number of Kafka brokers, which limits the replication factor.
    """

    cluster: Cluster
    namespace: str
    name: str
    brokers: int

    @property
    def topic(self) -> str:
        """The name of its topic."""
        return f"{self.namespace}.{self.name}"

    def apply(self, **spec: Any) -> None:
        """Apply the result of `build_manifest`."""
        self.cluster.apply(self.build_manifest(**spec), namespace=self.namespace)

    def build_manifest(self, **spec: Any) -> Manifest:
        """Return examples/minimal.yaml under this name, on this Kafka, with further fields of the spec."""
        manifest = yaml.safe_load((REPOSITORY / "examples/minimal.yaml").read_text())
        manifest["metadata"]["name"] = self.name
        manifest["spec"]["kafka"]["bootstrapServers"] = self.cluster.environment.kafka
        copies = {"replicationFactor": min(3, self.brokers), "minInSyncReplicas": min(2, self.brokers)}
        manifest["spec"] |= {**spec, "topic": {**copies, **spec.get("topic", {})}}
        return manifest

    def get(self) -> Manifest:
        """Return the resource."""
        return self.cluster.request("GET", f"{RESOURCES.format(namespace=self.namespace)}/{self.name}")

    def delete(self) -> None:
        """Delete the resource and wait until it and its children are gone."""
        self.cluster.kubectl("delete", "slkv", self.name, namespace=self.namespace)
        wait_until(
            lambda: not self.pods() and not self.cluster.exists("deployment", self.name, namespace=self.namespace),
            what=f"the children of {self.name} are gone",
            timeout_seconds=90,
            every_seconds=EVERY_SECONDS,
        )

    def await_ready(self, *, timeout_seconds: float = 120) -> Manifest:
        """Wait until the store is Ready for its present generation; return the resource."""

        def ready() -> Manifest:
            found = self.get()
            condition = condition_of(found, "Ready")
            assert condition.get("status") == "True", found.get("status")
            assert condition["observedGeneration"] == found["metadata"]["generation"], found["status"]
            return found

        what = f"store {self.name} is Ready"
        return wait_until(ready, what=what, timeout_seconds=timeout_seconds, every_seconds=EVERY_SECONDS)

    def pods(self) -> list[Pod]:
        """Return the replicas' pods sorted by name, including terminating pods."""
        selector = f"app.kubernetes.io/component=replica,sharedlog.dev/store={self.name}"
        found = self.cluster.request("GET", f"/api/v1/namespaces/{self.namespace}/pods?labelSelector={selector}")[
            "items"
        ]
        return sorted((parse_pod(pod) for pod in found), key=lambda pod: pod.name)

    def await_pods(self, count: int, *, timeout_seconds: float = 120) -> list[Pod]:
        """Wait for exactly `count` pods, all Ready and none terminating. Return them."""

        def settled() -> list[Pod]:
            pods = self.pods()
            assert len(pods) == count, pods
            assert all(pod.is_ready and not pod.is_terminating for pod in pods), pods
            return pods

        what = f"store {self.name} has {count} Ready pods"
        return wait_until(settled, what=what, timeout_seconds=timeout_seconds, every_seconds=EVERY_SECONDS)

    def warnings(self) -> list[str]:
        """Return the Warning events of the resource, each with its count. Events of its pods do not count."""
        selector = f"type=Warning,involvedObject.kind=SharedLogKV,involvedObject.name={self.name}"
        found = self.cluster.request("GET", f"/api/v1/namespaces/{self.namespace}/events?fieldSelector={selector}")
        return sorted(f"{each['reason']} ({each['count']}): {each['message']}" for each in found["items"])

    def credentials(self, port: int = DATA_PORT) -> Credentials:
        """Return the admin's current credentials. They are empty for the data port of an `OPEN_AND_PLAIN` store."""
        secret = self.cluster.request("GET", f"/api/v1/namespaces/{self.namespace}/secrets/{self.name}-admin")
        if port == DATA_PORT and base64.b64decode(secret["data"]["SLKV_URL"]).startswith(b"http:"):
            return ANONYMOUS
        return Credentials.from_admin_secret(secret)

    @contextmanager
    def clients(
        self, pods: Sequence[Pod] | None = None, *, port: int = DATA_PORT, credentials: Credentials | None = None
    ) -> Iterator[list[ReplicaClient]]:
        """Yield a client of each of the pods, or of every pod. The default credentials are the admin's."""
        pods = self.pods() if pods is None else pods
        credentials = credentials or self.credentials(port)
        with self.cluster.clients(pods, namespace=self.namespace, port=port, credentials=credentials) as clients:
            yield clients

    def through_service(
        self, credentials: Credentials | None = None
    ) -> Callable[[], AbstractContextManager[ReplicaClient]]:
        """Return a function that connects to the Service, or outside a testbed to a random Ready pod."""
        credentials = credentials or self.credentials()
        if self.cluster.environment.testbed:
            spec = self.cluster.get("service", self.name, namespace=self.namespace)["spec"]
            return lambda: ReplicaClient(spec["clusterIP"], spec["ports"][0]["port"], credentials)
        return lambda: self._some_ready_pod(credentials)

    def await_service(self, credentials: Credentials | None = None) -> None:
        """Wait until the Service answers. It gets its endpoints a moment after the store is Ready."""
        connect = self.through_service(credentials)

        def is_served() -> bool:
            with connect() as client:
                return client.get(b"any").status in (200, 404)

        wait_until(is_served, what="the Service has endpoints", timeout_seconds=60)

    @contextmanager
    def _some_ready_pod(self, credentials: Credentials) -> Iterator[ReplicaClient]:
        ready = [pod for pod in self.pods() if pod.is_ready and not pod.is_terminating]
        with self.clients([random.choice(ready)], credentials=credentials) as (client,):
            yield client
