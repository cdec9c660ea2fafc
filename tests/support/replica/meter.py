"""A meter that leaves the process alone, so that many replicas can run in the process of a test."""

import contextlib
from dataclasses import dataclass

from prometheus_client import CollectorRegistry

from sharedlogkv_replica.replication.resources.meter import Meter


@dataclass
class FixedMeter(Meter):
    """Reports the numbers that a test sets, and no CPU time. By default, memory is never short."""

    limit_bytes: int = 16 << 30
    used_bytes: int = 100 << 20

    def read_limit_bytes(self) -> int:
        return self.limit_bytes

    def read_used_bytes(self) -> int:
        return self.used_bytes

    def read_resident_bytes(self) -> int:
        return self.used_bytes

    def read_cpu_limit(self) -> float:
        return 1.0

    def read_thread_seconds(self) -> float:
        return 0.0

    def read_process_seconds(self) -> float:
        return 0.0

    def read_cpu_wait_seconds(self) -> float:
        return 0.0

    def read_age_seconds(self) -> float:
        return 0.0

    def add_metrics(self, registry: CollectorRegistry) -> None:
        pass

    def trim(self) -> None:
        pass

    def collect_garbage(self) -> None:
        pass

    def no_garbage_collection(self) -> contextlib.nullcontext[None]:
        return contextlib.nullcontext()
