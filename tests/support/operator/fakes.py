"""In-memory fakes of the operator's clients, with fault injection.

The fakes and the real clients pass the same tests: kube_contract.py and kafka_contract.py.
"""

import asyncio
import itertools
import pickle
import uuid
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from contextvars import ContextVar
from dataclasses import replace
from typing import Any

from msgspec import structs

from sharedlogkv.api.moves import MoveRequest
from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.status import ReplicaStatus, Successor
from sharedlogkv_operator.clients.kafka import KafkaAdmin, ListedTopic
from sharedlogkv_operator.core.access.access_file import Issuer
from sharedlogkv_operator.core.access.store_secrets import ReplicaLogin
from sharedlogkv_operator.core.children.manifests import REPLICAS_SELECTOR
from sharedlogkv_operator.core.constants import KEPT_LABEL
from sharedlogkv_operator.core.errors import (
    KafkaRefused,
    KafkaSettingsRefused,
    KafkaUnavailable,
    KubeRefused,
    KubeUnavailable,
    ReplicaUnreachable,
)
from sharedlogkv_operator.core.json_fields import get_object, get_objects
from sharedlogkv_operator.core.model.kafka_login import NO_LOGIN, StoreLogin
from sharedlogkv_operator.core.model.resource import Identity
from sharedlogkv_operator.core.topic.topic import CreateTopic, ObservedTopic
from sharedlogkv_operator.core.topic.topic_conflicts import read_pod_topics, read_store_topics
from tests.support.operator.crd import check_status, fill_defaults

Manifest = dict[str, Any]
Interfere = Callable[[str], None]
"""Called with `before NAME` and `after NAME` around each call; raises to inject a fault."""

BROKER_DEFAULTS = {
    "cleanup.policy": "delete",
    "min.insync.replicas": "1",
    "message.timestamp.type": "CreateTime",
    "unclean.leader.election.enable": "false",
    "delete.retention.ms": "86400000",
    "max.message.bytes": "1048588",
    "min.compaction.lag.ms": "0",
    "segment.ms": "604800000",
}


def never(_: str) -> None:
    """Inject no fault."""


def _copy(value):
    """Return a deep copy. With `copy.deepcopy`, copies took a fifth of the time of the operator's tests."""
    return pickle.loads(pickle.dumps(value))


def _merge(target, patch):
    for key, value in patch.items():
        if isinstance(value, Mapping):
            _merge(target.setdefault(key, {}), value)
        elif value is None:
            target.pop(key, None)
        else:
            target[key] = _copy(value)


def _refuse_second_controller(live, manifest):
    owners = [*get_objects(live, "metadata", "ownerReferences"), *get_objects(manifest, "metadata", "ownerReferences")]
    if len({owner["uid"] for owner in owners if owner.get("controller")}) > 1:
        raise KubeRefused("Only one reference can have Controller set to true")


def _keep_second_owners(live, new):
    """Add the references that a merge patch has set. Server-side apply keeps the items of other field managers."""
    applied = get_objects(new, "metadata", "ownerReferences")
    owners = get_objects(live, "metadata", "ownerReferences")
    if others := [owner for owner in owners if not owner.get("controller") and owner not in applied]:
        new["metadata"]["ownerReferences"] = [*applied, *_copy(others)]


class FakeKube:
    """A `KubeClient` with resource versions, generations, finalizers and garbage collection."""

    def __init__(self, interfere: Interfere = never) -> None:
        self.interfere = interfere
        self.resources: dict[tuple[str, str], Manifest] = {}
        self.children: dict[tuple[str, str, str], Manifest] = {}
        self.pods: list[Manifest] = []
        self.endpoint_slices: list[Manifest] = []
        self.replica_sets: list[Manifest] = []
        self.secrets: dict[tuple[str, str], Manifest] = {}
        self.secret_errors: dict[str, Exception] = {}  # raised by reads of the Secret with this name
        self.issuer = Issuer("https://cluster.example", ({"kty": "RSA", "kid": "1"},))
        self.service_accounts: dict[tuple[str, str], Manifest] = {}
        self.events: dict[str, Manifest] = {}
        self.refusing_namespaces: set[str] = set()  # served, but its resources may not be listed
        self.creation_time = "2026-01-01T00:00:00Z"  # of new CronJobs and Jobs
        self.version = (1, 34)
        self.calls: list[str] = []
        self.fresh_reads: list[str] = []
        self._cached = self
        self._prune: Callable[[Manifest], object] = lambda _: None
        self._read_specs: dict[tuple[str, int], Manifest] = {}  # by uid and generation
        self._versions = itertools.count(100)

    def put(self, body: Manifest) -> None:
        """Adds the resource, or replaces it."""
        metadata = body["metadata"]
        metadata["resourceVersion"] = str(next(self._versions))
        self._read_specs.pop((metadata["uid"], metadata["generation"]), None)
        self.resources[metadata["namespace"], metadata["name"]] = _copy(body)

    def put_secret(self, secret: Manifest) -> None:
        """Adds the Secret, or replaces it."""
        stored = self.secrets[secret["metadata"]["namespace"], secret["metadata"]["name"]] = _copy(secret)
        self._touch(stored)

    def change_spec(self, namespace: str, name: str, **changes: Any) -> None:
        """Changes fields of the resource's spec, as a user would."""
        body = self.resources[namespace, name]
        body["spec"].update(fill_defaults(body["spec"] | changes))
        self._prune(body["spec"])
        body["metadata"]["generation"] += 1
        self._touch(body)

    def install_crd(self, prune: Callable[[Manifest], object] = lambda _: None) -> None:
        """Install another CRD. `prune` removes the fields that it lacks from a spec."""
        self._prune = prune
        self._read_specs.clear()
        for body in self.resources.values():
            prune(body["spec"])

    def delete(self, namespace: str, name: str, *, now: str = "2026-01-01T00:00:00Z") -> None:
        """Deletes the resource, as a user would."""
        body = self.resources[namespace, name]
        body["metadata"]["deletionTimestamp"] = now
        self._touch(body)
        self._collect(body)

    def freeze_cache(self) -> None:
        """Make cached reads of children, pods and Secrets return the present state from now on."""
        self._cached = cached = FakeKube()
        cached.children, cached.pods, cached.secrets = _copy((self.children, self.pods, self.secrets))

    def put_service_account(self, namespace: str, name: str, *, audiences: str) -> None:
        """Adds a service account that allows tokens for these audiences. It has a new uid."""
        metadata = {"uid": f"uid-{next(self._versions)}", "annotations": {"sharedlog.dev/kafka-audiences": audiences}}
        self.service_accounts[namespace, name] = {"metadata": metadata}

    async def get_own_username(self) -> str:
        """See `KubeClient`."""
        return "system:serviceaccount:ops:operator"

    async def get_service_account(self, namespace: str, name: str) -> Manifest | None:
        """See `KubeClient`."""
        with self._call("get_service_account"):
            return _copy(self.service_accounts.get((namespace, name)))

    async def get_api_audiences(self, namespace: str, service_account: str) -> Sequence[str]:
        """See `KubeClient`."""
        return ["https://cluster.example"]

    async def request_token(self, namespace: str, service_account: str, audience: str, *, lifetime_seconds: int) -> str:
        """See `KubeClient`."""
        with self._call("request_token"):
            return f"{namespace} {service_account} {audience} {next(self._versions)}"

    async def get_cluster_name(self) -> str:
        """See `KubeClient`."""
        return "cluster"

    async def get_version(self) -> tuple[int, int]:
        """See `KubeClient`."""
        return self.version

    async def get_issuer(self) -> Issuer:
        """See `KubeClient`."""
        with self._read("get_issuer", fresh=True):
            return self.issuer

    async def get_resource(self, namespace: str, name: str, *, fresh: bool = False) -> Manifest | None:
        """See `KubeClient`."""
        with self._read("get_resource", fresh=fresh):
            if (body := self.resources.get((namespace, name))) is not None:
                self._count_direct_change(body)
            return _copy(body)

    def _count_direct_change(self, body: Manifest) -> None:
        """Raise the generation if a test has changed the stored spec in place. Only pruning leaves it unchanged."""
        metadata, spec = body["metadata"], body.get("spec")
        if self._read_specs.get((metadata["uid"], metadata["generation"]), spec) != spec:
            metadata["generation"] += 1
        self._read_specs[metadata["uid"], metadata["generation"]] = _copy(spec)

    async def list_resources(
        self, *, topics: Sequence[str] = (), require_all: bool = False, fresh: bool = False
    ) -> Sequence[Manifest]:
        """See `KubeClient`."""
        await asyncio.sleep(0)  # Let other tasks run, as a real request does.
        with self._read("list_resources", fresh=fresh):
            if self.refusing_namespaces and require_all:
                raise KubeRefused(f"forbidden in the namespace {min(self.refusing_namespaces)}")
            listed = [body for key, body in self.resources.items() if key[0] not in self.refusing_namespaces]
            return _copy([body for body in listed if not topics or not read_store_topics(body).isdisjoint(topics)])

    async def get_child(self, kind: str, namespace: str, name: str, *, fresh: bool = False) -> Manifest | None:
        """See `KubeClient`."""
        with self._read("get_child", fresh=fresh):
            return _copy((self if fresh else self._cached).children.get((kind, namespace, name)))

    async def get_secret(self, namespace: str, name: str, *, fresh: bool = False) -> Manifest | None:
        """See `KubeClient`."""
        with self._read("get_secret", fresh=fresh):
            if name in self.secret_errors:
                raise self.secret_errors[name]
            return _copy((self if fresh else self._cached).secrets.get((namespace, name)))

    async def apply_child(self, manifest: Manifest) -> Manifest:
        """See `KubeClient`; replaces the whole object, except a count that the autoscaler owns."""
        with self._call("apply_child"):
            metadata = manifest["metadata"]
            key = (manifest["kind"], metadata["namespace"], metadata["name"])
            old = self.children.get(key)
            new = _copy(manifest)
            kept = old["metadata"] if old else {"uid": f"uid-{next(self._versions)}", "generation": 0}
            new["metadata"] |= {"uid": kept["uid"], "generation": kept["generation"]}
            if new["kind"] in ("CronJob", "Job"):
                new["metadata"]["creationTimestamp"] = kept.get("creationTimestamp", self.creation_time)
            if old is not None:
                new["metadata"]["resourceVersion"] = kept["resourceVersion"]
                if "status" in old:
                    new["status"] = old["status"]
                _refuse_second_controller(old, new)
                _keep_second_owners(old, new)
                if KEPT_LABEL in kept.get("labels", {}):  # set by a merge patch, too
                    new["metadata"]["labels"][KEPT_LABEL] = kept["labels"][KEPT_LABEL]
                if "paused" in old.get("spec", {}):  # set by a merge patch, which is another field manager
                    new["spec"]["paused"] = old["spec"]["paused"]
                    new["metadata"]["labels"] |= {
                        key: value for key, value in kept["labels"].items() if key.endswith("-pause")
                    }
            if new["kind"] == "Deployment" and "replicas" not in new["spec"]:
                fields = old["metadata"].get("managedFields") if old else None
                if fields:
                    new["metadata"]["managedFields"] = fields
                # Like the API server, reset the count to 1 if no field manager owns it.
                new["spec"]["replicas"] = old["spec"]["replicas"] if old and fields else 1
            if old is None or new.get("spec") != old.get("spec"):
                new["metadata"]["generation"] += 1
            if new != old:
                self._touch(new)
                self.children[key] = new
            return _copy(new)

    async def dry_run_child(self, manifest: Manifest) -> Manifest:
        """See `KubeClient`."""
        with self._call("dry_run_child"):
            live = self.children.get(("Deployment", manifest["metadata"]["namespace"], manifest["metadata"]["name"]))
            selector = live and live.get("spec", {}).get("selector")
            if manifest["kind"] == "Deployment" and selector and selector != manifest["spec"]["selector"]:
                raise KubeRefused("spec.selector: field is immutable")
            return _copy(manifest)

    async def list_secrets(self, namespace, selector):
        """See `KubeClient`."""
        with self._read("list_secrets", fresh=True):
            return select(
                [each for each in self.secrets.values() if each.get("metadata", {}).get("labels")], namespace, selector
            )

    async def write_secret(self, manifest: Manifest, *, replaces: Mapping[str, Any] | None) -> Manifest:
        """See `KubeClient`."""
        with self._call("write_secret"):
            key = (manifest["metadata"]["namespace"], manifest["metadata"]["name"])
            if self.secrets.get(key) != replaces:
                raise KubeUnavailable("the object has been modified")
            if replaces is not None and replaces.get("immutable"):
                raise KubeRefused("field is immutable when `immutable` is set")
            _refuse_second_controller(replaces or {}, manifest)
            uid = replaces["metadata"].get("uid") if replaces else str(uuid.uuid4())
            stored = {"metadata": _copy(replaces["metadata"])} if replaces else {}  # it has other managers
            _merge(stored, {**manifest, "metadata": {**manifest["metadata"], "uid": uid}})
            _keep_second_owners(replaces or {}, stored)
            self.put_secret(stored)
            return _copy(self.secrets[key])

    async def delete_child(self, kind: str, namespace: str, name: str, *, uid: str, orphan: bool = False) -> None:
        """See `KubeClient`."""
        with self._call("delete_child"):
            child = self._find(kind, namespace, name)
            if child is None:
                return
            if child["metadata"]["uid"] != uid:
                raise KubeUnavailable("the uid in the precondition does not match")
            if kind == "SharedLogKV":
                self.delete(namespace, name)
            else:
                self.remove(child, orphan=orphan)

    async def merge_patch(self, kind, namespace, name, patch):
        """See `KubeClient`."""
        with self._call("merge_patch"):
            found = self._find(kind, namespace, name)
            if found is None:
                return
            version = found["metadata"].get("resourceVersion")
            if patch.get("metadata", {}).get("resourceVersion", version) != version:
                raise KubeUnavailable("the object has been modified")
            spec = _copy(found.get("spec"))
            _merge(found, patch)
            if kind == "SharedLogKV" and found["spec"] != spec:
                found["metadata"]["generation"] += 1
            self._touch(found)

    def _find(self, kind, namespace, name):
        if kind == "SharedLogKV":
            return self.resources.get((namespace, name))
        if kind == "Secret":
            return self.secrets.get((namespace, name))
        for item in {"Pod": self.pods, "ReplicaSet": self.replica_sets}.get(kind, ()):
            if (item["metadata"]["namespace"], item["metadata"]["name"]) == (namespace, name):
                return item
        return self.children.get((kind, namespace, name))

    def remove(self, owner, *, orphan):
        """Remove an object, and remove or orphan its dependents. A dependent with another existing owner stays."""
        self.children = {key: child for key, child in self.children.items() if child is not owner}
        self.secrets = {key: secret for key, secret in self.secrets.items() if secret is not owner}
        self.replica_sets = [item for item in self.replica_sets if item is not owner]
        self.pods = [item for item in self.pods if item is not owner]
        self._collect_dependents(owner, [*self.replica_sets, *self.pods], orphan=orphan)
        if owner.get("kind") == "Secret":
            self._collect_dependents(owner, [*self.children.values(), *self.secrets.values()], orphan=orphan)

    def _collect_dependents(self, owner, objects, *, orphan):
        for item in objects:
            owners = get_objects(item, "metadata", "ownerReferences")
            others = [each for each in owners if "uid" not in each or each["uid"] != owner["metadata"].get("uid")]
            if len(others) < len(owners):
                if orphan or any(map(self._exists, others)):
                    item["metadata"]["ownerReferences"] = others
                    self._touch(item)
                else:
                    self.remove(item, orphan=False)

    def _exists(self, reference):
        objects = [*self.resources.values(), *self.children.values(), *self.secrets.values(), *self.replica_sets]
        return any(each.get("metadata", {}).get("uid") == reference.get("uid", "") for each in objects)

    async def list_pods(self, namespace: str, selector: str, *, fresh: bool = False) -> Sequence[Manifest]:
        """See `KubeClient`."""
        with self._read("list_pods", fresh=fresh):
            return select((self if fresh else self._cached).pods, namespace, selector)

    async def list_topic_pods(self, topic_id: str) -> Sequence[Manifest]:
        """See `KubeClient`."""
        with self._read("list_pods", fresh=True):
            return select([pod for pod in self.pods if topic_id in read_pod_topics(pod)], None, REPLICAS_SELECTOR)

    async def list_jobs(self, namespace: str, selector: str) -> Sequence[Manifest]:
        """See `KubeClient`."""
        with self._read("list_jobs", fresh=False):
            return select([job for key, job in self._cached.children.items() if key[0] == "Job"], namespace, selector)

    async def list_replica_sets(self, namespace: str, selector: str) -> Sequence[Manifest]:
        """See `KubeClient`."""
        with self._read("list_replica_sets", fresh=True):
            return select(self.replica_sets, namespace, selector)

    async def list_endpoint_slices(self, namespace: str, service: str) -> Sequence[Manifest]:
        """See `KubeClient`."""
        with self._read("list_endpoint_slices", fresh=True):
            return select(self.endpoint_slices, namespace, f"kubernetes.io/service-name={service}")

    async def annotate_pod(self, namespace: str, name: str, annotations: Mapping[str, str | None]) -> None:
        """See `KubeClient`."""
        with self._call("annotate_pod"):
            for pod in self.pods:
                if (pod["metadata"]["namespace"], pod["metadata"]["name"]) == (namespace, name):
                    kept = {**pod["metadata"].get("annotations", {}), **annotations}
                    pod["metadata"]["annotations"] = {key: value for key, value in kept.items() if value is not None}

    async def scale_deployment(self, deployment: Mapping[str, Any], replicas: int) -> None:
        """See `KubeClient`."""
        with self._call("scale_deployment"):
            metadata = deployment["metadata"]
            child = self.children.get(("Deployment", metadata["namespace"], metadata["name"]))
            if child is None or child["metadata"]["resourceVersion"] != metadata["resourceVersion"]:
                raise KubeUnavailable("the object has been modified")
            entry = {"manager": "sharedlogkv-autoscaler", "fieldsV1": {"f:spec": {"f:replicas": {}}}}
            if child["metadata"].get("managedFields") != [entry]:
                child["metadata"]["managedFields"] = [entry]
                self._touch(child)
            if child["spec"]["replicas"] != replicas:
                child["spec"]["replicas"] = replicas
                child["metadata"]["generation"] += 1
                self._touch(child)

    async def remove_annotation(self, identity: Identity, key: str, *, value: str) -> None:
        """See `KubeClient`."""
        with self._call("remove_annotation"):
            body = self.resources.get((identity.namespace, identity.name))
            if body is None:
                return
            metadata = body["metadata"]
            if metadata["uid"] != identity.uid or metadata.get("annotations", {}).get(key) != value:
                raise KubeRefused("testing a value failed")
            del metadata["annotations"][key]
            self._touch(body)

    async def patch_resource(self, identity: Identity, patch: Mapping[str, Any]) -> Manifest | None:
        """See `KubeClient`."""
        with self._call("patch_resource"):
            body = self.resources.get((identity.namespace, identity.name))
            if body is None:
                return None
            metadata, before = body["metadata"], _copy(body)
            if (metadata["uid"], metadata["resourceVersion"]) != (identity.uid, identity.resource_version):
                raise KubeUnavailable("the object has been modified")
            _merge(body, patch)
            self._prune(body["spec"])
            metadata["generation"] += body["spec"] != before["spec"]
            if body != before:
                self._touch(body)
            return _copy(body)

    async def write_status(
        self, identity: Identity, status: Mapping[str, object], *, if_unchanged: bool = False
    ) -> Manifest | None:
        """See `KubeClient`."""
        await asyncio.sleep(0)
        with self._call("write_status"):
            body = self.resources.get((identity.namespace, identity.name))
            if body is None:
                return None
            if body["metadata"]["uid"] != identity.uid:
                raise KubeRefused("the uid is another one")
            if identity.topic_id not in (None, get_object(body, "status", "topic").get("id")):
                raise KubeRefused("the topic is another one")
            if if_unchanged and body["metadata"]["resourceVersion"] != identity.resource_version:
                raise KubeUnavailable("the object has been modified")
            if body.get("status") != status:
                check_status(status)
                body["status"] = _copy(dict(status))
                self._touch(body)
            return _copy(body)

    async def write_finalizers(self, identity: Identity, finalizers: Sequence[str]) -> Manifest | None:
        """See `KubeClient`."""
        with self._call("write_finalizers"):
            body = self.resources.get((identity.namespace, identity.name))
            if body is None:
                return None
            metadata = body["metadata"]
            if (metadata["uid"], metadata["resourceVersion"]) != (identity.uid, identity.resource_version):
                raise KubeUnavailable("the object has been modified")
            metadata["finalizers"] = list(finalizers)
            self._touch(body)
            self._collect(body)
            return _copy(body)

    async def list_events(self, namespace, *, uid):
        """See `KubeClient`."""
        with self._read("list_events", fresh=True):
            return [_copy(each) for each in self.events.values() if each["involvedObject"].get("uid") == uid]

    async def post_event(self, event: Manifest) -> None:
        """See `KubeClient`."""
        with self._call("post_event"):
            name = event["metadata"]["name"]
            earlier = self.events.get(name)
            if earlier is None:
                self.events[name] = _copy(event)
            else:
                earlier["count"] += 1
                earlier["lastTimestamp"] = event["lastTimestamp"]

    def _read(self, name: str, *, fresh: bool) -> "_Interfered":
        if fresh:
            self.fresh_reads.append(name)
        return self._call(name)

    def _touch(self, body: Manifest) -> None:
        body["metadata"]["resourceVersion"] = str(next(self._versions))

    def _collect(self, body: Manifest) -> None:
        """Removes a deleted resource that no finalizer holds, and its children."""
        metadata = body["metadata"]
        if "deletionTimestamp" not in metadata or metadata.get("finalizers"):
            return
        del self.resources[metadata["namespace"], metadata["name"]]
        self._collect_dependents(body, [*self.children.values(), *self.secrets.values()], orphan=False)

    def _call(self, name: str) -> "_Interfered":
        self.calls.append(name)
        return _Interfered(self.interfere, name)


def select(objects: Sequence[Manifest], namespace: str | None, selector: str) -> list[Manifest]:
    wanted = dict(part.split("=") for part in selector.split(","))
    return [
        _copy(item)
        for item in objects
        if namespace in (None, item["metadata"]["namespace"]) and wanted.items() <= item["metadata"]["labels"].items()
    ]


class FakeKafka:
    """A Kafka cluster as a `KafkaAdmin`, and the `KafkaClusters` that lease it."""

    def __init__(self, *, brokers: int = 3, interfere: Interfere = never) -> None:
        self.brokers = brokers
        self.interfere = interfere
        self.topics: dict[str, ObservedTopic] = {}
        self.first_offsets: dict[str, int | None] = {}  # by topic id; None for a partition without a leader
        self.end_offsets: dict[str, int | None] = {}  # the same
        self.created = 0
        self.shows_topics = True  # False for a broker with outdated metadata
        self.is_absence_brief = False  # True if that does not last long enough to be believed
        self.defaults = BROKER_DEFAULTS
        self.may_describe_brokers = True
        self.creation_config: Mapping[str, str] = {}
        self.refuses: Callable[[Mapping[str, str]], str | None] = lambda _: None  # returns the message of a refusal
        self.ignored: set[str] = set()  # accepted without effect
        self.hidden: set[str] = set()  # not reported
        self.calls: list[str] = []
        self.logins: list[StoreLogin] = []
        self.cluster_ids: dict[str, str | None] = {}  # by bootstrap servers; other addresses have an id of their own
        self._servers = ContextVar("servers", default="")  # of the task's current `borrow`

    @asynccontextmanager
    async def borrow(self, bootstrap_servers: str, login: StoreLogin = NO_LOGIN) -> AsyncIterator[KafkaAdmin]:
        """See `KafkaClusters`."""
        with self._call("borrow"):
            self.logins.append(login)
        outer = self._servers.get()
        self._servers.set(bootstrap_servers)
        try:
            yield self
        finally:
            self._servers.set(outer)

    async def read_cluster_id(self) -> str | None:
        """See `KafkaAdmin`."""
        return self.cluster_ids.get(self._servers.get(), f"cluster-at-{self._servers.get()}")

    async def describe_topic(self, name: str, bound_id: str | None = None) -> ObservedTopic | None:
        """See `KafkaAdmin`."""
        await asyncio.sleep(0)
        with self._call("describe_topic"):
            if not self.shows_topics and self.is_absence_brief and bound_id is not None:
                raise KafkaUnavailable(f"a broker lacks topic {name}, which is not confirmed yet")
            if not self.shows_topics or (topic := self.topics.get(name)) is None:
                return None
            return self._hide(topic)

    async def list_topics(self, names: Sequence[str]) -> dict[str, ListedTopic]:
        """See `KafkaAdmin`."""
        await asyncio.sleep(0)
        with self._call("list_topics"):
            shown = {name: self.topics[name] for name in names if self.shows_topics and name in self.topics}
            return {
                name: ListedTopic(
                    self._hide(topic), self.first_offsets.get(topic.id, 0), self.end_offsets.get(topic.id, 0)
                )
                for name, topic in shown.items()
            }

    def _hide(self, topic: ObservedTopic) -> ObservedTopic:
        return replace(topic, config={key: value for key, value in topic.config.items() if key not in self.hidden})

    async def read_first_offset(self, name: str) -> int | None:
        """See `KafkaAdmin`."""
        with self._call("read_first_offset"):
            return self.first_offsets.get(self.topics[name].id, 0) if name in self.topics else None

    async def read_end_offset(self, name: str) -> int | None:
        """See `KafkaAdmin`."""
        with self._call("read_end_offset"):
            return self.end_offsets.get(self.topics[name].id, 0) if name in self.topics else None

    async def count_brokers(self) -> int:
        """See `KafkaAdmin`."""
        with self._call("count_brokers"):
            return self.brokers

    async def describe_topic_defaults(self) -> Mapping[str, str]:
        """See `KafkaAdmin`."""
        with self._call("describe_topic_defaults"):
            return self.defaults if self.may_describe_brokers else {}

    async def create_topic(self, wanted: CreateTopic) -> bool:
        """See `KafkaAdmin`."""
        with self._call("create_topic"):
            if wanted.name in self.topics:
                return False
            if wanted.replication_factor > self.brokers:
                raise KafkaSettingsRefused("INVALID_REPLICATION_FACTOR")
            config = {**self.defaults, **self._accept(wanted.config)}
            self.creation_config = wanted.config
            self.add_topic(wanted.name, replication_factor=wanted.replication_factor, config=config)
            return True

    async def alter_topic(self, name: str, settings: Mapping[str, str]) -> None:
        """See `KafkaAdmin`."""
        with self._call("alter_topic"):
            topic = self.topics[name]
            self.topics[name] = replace(topic, config={**topic.config, **self._accept(settings)})

    async def delete_topic(self, name: str, topic_id: str | None = None) -> None:
        """See `KafkaAdmin`."""
        with self._call("delete_topic"):
            if name in self.topics and topic_id in (None, self.topics[name].id):
                del self.topics[name]

    def build_acl_error(self, acls: Sequence[str], topic: str) -> KafkaRefused:
        """See `KafkaAdmin`."""
        return KafkaRefused(f"{' and '.join(acls)} on {topic}", reason=Reason.KAFKA_ACCESS_DENIED)

    def add_topic(self, name: str, *, replication_factor: int = 1, config: Mapping[str, str] = BROKER_DEFAULTS) -> str:
        """Add a topic without the operator, and return its id."""
        self.created += 1
        id_ = f"id-{self.created}"
        self.topics[name] = ObservedTopic(
            id=id_, partitions=1, replication_factor=replication_factor, config=dict(config)
        )
        return id_

    def limit_acls(self, name: str, *acls: str) -> None:
        """Restrict the user's ACLs on the topic."""
        self.topics[name] = replace(self.topics[name], acls=frozenset(acls))

    def _accept(self, settings: Mapping[str, str]) -> dict[str, str]:
        """Return the settings that take effect."""
        if unknown := set(settings) - set(BROKER_DEFAULTS):
            raise KafkaSettingsRefused(f"INVALID_CONFIG: Unknown topic config name: {', '.join(sorted(unknown))}")
        if message := self.refuses(settings):
            raise KafkaSettingsRefused(message)
        return {key: value for key, value in settings.items() if key not in self.ignored}

    def _call(self, name: str) -> "_Interfered":
        self.calls.append(name)
        return _Interfered(self.interfere, name)


class FakeReplicas:
    """A `ReplicaClient` that returns preset statuses and records requests."""

    def __init__(self) -> None:
        self.statuses: dict[str, ReplicaStatus] = {}
        self.transfers: list[tuple[str, str, str]] = []
        self.transfer_error = ""
        self.take_overs: list[tuple[str, str, str]] = []
        self.take_over_error = ""
        self.loss_reports: list[tuple[str, int]] = []
        self.loss_report_error = ""
        self.acceptances: list[str] = []
        self.acceptance_error = ""
        self.moves: list[tuple[str, MoveRequest]] = []
        self.successors: dict[str, Successor] = {}  # by address
        self.write_changes: list[tuple[str, bool]] = []  # the address, and True for a stop

    async def read_status(self, ip: str, login: ReplicaLogin) -> ReplicaStatus:
        """See `ReplicaClient`."""
        try:
            return self.statuses[ip]
        except KeyError:
            raise ReplicaUnreachable("its /status can't be read: nobody is there") from None

    async def transfer_leadership(self, ip: str, login: ReplicaLogin, *, to: str) -> None:
        """See `ReplicaClient`."""
        self.transfers.append((ip, to, login.token))
        if self.transfer_error:
            raise ReplicaUnreachable(self.transfer_error)

    async def take_over(self, ip: str, login: ReplicaLogin, *, store_id: str) -> None:
        """See `ReplicaClient`."""
        self.take_overs.append((ip, store_id, login.token))
        if self.take_over_error:
            raise ReplicaUnreachable(self.take_over_error)

    async def report_lost_revisions(self, ip: str, login: ReplicaLogin, *, through: int) -> None:
        """See `ReplicaClient`."""
        self.loss_reports.append((ip, through))
        if self.loss_report_error:
            raise ReplicaUnreachable(self.loss_report_error)

    async def accept_loss(self, ip: str, login: ReplicaLogin) -> None:
        """See `ReplicaClient`."""
        if self.acceptance_error:
            raise ReplicaUnreachable(self.acceptance_error)
        self.acceptances.append(ip)

    async def set_writes(self, ip: str, login: ReplicaLogin, *, stops: bool) -> None:
        """See `ReplicaClient`."""
        self.write_changes.append((ip, stops))
        if ip not in self.statuses:
            raise ReplicaUnreachable("nobody is there")
        self.statuses[ip] = structs.replace(self.statuses[ip], writes="Stopped" if stops else "Accepted")

    async def leave(self, ip: str, login: ReplicaLogin, *, successor: Successor, **_: object) -> None:
        """See `ReplicaClient`."""
        self.successors[ip] = successor

    async def move_clients(self, ip: str, login: ReplicaLogin, move: MoveRequest) -> None:
        """See `ReplicaClient`."""
        self.moves.append((ip, move))


class _Interfered:
    """Injects faults around a call. A fault after the call simulates a lost response."""

    def __init__(self, interfere: Interfere, name: str) -> None:
        self._interfere = interfere
        self._name = name

    def __enter__(self) -> None:
        self._interfere(f"before {self._name}")

    def __exit__(self, kind: object, *_: object) -> None:
        if kind is None:
            self._interfere(f"after {self._name}")
