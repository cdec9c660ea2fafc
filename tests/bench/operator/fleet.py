"""The stores of the benchmark, with default settings, and all in one namespace."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from confluent_kafka.admin import AdminClient

from tests.bench.errors import BenchError
from tests.bench.operator.process import Operator
from tests.support.cluster.kubernetes import KubeApi, Manifest, build_store, condition, unique
from tests.support.eventually import eventually

NAMESPACE: Final = "fleet"
REPLICAS: Final = 3
_AT_ONCE: Final = 8
_EVERY_SECONDS: Final = 0.05
_WAIT_SECONDS: Final = 900


class Fleet:
    """Changes the stores of a namespace, and follows them and their Deployments with watches.

    Attributes:
        stores: The resources, by name.
        outages: The number of times that a store has stopped being Ready.
    """

    def __init__(self, api: KubeApi, kafka: str, namespace: str = NAMESPACE) -> None:
        self.stores: dict[str, Manifest] = {}
        self.outages = 0
        self._api = api
        self._kafka = kafka
        self._namespace = namespace
        self._deadlines: dict[str, tuple[int, float]] = {}  # of each Deployment, with the time of its first sight

    async def open(self) -> None:
        """Create the namespace, or read the stores that it has."""
        body = {"metadata": {"name": self._namespace}}
        status, answer = await self._api.request("POST", "/api/v1/namespaces", body=body)
        assert status in (201, 409), answer
        self.stores = {each["metadata"]["name"]: each for each in await self._api.list("SharedLogKV", self._namespace)}

    async def watch_stores(self) -> None:
        """Keep `stores` current until this task is cancelled."""
        async for change, store in self._api.watch("SharedLogKV", self._namespace):
            name = store["metadata"]["name"]
            self.outages += _is_ready(self.stores.get(name)) and not _is_ready(store)
            if change == "DELETED":
                del self.stores[name]
            else:
                self.stores[name] = store

    async def watch_deployments(self) -> None:
        """Note when an edit reaches a Deployment, until this task is cancelled."""
        async for _, deployment in self._api.watch("Deployment", self._namespace):
            name, deadline = deployment["metadata"]["name"], deployment["spec"]["progressDeadlineSeconds"]
            if name not in self._deadlines or self._deadlines[name][0] != deadline:
                self._deadlines[name] = deadline, time.monotonic()

    def count_running(self) -> int:
        """Return the number of stores that are not suspended."""
        return sum(not store["spec"]["suspend"] for store in self.stores.values())

    async def grow(self, size: int, operator: Operator) -> list[str]:
        """Create stores until there are `size`. Return their names when all stores are Ready."""
        names = [unique("store") for _ in range(size - len(self.stores))]
        manifests = (build_store(self._namespace, name, servers=self._kafka) for name in names)
        await _run_some_at_once(self._api.create("SharedLogKV", manifest) for manifest in manifests)
        await wait_for(lambda: len(self.stores) == size, operator, what=f"{size} stores")
        await self.await_ready(operator)
        return names

    async def await_ready(self, operator: Operator) -> None:
        """Wait until each store is Ready for its present spec."""
        await wait_for(lambda: not self._list_unready(), operator, what=lambda: f"Ready: {self._list_unready()[0]}")

    async def suspend(self, operator: Operator, *, is_suspended: bool) -> None:
        """Suspend or resume all stores, and wait until they are Ready."""
        names = [name for name, store in self.stores.items() if store["spec"]["suspend"] != is_suspended]
        await _run_some_at_once(self._patch(name, {"suspend": is_suspended}) for name in names)
        running = 0 if is_suspended else len(self.stores)
        await wait_for(lambda: self.count_running() == running, operator, what="the new specs")
        await self.await_ready(operator)

    async def time_edit(self, name: str, operator: Operator) -> float:
        """Return the seconds from sending an edit until a watch shows it in the Deployment. It replaces no pod."""
        deadline, began = self._deadlines[name][0] + 1, time.monotonic()
        await self._patch(name, {"rollout": {"progressDeadlineSeconds": deadline}})
        await wait_for(lambda: self._deadlines[name][0] == deadline, operator, what=f"the edit of {name}")
        return self._deadlines[name][1] - began

    async def time_topic_loss(self, name: str, operator: Operator) -> float:
        """Delete the topic of a store. Return the seconds until its status says so."""
        admin = AdminClient({"bootstrap.servers": self._kafka})
        (deleted,) = admin.delete_topics([f"{self._namespace}.{name}"]).values()
        await asyncio.to_thread(deleted.result, 60)
        began = time.monotonic()

        def read_reason() -> str:
            return condition(self.stores[name], "TopicReady")["reason"]

        await wait_for(lambda: read_reason() == "TopicLost", operator, what=lambda: f"TopicLost, not {read_reason()}")
        return time.monotonic() - began

    async def delete(self, names: Iterable[str], operator: Operator) -> None:
        """Delete stores. The garbage collector deletes their children."""
        for name in names:
            await self._api.delete("SharedLogKV", self._namespace, name)
            await wait_for(lambda name=name: name not in self.stores, operator, what=f"the deletion of {name}")

    async def list_warnings(self, names: Iterable[str]) -> dict[str, int]:
        """Return the number of Warning events of these stores, by reason."""
        path, wanted = f"/api/v1/namespaces/{self._namespace}/events", set(names)
        events = await self._api.call("GET", path, fieldSelector="type=Warning,involvedObject.kind=SharedLogKV")
        counts: dict[str, int] = {}
        for event in (event for event in events["items"] if event["involvedObject"]["name"] in wanted):
            count = event.get("series", event).get("count") or 1
            counts[event["reason"]] = counts.get(event["reason"], 0) + count
        return counts

    async def _patch(self, name: str, spec: Manifest) -> None:
        await self._api.patch("SharedLogKV", self._namespace, name, {"spec": spec})

    def _list_unready(self) -> list[tuple[str, Manifest]]:
        return [(name, condition(store, "Ready")) for name, store in self.stores.items() if not _is_ready(store)]


def _is_ready(store: Manifest | None) -> bool:
    ready = condition(store, "Ready")
    return ready.get("status") == "True" and ready["observedGeneration"] == store["metadata"]["generation"]


async def wait_for(is_reached: Callable[[], bool], operator: Operator, *, what: str | Callable[[], str]) -> None:
    """Wait for a state in this process.

    Raises:
        BenchError: The operator has ended, or the state was not reached in time.
    """

    def probe() -> bool:
        operator.check()
        return is_reached()

    try:
        await eventually(probe, timeout_seconds=_WAIT_SECONDS, every_seconds=_EVERY_SECONDS)
    except AssertionError as error:
        raise BenchError(f"not within {_WAIT_SECONDS} s: {what if isinstance(what, str) else what()}") from error


async def _run_some_at_once(jobs: Iterable[Awaitable[object]]) -> None:
    remaining = iter(jobs)

    async def work() -> None:
        for job in remaining:
            await job

    await asyncio.gather(*(work() for _ in range(_AT_ONCE)))
