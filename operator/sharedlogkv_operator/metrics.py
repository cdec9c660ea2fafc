"""The operator's Prometheus metrics. docs/reference/resource.md lists them."""

from collections.abc import Iterable, Mapping

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, generate_latest

from sharedlogkv_operator.core.autoscaler.decision import Rule
from sharedlogkv_operator.core.model.backup_status import Backup
from sharedlogkv_operator.core.model.conditions import Condition

PREFIX = "slkv_operator_"
DURATION_BUCKETS = (0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30)


class Metrics:
    """All metrics, in a registry of their own."""

    def __init__(self) -> None:
        self.registry = CollectorRegistry()
        self.leader = self._gauge("leader", "1 if this operator is active, 0 if it waits for the Lease.")
        self.store_condition = self._gauge(
            "store_condition",
            "1 for each current condition, by namespace, store, condition, status and reason.",
            "namespace",
            "store",
            "condition",
            "status",
            "reason",
        )
        self.last_backup_time = self._gauge(
            "store_last_backup_timestamp_seconds",
            "End of the last good backup, by namespace and store.",
            "namespace",
            "store",
        )
        self.last_backup_size = self._gauge(
            "store_last_backup_size_bytes",
            "Size of the last good backup, by namespace and store.",
            "namespace",
            "store",
        )

        self.reconciles = self._counter(
            "reconcile",
            "Completed passes and checks, by result: success, requeue (checked again soon), error.",
            "result",
        )
        self.reconcile_errors = self._counter("reconcile_errors", "Passes that failed and are repeated.")
        self.reconcile_seconds = Histogram(
            f"{PREFIX}reconcile_duration_seconds",
            "Duration of passes, without the checks of settled stores.",
            buckets=DURATION_BUCKETS,
            registry=self.registry,
        )

        self.topics_kept = self._counter(
            "topics_kept", "Stores with reclaimPolicy Delete that ended without deleting a topic."
        )

        self.queue_depth = self._gauge("workqueue_depth", "Stores that wait for a worker.")
        self.queue_adds = self._counter("workqueue_adds", "Times that a store was added to the queue.")
        self.queue_retries = self._counter("workqueue_retries", "Times that a store was delayed by a back-off.")
        self.queue_oldest_seconds = self._gauge("workqueue_oldest_seconds", "Longest wait of a store in the queue.")
        self.longest_running_seconds = self._gauge(
            "workqueue_longest_running_processor_seconds", "Duration of the longest pass in progress."
        )

        self.kube_requests = self._counter(
            "kube_requests",
            "Requests to the API server, by method and status (unreachable: no answer).",
            "method",
            "status",
        )
        self.kafka_requests = self._counter("kafka_requests", "Requests to Kafka, by operation.", "operation")
        self.kafka_failures = self._counter(
            "kafka_request_failures", "Failed or refused requests to Kafka, by operation.", "operation"
        )
        self.kafka_clients = self._gauge("kafka_clients", "Kafka clusters with an open client.")

        self.scaling_syncs = self._counter("scaling_syncs", "Times that the autoscaler has evaluated a store.")
        self.scaling_failures = self._counter("scaling_sync_failures", "Evaluations that failed and are repeated.")
        self.scalings = self._counter("scalings", "Changes of a number of replicas, by rule.", "rule")

        # Export these series from the start, so that `rate` sees their first increase.
        for rule in Rule:
            self.scalings.labels(rule.value)
        for result in ("success", "requeue", "error"):
            self.reconciles.labels(result)

    def count_kube_request(self, method: str, status: str) -> None:
        """Count a request to the API server."""
        self.kube_requests.labels(method, status).inc()

    def set_queue_gauges(self, depth: int, oldest_wait_seconds: float, longest_run_seconds: float) -> None:
        """Set the gauges of the work queue."""
        self.queue_depth.set(depth)
        self.queue_oldest_seconds.set(oldest_wait_seconds)
        self.longest_running_seconds.set(longest_run_seconds)

    def set_store_conditions(self, conditions_by_key: Mapping[str, Iterable[Condition]]) -> None:
        """Replace the conditions of all stores. A key is `namespace/name`."""
        self.store_condition.clear()
        for key, conditions in conditions_by_key.items():
            namespace, _, name = key.partition("/")
            for found in conditions:
                self.store_condition.labels(namespace, name, found.type, found.status.value, found.reason).set(1)

    def set_last_backups(self, backups_by_key: Mapping[str, Backup | None]) -> None:
        """Replace the last good backups of all stores. A key is `namespace/name`."""
        self.last_backup_time.clear()
        self.last_backup_size.clear()
        for key, backup in backups_by_key.items():
            if backup is not None:
                self.last_backup_time.labels(*key.split("/")).set(backup.completion_time.timestamp())
                if backup.size_bytes is not None:
                    self.last_backup_size.labels(*key.split("/")).set(backup.size_bytes)

    def render(self) -> bytes:
        """Return all metrics in Prometheus's text format."""
        return generate_latest(self.registry)

    def _counter(self, name: str, description: str, *labels: str) -> Counter:
        return Counter(PREFIX + name, description, labels, registry=self.registry)

    def _gauge(self, name: str, description: str, *labels: str) -> Gauge:
        return Gauge(PREFIX + name, description, labels, registry=self.registry)
