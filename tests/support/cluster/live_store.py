"""A store on a real API server and a real Kafka, reconciled one pass at a time."""

from typing import Any

from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.core.model import saved_spec
from sharedlogkv_operator.core.topic.topic import CreateTopic, build_topic_config
from sharedlogkv_operator.reconcile.reconciler import Reconciler
from sharedlogkv_operator.reconcile.schedule import Result
from tests.support.cluster.kubernetes import KubeApi, build_store, condition, until
from tests.support.operator.objects import build_resource

Manifest = dict[str, Any]

CHILDREN = ("Deployment", "Service", "NetworkPolicy", "PodDisruptionBudget")
"""The kinds of a store's children, except for its Secrets."""

NO_NODE = {"nodeSelector": {"sharedlog.dev/nodes": "none"}}
"""A pod template that matches no node, so that no kubelet runs the pods or writes their status."""


class Store:
    """A SharedLogKV with its topic and its reconciler."""

    def __init__(
        self,
        api: KubeApi,
        reconciler: Reconciler,
        *,
        namespace: str,
        topic: str,
        servers: str,
        name: str = "store",
    ) -> None:
        self.api = api
        self.reconciler = reconciler
        self.namespace = namespace
        self.name = name
        self.topic = topic
        self.servers = servers

    async def create(
        self, *, topic: Manifest | None = None, servers: str = "", metadata: Manifest | None = None, **spec: Any
    ) -> Manifest:
        """Creates the store with unschedulable pods. `topic` and `metadata` are merged into the defaults."""
        fields = {"name": self.topic, "replicationFactor": 1, "minInSyncReplicas": 1, **(topic or {})}
        spec = {"podTemplate": NO_NODE, **spec, "topic": fields}
        store = build_store(self.namespace, self.name, servers=servers or self.servers, **spec)
        store["metadata"] |= metadata or {}
        return await self.api.create("SharedLogKV", store)

    async def change(self, **spec: Any) -> None:
        """Changes fields of its spec."""
        await self.api.patch("SharedLogKV", self.namespace, self.name, {"spec": spec})

    def beside(self, name: str, *, namespace: str = "") -> "Store":
        """Returns a second store with the same topic."""
        return Store(
            self.api,
            self.reconciler,
            namespace=namespace or self.namespace,
            topic=self.topic,
            servers=self.servers,
            name=name,
        )

    async def annotate(self, annotations: dict[str, str | None]) -> None:
        """Sets annotations. None removes an annotation."""
        change = {"metadata": {"annotations": annotations}}
        await self.api.patch("SharedLogKV", self.namespace, self.name, change)

    async def annotations(self) -> dict[str, str]:
        """Returns the store's annotations, without the operator's copy of the spec."""
        found: dict[str, str] = (await self.read())["metadata"].get("annotations", {})
        return {name: value for name, value in found.items() if name != saved_spec.ANNOTATION}

    async def delete(self) -> None:
        """Deletes the store. The garbage collector deletes its children."""
        await self.api.delete("SharedLogKV", self.namespace, self.name, propagationPolicy="Background")

    async def reconcile(self) -> Result:
        """Runs one pass."""
        return await self.reconciler.reconcile(self.namespace, self.name)

    async def read(self, kind: str = "SharedLogKV") -> Manifest:
        """Returns the store, or its child of this kind."""
        body = await self.api.get(kind, self.namespace, self.name)
        assert body is not None, f"there is no {kind}"
        return body

    async def condition(self, type_: str) -> tuple[str, str]:
        """A condition's status and reason."""
        found = condition(await self.read(), type_)
        return found["status"], found["reason"]

    async def message(self) -> str:
        """Returns the message of the Ready condition."""
        return str(condition(await self.read(), "Ready")["message"])

    async def bound_id(self) -> str:
        """Returns the id of the bound topic."""
        return str((await self.read())["status"]["topic"]["id"])

    async def children(self) -> set[str]:
        """Returns the kinds of the existing children."""
        return {kind for kind in CHILDREN if await self.api.get(kind, self.namespace, self.name) is not None}

    async def events(self) -> list[str]:
        """The reasons of its events."""
        events = await self.api.list("Event", self.namespace)
        store = {"kind": "SharedLogKV", "name": self.name}  # its children have the same name
        return [event["reason"] for event in events if event["involvedObject"].items() >= store.items()]

    async def exists(self) -> bool:
        """Returns True if the store exists."""
        return await self.api.get("SharedLogKV", self.namespace, self.name) is not None


async def add_topic(admin: ConfluentAdmin, name: str, **changes: str) -> str:
    """Creates a topic with the operator's settings and these changes. Returns its id."""
    spec = build_resource(spec={"topic": {"replicationFactor": 1, "minInSyncReplicas": 1}}).spec.topic
    settings = {**build_topic_config(spec), **{key.replace("_", "."): value for key, value in changes.items()}}
    await admin.create_topic(CreateTopic(name, 1, settings))
    found = await admin.describe_topic(name)
    assert found is not None

    async def has_leader() -> bool:
        return await admin.read_first_offset(name) is not None

    await until(has_leader, what=f"a leader of the topic {name}")
    return found.id


async def applied_mark(store: Store, kind: str) -> object:
    """Returns the operator's managedFields entry of a child. Only the operator's writes change it."""
    fields = (await store.read(kind))["metadata"]["managedFields"]
    (ours,) = [field for field in fields if field["manager"] == "sharedlogkv-operator"]
    assert ours["operation"] == "Apply"
    return ours


async def is_absent(admin: ConfluentAdmin, topic: str) -> bool:
    """Returns True if the topic does not exist."""
    return await admin.describe_topic(topic) is None


async def await_settings(admin: ConfluentAdmin, topic: str, settings: dict[str, str]) -> None:
    """Waits until the topic has these settings. A broker shows a change shortly after the controller confirms it."""

    async def has_settings() -> bool:
        found = await admin.describe_topic(topic)
        return found is not None and found.config.items() >= settings.items()

    await until(has_settings, what=f"the settings {settings}")


async def change_settings(admin: ConfluentAdmin, topic: str, settings: dict[str, str]) -> None:
    """Alters the topic, and waits until the broker shows the change."""
    await admin.alter_topic(topic, settings)
    await await_settings(admin, topic, settings)
