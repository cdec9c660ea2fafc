"""The exposition of the metrics."""

import asyncio
import re

import pytest
from prometheus_client.parser import text_string_to_metric_families

from sharedlogkv.kafka.tokens import Outage
from sharedlogkv_replica.aio.file_reloader import FileReloader
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import LogRefused, PeerFault
from sharedlogkv_replica.log.memory import MemoryLog
from sharedlogkv_replica.metrics import Metrics, PeerCollector
from sharedlogkv_replica.peers.counters import PeerCounters
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.replication.leadership.write_router import WriteRouter, WriteRouterLimits
from sharedlogkv_replica.service.audit import AuditLog
from sharedlogkv_replica.service.counters import Histogram, ServiceCounters
from tests.support.eventually import eventually
from tests.support.log.memory import Fault, MemoryBroker
from tests.support.replica.app import build_replica
from tests.support.replica.http import serving
from tests.support.replica.peers import ScriptedLeader
from tests.support.replica.transactions import put


def peers() -> PeerCollector:
    router = WriteRouter(ScriptedLeader(), WriteRouterLimits(timeout_seconds=5), connect=None)
    answering = PeerCounters(open_connections=2)
    answering.failures[PeerFault.SECRET] += 1
    return PeerCollector(router, client_counters=PeerCounters(), server_counters=answering)


def parts() -> dict[str, object]:
    return {
        "loop_lag": Histogram(),
        "audit": AuditLog(),
        "reloader": FileReloader(),
    }


def exposed(write_mode: WriteMode = WriteMode.LEADERLESS) -> str:
    log = MemoryLog(MemoryBroker())
    replica = build_replica(log, write_mode=write_mode)
    http = PortCounters()
    http.count_response(b"GET", 404)
    service = ServiceCounters()
    service.write_seconds.observe(0.003)
    return Metrics(replica, http, service=service, **parts(), peers=peers()).exposition().decode()


def test_the_exposition_is_in_prometheus_text_format() -> None:
    families = {family.name: family for family in text_string_to_metric_families(exposed())}
    assert families["slkv_replica_ready"].samples[0].value == 0
    assert {sample.labels["reason"]: sample.value for sample in families["slkv_replica_readiness"].samples}[
        "Starting"
    ] == 1
    requests = families["slkv_replica_http_requests"].samples
    assert [(sample.labels, sample.value) for sample in requests] == [({"method": "GET", "status": "4xx"}, 1)]
    writes = {
        sample.labels.get("le"): sample.value for sample in families["slkv_replica_write_duration_seconds"].samples
    }
    assert (writes["0.0025"], writes["0.005"], writes["+Inf"]) == (0, 1, 1)


def test_what_peers_did_is_told_by_side_and_fault() -> None:
    families = {family.name: family for family in text_string_to_metric_families(exposed())}
    assert families["slkv_replica_peer_connections"].samples[0].value == 2
    failures = {
        (sample.labels["side"], sample.labels["fault"]): sample.value
        for sample in families["slkv_replica_peer_failures"].samples
    }
    assert (failures["server", "secret"], failures["client", "secret"]) == (1, 0)
    assert {fault for _, fault in failures} == {fault.value for fault in PeerFault}


def test_who_leads_is_told_by_a_replica_that_may_lead_and_by_no_other() -> None:
    families = {family.name: family for family in text_string_to_metric_families(exposed(WriteMode.LEADER))}
    roles = {sample.labels["role"]: sample.value for sample in families["slkv_replica_leader_role"].samples}
    assert roles == {"leader": 0, "candidate": 0, "follower": 1, "none": 0}
    assert families["slkv_replica_leader_term"].samples[0].value == -1
    assert "leader_role" not in exposed(WriteMode.LEADERLESS)


def test_the_duration_of_a_token_outage_is_exposed(monkeypatch: pytest.MonkeyPatch) -> None:
    assert "slkv_replica_log_token_unavailable_seconds 0.0" in exposed()
    monkeypatch.setattr(MemoryLog, "token_outage", Outage("no answer", 7))
    assert "slkv_replica_log_token_unavailable_seconds 7.0" in exposed()


def test_a_read_only_replica_has_no_metrics_of_writing() -> None:
    assert "queued_writes" not in exposed(WriteMode.READ_ONLY)


@pytest.mark.asyncio
@pytest.mark.parametrize("write_mode", [WriteMode.LEADER, WriteMode.LEADERLESS])
async def test_acknowledged_queued_and_failed_writes_are_counted_in_every_write_mode(write_mode: WriteMode) -> None:
    async with serving(write_mode=write_mode) as service:
        replica = service.replica
        metrics = Metrics(replica, service.counters, service=service.rules.counters, **parts())

        def value(name: str, **labels: str) -> float:
            for family in text_string_to_metric_families(metrics.exposition().decode()):
                for sample in family.samples:
                    if sample.name == f"slkv_replica_{name}" and sample.labels == labels:
                        return sample.value
            raise AssertionError(f"there is no metric {name}")

        for number in range(3):
            await replica.write(put(b"key", b"%d" % number))
        assert (value("committed_records_total"), value("committed_batches_total")) == (3, 3)

        service.broker.fault = Fault.UNREACHABLE
        in_flight = replica.write(put(b"a", b"1"))
        await eventually(lambda: value("queued_writes") == 0)
        queued = replica.write(put(b"b", b"1"))
        assert value("queued_writes") == 1
        service.broker.fault = None
        await asyncio.gather(in_flight, queued)
        assert (value("queued_writes"), value("committed_records_total")) == (0, 5)

        service.broker.fault = Fault.WRITE_REFUSED
        with pytest.raises(LogRefused):
            await replica.write(put(b"key", b"3"))
        assert value("failed_writes_total", outcome="refused") == 1
        assert value("committed_records_total") == 5


METRICS = sorted(set(re.findall(r"^# TYPE (slkv_\w+)", exposed(WriteMode.LEADER), re.MULTILINE)))
