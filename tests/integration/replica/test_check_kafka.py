"""`sharedlogkv-replica check-kafka` on a real broker."""

import asyncio
import re
import signal
import socket
import subprocess
import sys
import uuid

import pytest

from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.kafka_check import checks
from sharedlogkv_replica.kafka_check.checks import KafkaCheck
from sharedlogkv_replica.kafka_check.results import Outcome, Result, judge_write_modes
from tests.support.eventually import eventually
from tests.support.kafka_check import build_target, list_failures, run_checks
from tests.support.log.kafka import KafkaCluster, KafkaSite
from tests.support.log.service_proxy import Api, Service, play
from tests.support.waiting import wait_until

COMMAND = (sys.executable, "-m", "sharedlogkv_replica", "check-kafka", "--timeout=60")


@pytest.fixture
def topic() -> str:
    return f"check-{uuid.uuid4().hex[:12]}"


def list_checks(output: str) -> list[str]:
    return re.findall(r"^(?:ok|warning) +(\w+(?: id)?) ", output, re.MULTILINE)


def test_a_good_kafka_passes_all_checks_and_keeps_no_topic(kafka_cluster: KafkaCluster) -> None:
    done = subprocess.run(
        [*COMMAND, kafka_cluster.bootstrap_servers, "--prefix=shop."], capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stderr) == (0, ""), done.stdout
    assert list_checks(done.stdout) == [
        "connection", "version", "coordinator", "create", "topic id", "alter", "settings", "copies", "write", "read",
        "fencing", "latency", "delete",
    ]  # fmt: skip
    assert done.stdout.count("will work") == 3
    [topic] = re.findall(r"shop\.sharedlogkv-check-\w+", done.stdout)
    wait_until(lambda: kafka_cluster.topic_id(topic) is None, what="the deletion", timeout_seconds=60)


def test_a_signal_ends_the_checks_with_a_report() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        command = [*COMMAND, f"127.0.0.1:{silent.getsockname()[1]}"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
            silent.settimeout(60)
            with silent.accept()[0]:
                process.send_signal(signal.SIGTERM)
                output, _ = process.communicate(timeout=60)
    assert (process.returncode, output.strip()) == (1, "The check was interrupted.")


@pytest.mark.asyncio
async def test_the_topic_is_deleted_after_an_interruption_during_its_creation(
    kafka_cluster: KafkaCluster, topic: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    create, results = checks.TopicAdmin.create, []

    async def interrupt_and_create(*arguments: object) -> None:
        running.cancel()
        await create(*arguments)

    monkeypatch.setattr(checks.TopicAdmin, "create", interrupt_and_create)
    check = KafkaCheck(build_target(kafka_cluster.bootstrap_servers, topic), report=results.append)
    running = asyncio.create_task(check.run())
    await asyncio.wait({running})
    await check.clean_up()
    assert running.cancelled()
    assert [result.check for result in results[-2:]] == ["coordinator", "delete"]
    assert list_failures(results) == {}
    await eventually(lambda: kafka_cluster.topic_id(topic) is None, timeout_seconds=60)


@pytest.mark.asyncio
async def test_an_existing_topic_is_left_alone(site: KafkaSite) -> None:
    await site.produce([Entry(b"key", b"value")])
    topic_id = site.cluster.topic_id(site.topic)
    results = await run_checks(build_target(site.cluster.bootstrap_servers, site.topic))
    assert list(list_failures(results)) == ["create"]
    assert "exists, and is left alone" in list_failures(results)["create"]
    assert (site.cluster.topic_id(site.topic), site.cluster.stable_end(site.topic)) == (topic_id, 1)


@pytest.mark.asyncio
async def test_the_fence_is_tested_although_the_settings_fail(kafka_cluster: KafkaCluster, topic: str) -> None:
    with play(
        Service("hiding", hidden=frozenset({"min.compaction.lag.ms"})), kafka_cluster.bootstrap_servers
    ) as servers:
        results = {result.check: result for result in await run_checks(build_target(servers, topic))}
    assert (results["settings"].outcome, results["fencing"].outcome) == (Outcome.FAILED, Outcome.OK)
    assert "former leader" in results["fencing"].text


@pytest.mark.asyncio
async def test_a_broker_without_transactions_rules_out_only_a_leader(kafka_cluster: KafkaCluster, topic: str) -> None:
    with play(Service("plain", versions={Api.FIND_COORDINATOR: None}), kafka_cluster.bootstrap_servers) as servers:
        results = await run_checks(build_target(servers, topic))
    assert judge_write_modes(results) == [
        "writeMode Leader will not work (version, coordinator)",
        "writeMode Leaderless will work",
        "writeMode ReadOnly will work",
    ]
    assert str(results[-1]).startswith("ok       delete")


@pytest.mark.asyncio
async def test_a_refused_creation_is_reported_in_the_brokers_words(kafka_cluster: KafkaCluster, topic: str) -> None:
    with play(
        Service("no compaction", fixed=frozenset({"cleanup.policy"})), kafka_cluster.bootstrap_servers
    ) as servers:
        results = await run_checks(build_target(servers, topic))
    assert re.search(r"INVALID_CONFIG: cleanup\.policy is not.*Kafka must accept one", list_failures(results)["create"])
    assert "delete" not in [result.check for result in results]


@pytest.mark.asyncio
async def test_without_a_broker_no_write_mode_works(topic: str) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        results: list[Result] = await run_checks(build_target(f"127.0.0.1:{closed.getsockname()[1]}", topic))
    assert "check the address" in list_failures(results)["connection"]
    assert {result.text for result in results[1:]} == {"needs: connection"}
    assert [line.endswith("will not work (connection)") for line in judge_write_modes(results)] == [True] * 3
