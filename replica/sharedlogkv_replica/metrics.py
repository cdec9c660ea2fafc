"""Prometheus metrics of `/metrics`.

`METRICS` has one line for each metric: its type, its name without the prefix `slkv_replica_`, its labels, and its help
text. `ETCD_METRICS` have no prefix. One function for each group of metrics reads the values.

The values come from plain counters of the other modules, at each scrape. So the code that counts does not depend on
Prometheus.

Outcomes:
    unknown: The write was sent and not acknowledged, so it may be in the log.
    unavailable: The log was unreachable, too many writes were waiting, or a Kafka quota demanded a long pause.
    refused: The replica has no permission to write to the log.
    too_large, store_full, over_quota: The write, the store or a prefix would exceed its limit.
    invalid: The lease does not exist, or a new lease has the id of an existing one.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import asdict, dataclass
from itertools import accumulate
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.file_reloader import FileReloader
from sharedlogkv_replica.aio.tls_server import TlsServer
from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.core.leadership.leader_view import Role
from sharedlogkv_replica.core.tenants.quotas import Quotas
from sharedlogkv_replica.errors import PeerFault
from sharedlogkv_replica.grpc_server.call import Method
from sharedlogkv_replica.grpc_server.status import CODE_NAMES
from sharedlogkv_replica.peers.counters import PeerCounters
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.replication.leadership.write_router import WriteRouter
from sharedlogkv_replica.replication.replica import COMPILED, VERSION, Replica
from sharedlogkv_replica.replication.resources.cgroup import read_cpu_limit
from sharedlogkv_replica.replication.start.donor import Result
from sharedlogkv_replica.replication.start.exchange import Failure
from sharedlogkv_replica.replication.tenants.quota_status import label_of
from sharedlogkv_replica.service.audit import AuditLog
from sharedlogkv_replica.service.counters import Histogram, ServiceCounters

if TYPE_CHECKING:
    from prometheus_client import Metric

METRICS: Final = """
gauge info{version,compiled,write_mode}: Always 1. `compiled` is `true` if the data path is compiled.
gauge ready: 1 while the replica answers data requests.
gauge readiness{reason}: 1 for the current reason why the replica is ready or not ready, 0 for all others.
gauge keys: Keys in the map.
gauge data_bytes: Size of the keys and values in the map, without the map's own overhead.
gauge size_bytes: Size of the store as its limit counts it: keys, values, 300 bytes a key, and 600 bytes a lease.
gauge max_bytes: Size limit of the store.
gauge quota_used_bytes{prefix}: Size of a quota's keys and leases, with 300 bytes a key.
gauge quota_limit_bytes{prefix}: Size that a quota allows.
counter quota_refusals{prefix}: Writes that this replica has refused because the quota had no room.
gauge leases: Leases of clients that have not ended.
gauge history_bytes: Approximate memory of the history, which serves watches and reads of past revisions.
gauge history_oldest_revision: Oldest revision from which a watch can begin.
gauge watches: Open watches and long polls.
counter watch_deliveries: Times that events were sent to a watch. One delivery may have several transactions.
counter watches_behind: Watches that were ended because the history no longer had their next events.
counter applied_records: Records applied to the map.
counter skipped_records: Records read from the log that are not data of users, such as barriers.
gauge left_out_records: Records of other programs that the map leaves out because of their keys.
gauge revision: Revision of the map: the number of the last change.
gauge position: The next offset to apply.
gauge log_beginning: The log's first offset. It rises only if records are deleted, not by compaction.
gauge log_end: The log's end when it was last seen: the offset of the next record.
gauge lag_records: Number of offsets between the map's position and the log's end.
gauge lag_seconds: Upper bound of the age of the oldest record not yet applied.
gauge log_unavailable_seconds: Seconds since the log stopped answering; 0 while it answers.
gauge log_token_unavailable_seconds: Seconds since the renewal of Kafka's access token began to fail; 0 while it works.
gauge open_transaction_seconds: Seconds for which another program's open transaction has held up the log; 0 without one.
counter foreign_records: Records that another program has written while a leader counts the changes.
gauge digest_differs: 1 while the map differs from the leader's digests, or is damaged.
gauge last_copy: 1 while the map may have data that the log has lost.
counter digest_differences{found_by}: Times that the map began to differ, by the check (`digest`, `recount`).
counter follower_starts: Times that the replica began to follow the log. More than 1: it has dropped a map.
counter apply_cpu_seconds: CPU time for fetching, decoding and applying records.
counter applied_bytes: Estimated size of the keys and values of the applied records.
counter fetch_wait_seconds: Time spent waiting for records from the log.
counter serve_cpu_seconds: CPU time for reads and watches, which more replicas would share.
counter write_cpu_seconds: CPU time for the writes of clients, and for leading.
counter cpu_wait_seconds: Time in which the replica had work, but its node or its limit gave it no CPU.
gauge cpu_limit: CPUs that the replica can use.
gauge shed_reads_ratio: Share of reads that are currently refused because of the map's lag, from 0 to 1.
gauge start_seconds{source}: Duration of the last start, or of the current one until now, by source (`peer`, `log`).
gauge start_progress_ratio: Lower bound of the part of the snapshot or the replay that is done, from 0 to 1.
counter start_fallbacks{reason}: Attempts to start from a snapshot that were given up, by reason.
counter snapshots_sent{result}: Snapshots for new replicas, by result (`complete`, `refused`, `aborted`).
counter log_snapshots: Snapshots that this replica has appended to the log.
counter log_snapshot_bytes: Bytes of these snapshots, and of those that it has given up.
gauge log_snapshot_writing: 1 while this replica appends a snapshot; otherwise 0.
gauge replay_records: Records applied by the last replay.
gauge replay_seconds: Duration of the last replay, or of the current one until now.
gauge replay_remaining_seconds: Estimated time until the replay has finished; 0 if there is none, or no estimate.
gauge cold_start_estimate_seconds: Estimated duration of a start without peers. Renewed hourly; 0 at first.
gauge waiting_reads: Reads that currently wait until the map is current enough.
gauge queued_writes: Writes that wait for a batch on this replica.
counter committed_batches: Batches with writes that the log has acknowledged.
counter committed_records: Writes that the log has acknowledged.
counter failed_writes{outcome}: Writes that the log has not acknowledged. Only those with `unknown` may be in the log.
counter quota_delayed_writes: Writes that have waited for the end of a pause that a Kafka quota demanded.
counter quota_refused_writes: Writes refused because a Kafka quota demanded a longer pause than they could wait.
counter barriers: Barriers requested for linearizable reads, and for reports about an unreachable leader.
counter forwarded_writes: Times that a write was sent to a leader on another replica.
counter forward_retries: Times that a write was sent again, to the same leader or to the next one.
counter forward_failures{outcome}: Writes that ended without a result of the leader, by outcome.
gauge forward_waiting_writes: Writes that wait for a leader, or for room on the way to it.
gauge forward_in_flight_writes: Writes sent to a leader on another replica, and not answered yet.
counter read_index_requests: Requests for a read index, sent to a leader on another replica.
counter read_index_failures: Read index requests that failed.
gauge peer_leader_connected: 1 while this replica is connected to a leader on another one.
gauge peer_connections: Replicas that are connected to this one.
counter peer_handshakes{side}: Connections on which both ends proved the secret, by side (`client`, `server`).
counter peer_failures{side,fault}: Connections that were not made, or cut, by side and fault.
counter peer_requests{side}: Requests between replicas, by side.
counter peer_sent_bytes{side}: Bytes to peers, by side.
counter peer_received_bytes{side}: Bytes from peers, by side.
gauge leader_role{role}: 1 for the replica's current role in the election, 0 for all others.
gauge leader_term: Term of the current leader: the offset of its claim; -1 without a leader.
gauge leader_lease_holds: 1 while this replica leads and its long lease is valid.
gauge leader_unreachable: 1 while the leader writes to the log, but this replica can't connect to it.
counter leader_changes: Times that this replica saw a new term begin.
counter leader_resignations: Times that this replica resigned as the leader.
gauge leader_in_doubt_batches: Sent batches whose outcome is not known yet.
gauge leader_append_age_seconds: Time since the current append or claim began; 0 if there is none.
counter leader_heartbeats: Heartbeats that the log has acknowledged.
counter leader_resolved_batches: Batches that the leader read from the log before it received an acknowledgement.
counter leader_writes_without_record{outcome}: Writes that the leader answered without appending a record, by outcome.
gauge idempotency_keys: Idempotency keys that the replica remembers.
counter log_appends: Calls to append a batch.
counter log_appended_bytes: Encoded size of the acknowledged batches.
counter log_failed_appends{outcome}: Appends that were not acknowledged, by outcome.
counter log_quota_throttled_appends: Appends after which Kafka has demanded a pause, because a quota was exceeded.
counter log_resends: Times that a batch was sent again because no acknowledgement had arrived.
counter log_producer_ids: Producer ids requested from Kafka. More than 1: the sequence of batches was interrupted.
counter log_abandoned_batches: Batches given up with an unknown outcome.
counter log_fenced_producers: Producer ids that were fenced, so that Kafka refuses their late batches.
counter log_claims: Attempts to claim the log as the leader.
counter log_failed_claims{outcome}: Failed attempts to claim the log, by outcome.
counter log_fence_tests: Tests whether the log refuses the batches of an earlier claim.
counter log_failed_fence_tests: Failed tests whether the log refuses the batches of an earlier claim.
counter log_write_outages: Times that writing to the log began to fail.
counter log_read_batches: Batches read from the log.
counter log_read_records: Records read from the log.
counter log_forged_records: Records of an encrypted topic left out because they are not authentic.
counter log_forged_replacements: Forged records that may replace a real one at the next compaction.
counter log_undecodable_records: Records skipped because they could not be decoded.
counter log_deleted_unread_offsets: Offsets skipped because their records were deleted before the replica read them.
counter log_quota_throttled_reads: Fetches after which Kafka has demanded a pause, because a quota was exceeded.
counter log_read_errors: Temporary errors of the Kafka client that reads the log.
counter log_read_outages: Times that reading the log began to fail.
counter log_queries: Requests for the log's id, offsets or settings.
counter log_query_failures: Failed requests for the log's id, offsets or settings.
gauge tls_certificate_expiry_timestamp_seconds{port}: Unix time at which the port's certificate expires.
gauge tls_certificate_lifetime_seconds{port}: Time from the start to the end of the certificate's validity.
counter tls_handshake_failures{port,reason}: Accepted connections that did not complete the TLS handshake.
counter file_reload_failures{files}: Failed attempts to load changed files. It grows while a file is broken.
counter http_requests{method,status}: Answered requests, by method and status class. An etcd call is a POST.
counter http_received_bytes: Bytes received from clients.
counter http_sent_bytes: Bytes sent to clients.
gauge http_connections: Open connections, without refused ones.
counter http_accepted_connections: Connections accepted, refused ones included.
counter http_refused_connections: Connections refused because too many were open.
counter http_moved_connections: Connections ended so that their clients move to another replica.
counter http_slow_client_aborts: Connections closed because the client did not read its responses.
gauge http_held_body_bytes: Size of the request bodies in memory.
counter http_overloads: Requests refused and connections ended for lack of memory, or after a long wait in a queue.
counter etcd_calls{method,code}: Ended calls of etcd's API, by gRPC or the JSON gateway, by method and status code.
counter etcd_keepalives: Keepalives of leases that were answered on streams of etcd's API.
gauge memory_used_bytes: Memory of the replica as its budget measures it.
gauge memory_limit_bytes: Memory that the replica may use.
gauge memory_shortage: How short of memory the replica is: 0 (not), 1 (mild), 2 (severe), 3 (critical) or 4 (exhausted).
gauge memory_transfer_bytes: Memory of incomplete requests and unread responses.
gauge memory_transfer_limit_bytes: Size of the transfers from which new ones wait or are refused.
histogram event_loop_lag_seconds: Time by which the event loop was late for a timer; 20 samples a second unless idle.
counter access_refusals{reason}: Requests that access control refused on any port for clients or admins, by reason.
counter audit_dropped_lines: Refusals that the audit log left out because of its rate limit.
counter shed_reads: Reads refused so that the map keeps up with the log.
counter slowed_writes: Writes that had to wait because of their caller's `writeBytesPerSecond`.
counter read_waits: Reads that had to wait for the map or for a read index.
counter read_timeouts: Reads that waited until their timeout.
histogram write_duration_seconds: Time from the complete request of a write to its response.
histogram read_wait_duration_seconds: Time from the request to the response, of reads that had to wait.
"""

ETCD_METRICS: Final = """
gauge etcd_server_has_leader: 1 if the replica is ready, and has heard of a leader within three leases.
gauge etcd_server_is_leader: 1 while this replica leads.
counter etcd_server_leader_changes_seen{replica}: etcd's name for `slkv_replica_leader_changes_total`.
gauge etcd_mvcc_db_total_size_in_bytes: etcd's name for `slkv_replica_size_bytes`.
gauge etcd_mvcc_db_total_size_in_use_in_bytes: The same size, because a store has no fragmentation.
gauge etcd_server_quota_backend_bytes: etcd's name for `slkv_replica_max_bytes`.
"""
"""The series of etcd that have a true counterpart. Only a replica with etcd's API has them."""

DECLARATIONS: Final = {
    name: (prefix + name, kind, labels.split(",") if labels else [], text)
    for prefix, table in (("slkv_replica_", METRICS), ("", ETCD_METRICS))
    for kind, name, labels, text in re.findall(r"(\w+) (\w+)(?:\{(.*)\})?: (.*)", table)
}
"""The full name, the type, the labels and the help text of each metric, by its short name."""

# A number, a histogram, or one number for each value of the label. Values of several labels form a tuple.
Value: TypeAlias = float | Histogram | Mapping[Any, float]


def _build_metrics(values: Mapping[str, Value]) -> Iterator["Metric"]:
    """Yield the metrics with these values, by name."""
    from prometheus_client import metrics_core  # noqa: PLC0415 # loaded after the start (`program.py`)

    for short_name, value in values.items():
        name, kind, labels, text = DECLARATIONS[short_name]
        if isinstance(value, Histogram):
            buckets = list(zip([*map(str, value.bounds), "+Inf"], map(float, accumulate(value.counts)), strict=True))
            yield metrics_core.HistogramMetricFamily(name, text, buckets=buckets, sum_value=value.total)
            continue
        family_type = metrics_core.GaugeMetricFamily if kind == "gauge" else metrics_core.CounterMetricFamily
        family = family_type(name, text, labels=labels)
        for label, number in value.items() if isinstance(value, Mapping) else [((), value)]:
            family.add_metric([label] if isinstance(label, str) else label, number)
        yield family


def _select(source: object, *names: str, prefix: str = "") -> dict[str, float]:
    """Return the attributes of `source` with these names, each under the name with the prefix."""
    return {prefix + name: getattr(source, name) for name in names}


def _read_replica(replica: Replica, service: ServiceCounters, http: PortCounters) -> dict[str, Value]:
    """Return the metrics of the map, of reads and of the HTTP server."""
    state, follower, readiness = replica.state, replica.follower, replica.readiness
    start, replay, now = follower.start, follower.replay, clock.monotonic()
    token_outage = replica.log.token_outage
    return {
        "info": {(VERSION, str(COMPILED).lower(), replica.write_mode.value): 1},
        "ready": readiness.ready,
        "readiness": {reason.value: reason is readiness.reason for reason in Reason},
        "keys": len(state.store),
        **_select(state.store, "data_bytes", "size_bytes", "max_bytes", "skipped_records"),
        "left_out_records": len(state.store.left_out),
        "leases": len(state.store.leases.granted),
        "history_bytes": replica.history.size_bytes,
        "history_oldest_revision": replica.history.oldest_revision,
        "watches": len(replica.watches),
        **_select(service, "watch_deliveries", "watches_behind"),
        "applied_records": state.records,
        "log_beginning": replica.log_monitor.beginning,
        "log_end": state.parts.lag.end,
        "lag_records": state.parts.lag.lag_records,
        "lag_seconds": follower.lag_seconds(clock.unix_ms()),
        "revision": replica.revision,
        **_select(state, "position", "foreign_records"),
        "log_unavailable_seconds": follower.log_unavailable_seconds,
        "log_token_unavailable_seconds": 0 if token_outage is None else token_outage.seconds,
        "open_transaction_seconds": follower.open_transaction.seconds,
        "digest_differs": state.digest_check.difference is not None,
        "last_copy": state.verdict.is_last_copy,
        "digest_differences": {check.value: count for check, count in replica.repairer.differences.items()},
        "follower_starts": follower.starts,
        **_select(state.load, "apply_cpu_seconds", "applied_bytes", "fetch_wait_seconds", "serve_cpu_seconds"),
        **_select(state.load, "write_cpu_seconds", "cpu_wait_seconds"),
        "cpu_limit": read_cpu_limit(),
        "shed_reads_ratio": replica.load_shedder.share,
        "start_seconds": {start.source.value: start.seconds},
        "start_progress_ratio": start.ratio or 0,
        "start_fallbacks": {failure.value: start.fallbacks[failure] for failure in Failure},
        "snapshots_sent": {result.value: replica.donor.results[result] for result in Result},
        "log_snapshots": replica.publisher.snapshots if replica.publisher else 0,
        "log_snapshot_bytes": replica.publisher.written_bytes if replica.publisher else 0,
        "log_snapshot_writing": replica.publisher is not None and replica.publisher.is_writing,
        "replay_records": replay.records if replay else 0,
        "replay_seconds": replay.elapsed(now) if replay else 0,
        "replay_remaining_seconds": (replay.remaining_seconds(now) if replay else None) or 0,
        "cold_start_estimate_seconds": replica.cold_start.seconds,
        "waiting_reads": len(state.offset_waiters) + len(state.revision_waiters),
        "http_requests": {(method, status): count for method, status, count in http.requests()},
        "http_connections": http.open_connections,
        **_select(http, "received_bytes", "sent_bytes", "held_body_bytes", "slow_client_aborts", prefix="http_"),
        **_select(
            http, "accepted_connections", "refused_connections", "moved_connections", "overloads", prefix="http_"
        ),
        **_select(service, "shed_reads", "slowed_writes", "read_waits", "read_timeouts"),
        "write_duration_seconds": service.write_seconds,
        "read_wait_duration_seconds": service.read_wait_seconds,
    }


def _read_writes(replica: Replica) -> dict[str, Value]:
    """Return the metrics of writes. A read-only replica has none."""
    committer, barrier_committer = replica.committer, replica.barrier_committer
    if committer is None or barrier_committer is None:
        return {}
    counters = committer.queue.counters
    return {
        "queued_writes": len(committer.queue) + committer.queue.held_writes,
        "committed_batches": counters.batches,
        "committed_records": counters.written,
        "failed_writes": _select(
            counters, "unavailable", "unknown", "refused", "too_large", "invalid", "store_full", "over_quota"
        ),
        "quota_delayed_writes": counters.throttle_delayed,
        "quota_refused_writes": counters.throttle_refused,
        "barriers": barrier_committer.barriers,
    }


def _read_quotas(quotas: Quotas) -> dict[str, Value]:
    """Return the metrics of the quotas of prefixes. `quota_delayed_writes` and the like are about Kafka's quotas."""
    by_label = {label_of(quota): quota for quota in quotas.all}
    return {
        "quota_used_bytes": {label: quota.used_bytes for label, quota in by_label.items()},
        "quota_limit_bytes": {label: quota.max_bytes for label, quota in by_label.items()},
        "quota_refusals": {label: quota.refusals for label, quota in by_label.items()},
    }


def _read_leader_mode(replica: Replica) -> dict[str, Value]:
    """Return the additional metrics of the write mode `Leader`. Other replicas have none."""
    leader_mode, view = replica.leader_mode, replica.leader_view
    if leader_mode is None:
        return {}
    election_driver, committer = leader_mode.election_driver, leader_mode.committer
    counters = committer.queue.counters
    return {
        "leader_role": {role.value: role is view.role for role in Role},
        "leader_term": -1 if view.term is None else view.term,
        "leader_lease_holds": election_driver.long_lease_holds(),
        "leader_unreachable": bool(leader_mode.unreachable_warning),
        "leader_changes": election_driver.leader_changes,
        **_select(committer, "resignations", "heartbeats", "append_age_seconds", prefix="leader_"),
        "leader_in_doubt_batches": len(committer.in_doubt),
        "leader_resolved_batches": committer.in_doubt.resolved,
        "leader_writes_without_record": {
            "repeated": counters.repeated,
            "condition_failed": counters.condition_failures,
            "unchanged": counters.unchanged,
            "request_mismatch": counters.mismatches,
        },
        "idempotency_keys": len(replica.window),
    }


def _read_etcd(methods: Collection[Method], service: ServiceCounters) -> dict[str, Value]:
    """Return the metrics of etcd's API. A method's label is its path without the package, such as `KV/Range`."""
    calls = {
        (method.path.rpartition(".")[2], CODE_NAMES[code]): count
        for method in methods
        for code, count in method.ended_calls.items()
    }
    return {"etcd_calls": calls, "etcd_keepalives": service.keepalives}


def _read_etcd_names(replica: Replica) -> dict[str, Value]:
    """Return `ETCD_METRICS`, so that a start, a restore and scaling raise none of the alerts of etcd's mixin.

    A map that is being filled has no size, because the mixin would extrapolate its growth. The mixin also takes the
    maximum of the members' counts of leader changes. If the oldest replica left, this maximum would fall, which looks
    like a restart and many new changes. The label `replica` keeps the counts apart.
    """
    readiness, store = replica.readiness, replica.store
    if replica.leader_mode is None or readiness.reason in (Reason.STARTING, Reason.REPLAYING):
        return {}
    values: dict[str, Value] = {
        "etcd_server_has_leader": readiness.ready and replica.has_leader(),
        "etcd_server_is_leader": replica.leader_view.role is Role.LEADER,
    }
    if readiness.ready and not replica.state.is_restoring:
        values |= {
            "etcd_server_leader_changes_seen": {replica.name: replica.leader_mode.election_driver.leader_changes},
            "etcd_mvcc_db_total_size_in_bytes": store.size_bytes,
            "etcd_mvcc_db_total_size_in_use_in_bytes": store.size_bytes,
            "etcd_server_quota_backend_bytes": store.max_bytes,
        }
    return values


def _read_tls(servers: Collection[TlsServer]) -> dict[str, Value]:
    """Return the metrics of the ports with TLS."""
    starts = {server.port_name: server.certificate.not_valid_before_utc.timestamp() for server in servers}
    ends = {server.port_name: server.certificate.not_valid_after_utc.timestamp() for server in servers}
    return {
        "tls_certificate_expiry_timestamp_seconds": ends,
        "tls_certificate_lifetime_seconds": {port: ends[port] - starts[port] for port in ends},
        "tls_handshake_failures": {
            (server.port_name, reason.value): count for server in servers for reason, count in server.failures.items()
        },
    }


@dataclass(frozen=True)
class PeerCollector:
    """Reads the metrics of the connections between replicas.

    Attributes:
        write_router: sends writes to the leader.
        client_counters: counters of the connections to leaders.
        server_counters: counters of the peer port.
    """

    write_router: WriteRouter
    client_counters: PeerCounters
    server_counters: PeerCounters

    def read(self) -> dict[str, Value]:
        """Return the metrics."""
        router, client = self.write_router, self.client_counters
        sides = {"client": client, "server": self.server_counters}
        return {
            "forwarded_writes": client.writes,
            "forward_retries": router.counters.retries,
            "forward_failures": _select(router.counters, "refused", "no_leader", "unknown", "failed"),
            "forward_waiting_writes": router.waiting_writes,
            "forward_in_flight_writes": router.in_flight_writes,
            "read_index_requests": client.read_indexes,
            "read_index_failures": client.read_index_failures,
            "peer_leader_connected": client.open_connections > 0,
            "peer_connections": self.server_counters.open_connections,
            "peer_handshakes": {side: counters.connections for side, counters in sides.items()},
            "peer_failures": {
                (side, fault.value): counters.failures[fault] for side, counters in sides.items() for fault in PeerFault
            },
            "peer_requests": {side: counters.requests for side, counters in sides.items()},
            "peer_sent_bytes": {side: counters.sent_bytes for side, counters in sides.items()},
            "peer_received_bytes": {side: counters.received_bytes for side, counters in sides.items()},
        }


@dataclass(frozen=True, eq=False)
class Metrics:
    """All metrics of one replica. `peers` is None if the replica has no peers."""

    replica: Replica
    http: PortCounters
    service: ServiceCounters
    loop_lag: Histogram
    audit: AuditLog
    reloader: FileReloader
    tls: Collection[TlsServer] = ()
    peers: PeerCollector | None = None
    etcd_methods: Collection[Method] = ()

    def collect(self) -> Iterator["Metric"]:
        """Return all metrics of the replica. The registry adds the metrics of the process and of Python."""
        values = _read_replica(self.replica, self.service, self.http) | _read_writes(self.replica)
        values |= _read_leader_mode(self.replica) | _read_quotas(self.replica.store.quotas) | _read_tls(self.tls)
        values |= {f"log_{name}": value for name, value in asdict(self.replica.log.counters).items()}
        values |= _select(self.replica.budget, "used_bytes", "limit_bytes", "shortage", prefix="memory_")
        values |= _select(self.replica.budget, "transfer_bytes", "transfer_limit_bytes", prefix="memory_")
        values["event_loop_lag_seconds"] = self.loop_lag
        values["access_refusals"] = {reason.value: count for reason, count in self.audit.refusals.items()}
        values["audit_dropped_lines"] = self.audit.dropped_lines
        values["file_reload_failures"] = self.reloader.failures
        if self.peers is not None:
            values |= self.peers.read()
        if self.etcd_methods:
            values |= _read_etcd(self.etcd_methods, self.service) | _read_etcd_names(self.replica)
        return _build_metrics(values)

    def exposition(self) -> bytes:
        """Return all metrics in Prometheus' text format, version 0.0.4."""
        import prometheus_client  # noqa: PLC0415 # loaded after the start (`program.py`)

        registry = prometheus_client.CollectorRegistry()
        registry.register(self)
        self.replica.state.meter.add_metrics(registry)
        return prometheus_client.generate_latest(registry)
