"""On each service, a store does what `check-kafka` has said. A proxy before the real broker plays the service."""

import asyncio
import re
import subprocess
import sys
import uuid
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import yaml

from sharedlogkv.kafka import topic_creation
from sharedlogkv_operator.core.model.conditions import ConditionStatus
from sharedlogkv_replica.core.records import Entry
from tests.support.log import kafka_services as services
from tests.support.log.kafka import KafkaCluster
from tests.support.log.service_proxy import Service, play
from tests.support.operator.running_store import RunningStore, run_store
from tests.support.operator.world import Manifest
from tools.project import REPOSITORY

MODES = ("Leader", "Leaderless", "ReadOnly")
READ_ONLY = ("ReadOnly",)
WORKS, UNSAFE, REFUSES = "will work", "can lose writes", "will not work"
DECLARATION = "--kafka-declared-config=min.insync.replicas=2,unclean.leader.election.enable=false"
IMPATIENT = {"podTemplate": {"env": [{"name": "SLKV_REPLICA_WRITE_TIMEOUT_SECONDS", "value": "0.1"}]}}
"""Shortens the wait of a put for a leader that never comes."""


@dataclass(frozen=True)
class Case:
    """A service, and its expected verdict.

    Attributes:
        service: the service.
        modes: the write modes that work safely.
        cause: the words with which `check-kafka` and a store refuse the other modes.
        options: further options of `check-kafka`.
        unsafe: the other modes in which a store writes, with `cause` as a warning.
    """

    service: Service
    modes: tuple[str, ...] = MODES
    cause: str = ""
    options: tuple[str, ...] = ()
    unsafe: tuple[str, ...] = ()


SERVICES = (
    Case(services.MSK),
    Case(services.OLD_MSK),
    Case(services.MSK_EXPRESS),
    Case(services.MSK_SERVERLESS, READ_ONLY, "min.compaction.lag.ms"),
    Case(services.CONFLUENT_CLOUD),
    Case(services.CONFLUENT_FREIGHT, READ_ONLY, "does not offer the request InitProducerId"),
    Case(services.GOOGLE),
    Case(services.EVENT_HUBS, (), "no topic id"),
    Case(services.AIVEN),
    Case(services.AUTOMQ),
    Case(services.OLD_REDPANDA, (), "no topic id"),
    Case(services.REDPANDA, READ_ONLY, "does not fence producers", (DECLARATION,), unsafe=("Leaderless",)),
    Case(services.WARPSTREAM),
    Case(services.BUFSTREAM),
    Case(services.TANSU, READ_ONLY, "keeps the writer's timestamps", unsafe=("Leader", "Leaderless")),
)

HIDING = replace(
    services.MSK_EXPRESS,
    name="A service that hides what it protects",
    hidden=frozenset({"min.insync.replicas", "unclean.leader.election.enable", "segment.ms"}),
    hides_broker_settings=True,
)
"""MSK Express may be such a service."""


def check_kafka(servers: str, *options: str) -> str:
    """Return the output of `check-kafka`."""
    command = (sys.executable, "-m", "sharedlogkv_replica", "check-kafka", "--timeout=60", "--prefix=demo.", *options)
    done = subprocess.run([*command, servers], capture_output=True, text=True, check=False)
    assert not done.stderr
    return done.stdout


def parse_verdicts(output: str) -> dict[str, str]:
    return dict(re.findall(rf"^writeMode (\w+) ({WORKS}|{REFUSES}|{UNSAFE}|.*)", output, re.MULTILINE))


def parse_spec(output: str) -> Manifest | None:
    found = re.search(r"^spec:.*", output, re.MULTILINE | re.DOTALL)
    return found and yaml.safe_load(found[0])["spec"]


async def put_and_get(store: RunningStore, mode: str) -> tuple[int, str]:
    """Return the answer to a failed put, or else to a get. A `ReadOnly` store gets no put."""
    if mode not in READ_ONLY and (answer := await store.request("PUT", "key", b"value"))[0] >= 300:
        return answer
    return await store.request("GET", "key")


async def try_store(spec: Manifest, case: Case, folder: Path) -> str:
    """Run a store until it is ready and serves a key, or until `Ready` and the failure of a request name the cause."""
    cause = case.cause
    async with run_store(spec, folder) as store:
        while True:
            ready, mode = await store.reconcile(), spec["writeMode"]
            if ready.status is ConditionStatus.TRUE and await put_and_get(store, mode) == (200, "value"):
                if store.topic_ready.reason == "WritesUnfenced" and cause in store.topic_ready.message:
                    return UNSAFE
                if mode not in case.unsafe:  # otherwise a later pass brings the warning
                    return WORKS
            has_refused = ready.status is ConditionStatus.FALSE and cause and cause in ready.message
            if has_refused and (not store.has_replica or cause in (await put_and_get(store, mode))[1]):
                return REFUSES


async def try_stores(spec: Manifest, topics: dict[str, str], case: Case, folder: Path) -> dict[str, str]:
    """Return what a store does in each write mode."""
    specs = {mode: spec | {"writeMode": mode, "topic": spec["topic"] | {"name": topics[mode]}} for mode in MODES}
    specs["Leader"] |= {} if "Leader" in (*case.modes, *case.unsafe) else IMPATIENT
    async with asyncio.TaskGroup() as tasks:
        trials = {mode: tasks.create_task(try_store(specs[mode], case, folder / mode)) for mode in MODES}
    return {mode: trial.result() for mode, trial in trials.items()}


@pytest.mark.parametrize("case", [*SERVICES, Case(HIDING, options=(DECLARATION,))], ids=lambda case: case.service.name)
def test_a_store_does_what_the_check_has_said(
    kafka_cluster: KafkaCluster, case: Case, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if case.service.ignored:  # The operator would wait in vain until the service reports such a setting.
        monkeypatch.setattr(topic_creation, "SPREAD_SECONDS", 0.0)
    expected = {mode: WORKS if mode in case.modes else REFUSES for mode in MODES} | dict.fromkeys(case.unsafe, UNSAFE)
    topics = {mode: f"demo.{uuid.uuid4().hex[:12]}" for mode in MODES}
    with play(case.service, kafka_cluster.bootstrap_servers) as servers:
        output = check_kafka(servers, *case.options)
        print(output)
        assert parse_verdicts(output) == expected
        assert case.cause in output
        spec = parse_spec(output)
        assert (spec and spec.get("writeMode", "Leader")) == next(iter(case.modes), None)

        # A ReadOnly store follows the topic of another program.
        KafkaCluster(servers).create_topic(
            topics["ReadOnly"], config={"cleanup.policy": "compact"}, replication_factor=3
        )
        kafka_cluster.produce(topics["ReadOnly"], [Entry(b"key", b"value")])
        spec = spec or {"kafka": {"bootstrapServers": servers}, "topic": {}}
        assert asyncio.run(try_stores(spec, topics, case, tmp_path)) == expected
    for topic in topics.values():
        kafka_cluster.delete_topic(topic)


def test_the_manual_has_the_write_modes_of_each_service() -> None:
    page = (REPOSITORY / "docs/kafka.md").read_text()
    cells = re.findall(r"^\| (.+?) \| (all|none|`ReadOnly`)[,\w ]*\|", page, re.MULTILINE)
    rows = {name: modes for names, modes in cells for name in names.split(", ")}
    words = {MODES: "all", READ_ONLY: "`ReadOnly`", (): "none"}
    expected = {case.service.name: words[case.modes] for case in SERVICES}
    assert {name: rows.get(name) for name in expected} == expected
