"""The measurements of one operator on the fleet. Each returns figures by name."""

import asyncio
import random
import statistics
import time
from dataclasses import dataclass
from typing import Final

from tests.bench.errors import BenchError
from tests.bench.operator.fleet import Fleet
from tests.bench.operator.played_replicas import PlayedReplicas
from tests.bench.operator.process import Operator
from tests.support.cluster.kubernetes import until

Figures = dict[str, float]

LOSSES: Final = 10
"""The number of deleted topics. A single deletion would only show when the next check happens to be due."""

_RESYNC_SECONDS: Final = 15
_SETTLE_SECONDS: Final = 6
"""The operator checks a changing store again after this time at most."""

_EDITS: Final = 15
_EDIT_PAUSE_SECONDS: Final = 0.4
_RESTART_SECONDS: Final = 600
_COUNTERS: Final = {
    "passes": "reconcile_duration_seconds_count",
    "completed_passes": 'reconcile_total{result="success"}',
    "failed_passes": "reconcile_errors_total",
    "kafka_requests": "kafka_requests_total",
    "kubernetes_requests": "kube_requests_total",
}


@dataclass(frozen=True, slots=True)
class Measurements:
    """An operator that has just started, and its fleet."""

    operator: Operator
    fleet: Fleet
    replicas: PlayedReplicas

    async def measure_creation(self, size: int) -> Figures:
        """Grow the fleet at once, and count the Warning events of the new stores."""
        await self.await_passes()
        began = time.monotonic()
        names = await self.fleet.grow(size, self.operator)
        seconds = time.monotonic() - began
        await asyncio.sleep(_SETTLE_SECONDS)
        if warnings := await self.fleet.list_warnings(names):
            print(f"Warning events of the new stores: {warnings}")
        return {
            "created_stores": len(names),
            "creation_seconds": seconds,
            "creation_mib": self.operator.read_memory_mib("VmRSS"),
            "creation_peak_mib": self.operator.read_memory_mib("VmHWM"),
            "creation_warnings": sum(warnings.values()),
        }

    async def measure_restart(self) -> Figures:
        """Measure from the start of the process until all stores have had a pass."""
        await self.await_passes()
        seconds = time.monotonic() - self.operator.started_at
        return {"restart_seconds": seconds, "restart_cpu_seconds": self.operator.read_cpu_seconds()}

    async def await_passes(self) -> None:
        """Wait until the operator has asked each running store, and has completed as many passes as there are stores.

        Each look at the metrics costs the operator CPU time for every store, so the looks are rarer in a large fleet.
        """
        size, asked = len(self.fleet.stores), set()
        running = self.fleet.count_running()
        await self.replicas.read_traffic()

        async def has_asked_all() -> bool:
            self.operator.check()
            asked.update((await self.replicas.read_traffic()).asked)
            return len(asked) >= running

        async def has_passed_all() -> bool:
            metrics = await self.operator.read_metrics()
            completed = metrics.add_up(_COUNTERS["completed_passes"])
            return metrics.add_up("leader") == 1 and min(metrics.count_stores(), completed) >= size

        await until(has_asked_all, what="a request to each store", timeout_seconds=_RESTART_SECONDS, every_seconds=0.1)
        seconds = max(0.1, size / 500)
        await until(
            has_passed_all, what="a pass of each store", timeout_seconds=_RESTART_SECONDS, every_seconds=seconds
        )

    async def measure_rest(self, seconds: float) -> Figures:
        """Measure a time in which nobody edits a store. The counts are for a minute.

        Raises:
            BenchError: A store was not Ready all the time.
        """
        await self.fleet.await_ready(self.operator)
        outages, warnings = self.fleet.outages, await self._count_warnings()
        await asyncio.sleep(_SETTLE_SECONDS)
        counts = await self._read_counts()
        began, cpu_seconds = time.monotonic(), self.operator.read_cpu_seconds()
        await asyncio.sleep(seconds)
        cpu_seconds, seconds = self.operator.read_cpu_seconds() - cpu_seconds, time.monotonic() - began
        rates = {name: 60 * (count - counts[name]) / seconds for name, count in (await self._read_counts()).items()}
        if self.fleet.outages != outages:
            raise BenchError(f"a store has stopped being Ready at rest: see {self.operator.log}")
        return {
            **rates,
            "cpu_percent": 100 * cpu_seconds / seconds,
            "rest_mib": self.operator.read_memory_mib("VmRSS"),
            "restart_peak_mib": self.operator.read_memory_mib("VmHWM"),
            "rest_warnings": await self._count_warnings() - warnings,
        }

    async def measure_edits(self) -> Figures:
        """Edit random stores, one after the other."""
        seconds = []
        for name in random.choices(list(self.fleet.stores), k=_EDITS):
            seconds.append(await self.fleet.time_edit(name, self.operator))
            await asyncio.sleep(_EDIT_PAUSE_SECONDS * random.uniform(0.5, 1.5))
        return {"edit_ms": 1000 * statistics.median(seconds), "longest_edit_ms": 1000 * max(seconds)}

    async def measure_topic_losses(self) -> Figures:
        """Delete some topics, and then replace their stores.

        The deletions are spread over one resync interval, because an operator may check all topics at the same moment.
        """
        size = len(self.fleet.stores)
        names = random.sample(list(self.fleet.stores), LOSSES)

        async def time_loss(number: int) -> float:
            await asyncio.sleep(number * _RESYNC_SECONDS / len(names))
            return await self.fleet.time_topic_loss(names[number], self.operator)

        seconds = await asyncio.gather(*map(time_loss, range(len(names))))
        await self.fleet.delete(names, self.operator)
        await self.fleet.grow(size, self.operator)
        return {"loss_seconds": statistics.median(seconds), "longest_loss_seconds": max(seconds)}

    async def _read_counts(self) -> Figures:
        metrics, traffic = await self.operator.read_metrics(), await self.replicas.read_traffic()
        counts = {name: metrics.add_up(metric) for name, metric in _COUNTERS.items()}
        return counts | {"replica_requests": traffic.requests, "replica_connections": traffic.connections}

    async def _count_warnings(self) -> int:
        return sum((await self.fleet.list_warnings(self.fleet.stores)).values())
