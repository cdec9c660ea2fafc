"""Memory, latency and API requests of an operator with many stores.

The variable STORES sets the number of stores. The limits are wide, so that the test passes on a busy machine. No pod is
scheduled, so each store gets a pass every 5 seconds.
"""

import asyncio
import os
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from pathlib import Path
from statistics import median

import pytest
import pytest_asyncio
from confluent_kafka.admin import AdminClient

from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import KubeApi, build_store, condition, until
from tests.support.cluster.live_store import NO_NODE
from tests.support.operator.process import Running, running
from tools.environment import Environment

pytestmark = [pytest.mark.asyncio, pytest.mark.timeout(900)]

STORES = int(os.environ.get("STORES", "100"))
AT_ONCE = 16
LIMIT_MIB = 512
"""The memory limit of the chart."""

RESYNC_SECONDS = 15
LATENCY_SECONDS = 30
REQUESTS_PER_MINUTE = 60
WINDOW_SECONDS = 60 if "STORES" in os.environ else 6


@pytest_asyncio.fixture
async def names(environment: Environment, namespace: str) -> AsyncIterator[list[str]]:
    """Names of the stores. Their topics are deleted afterwards."""
    names = [f"store-{number}" for number in range(STORES)]
    yield names
    kafka = AdminClient({"bootstrap.servers": environment.kafka})
    topics = [topic for topic in kafka.list_topics(timeout=10).topics if topic.startswith(f"{namespace}.")]
    if topics:
        for deleted in kafka.delete_topics(topics, operation_timeout=60).values():
            await asyncio.to_thread(deleted.result, 90)


@pytest.mark.slow
async def test_many_stores_stay_within_the_limits_of_memory_latency_and_requests(
    cluster: Cluster,
    environment: Environment,
    api: KubeApi,
    namespace: str,
    names: list[str],
    record_property: Callable[[str, object], None],
) -> None:
    async with running(environment.kubeconfig, namespaces=namespace, resync_seconds=RESYNC_SECONDS) as operator:
        await until(operator.is_ready, what="a ready operator")
        began = time.monotonic()
        await at_once(create(api, environment, namespace, name) for name in names)
        created = time.monotonic() - began

        async def count_bound() -> int:
            stores = await api.list("SharedLogKV", namespace)
            return sum(condition(store, "TopicReady").get("status") == "True" for store in stores)

        async def are_all_bound() -> bool:
            return await count_bound() == STORES

        await until(are_all_bound, what="every topic", timeout_seconds=600, every_seconds=2)
        bound = time.monotonic() - began
        for kind in ("Deployment", "Service"):
            assert len(await api.list(kind, namespace)) == STORES, kind

        latencies = [await scale(api, namespace, name) for name in names[:: max(1, STORES // 10)]]
        peak_mib = peak_of(operator)
        assert await operator.read_metric("reconcile_errors_total") == 0
        assert (await operator.get("/healthz"))[0] == 200

    figures = {
        "created_seconds": round(created, 1),
        "bound_seconds": round(bound, 1),
        "median_latency_seconds": round(median(latencies), 2),
        "worst_latency_seconds": round(max(latencies), 2),
        "peak_mib": round(peak_mib),
        **await measure_idle(environment, namespace),
    }
    print(figures)
    for name, value in figures.items():
        record_property(name, value)
    assert max(peak_mib, figures["restart_peak_mib"]) < LIMIT_MIB, figures
    assert median(latencies) < LATENCY_SECONDS, figures
    # A window shorter than a minute has the same limit. One request per pass would exceed it.
    assert figures["idle_requests"] <= REQUESTS_PER_MINUTE, figures


async def measure_idle(environment: Environment, namespace: str) -> dict[str, float]:
    """Start two operators with a Lease, as the chart does. Measure the first window in which no store changes."""
    options = {"namespaces": namespace, "resync_seconds": RESYNC_SECONDS, "lease": f"{namespace}/operator"}
    async with running(environment.kubeconfig, **options) as one, running(environment.kubeconfig, **options) as two:

        async def count(name: str, **labels: str) -> float:
            return await one.read_metric(name, **labels) + await two.read_metric(name, **labels)

        async def has_seen_all_stores() -> bool:
            # Each store reads its Secrets once, in its first complete pass.
            return await count("reconcile_total") >= 2 * STORES

        async def count_all() -> tuple[float, float, float]:
            return (
                await count("kube_requests_total", method="PATCH"),
                await count("kube_requests_total"),
                await count("kafka_requests_total", operation="describe_topics"),
            )

        async def measure() -> dict[str, float] | None:
            before = await count_all()
            await asyncio.sleep(WINDOW_SECONDS)
            writes, requests, passes = (new - old for new, old in zip(await count_all(), before, strict=True))
            return (
                None if writes else {"idle_seconds": WINDOW_SECONDS, "idle_requests": requests, "idle_passes": passes}
            )

        await until(has_seen_all_stores, what="two turns of each store", timeout_seconds=300, every_seconds=1)
        figures = await until(measure, what="a window without a write", timeout_seconds=300)
        return {**figures, "restart_peak_mib": round(max(peak_of(one), peak_of(two)))}


async def create(api: KubeApi, environment: Environment, namespace: str, name: str) -> None:
    await api.create(
        "SharedLogKV", build_store(namespace, name, servers=environment.kafka, replicas=1, podTemplate=NO_NODE)
    )


async def scale(api: KubeApi, namespace: str, name: str) -> float:
    """Scale a store, and return the seconds until its Deployment has changed."""
    began = time.monotonic()
    await api.patch("SharedLogKV", namespace, name, {"spec": {"replicas": 2}})

    async def follows() -> bool:
        deployment = await api.get("Deployment", namespace, name)
        return deployment is not None and deployment["spec"]["replicas"] == 2

    await until(follows, what=f"the Deployment of {name}", timeout_seconds=120)
    return time.monotonic() - began


async def at_once(jobs: Iterable[Awaitable[None]]) -> None:
    """Run the jobs, `AT_ONCE` at a time."""
    free = asyncio.Semaphore(AT_ONCE)

    async def run(job: Awaitable[None]) -> None:
        async with free:
            await job

    await asyncio.gather(*(run(job) for job in jobs))


def peak_of(operator: Running) -> float:
    """Return the peak memory of the process in MiB."""
    status = Path(f"/proc/{operator.process.pid}/status").read_text()
    found = re.search(r"^VmHWM:\s+(\d+) kB$", status, re.MULTILINE)
    assert found
    return int(found[1]) / 1024
