"""Users write with etcdctl and over HTTP through a failover and a compaction. Kafka's own consumer shows who wrote."""

import json
import re

import pytest

from tests.etcd.support import programs
from tests.support.credentials import Credentials
from tests.support.log.kafka import COMPACTED, KafkaCluster
from tests.support.log.kafka_broker import broker
from tests.support.replica.access import build_user, token_of
from tests.support.replica.client import ReplicaClient
from tests.support.replica.led_store import HTTP_PORT, running_store
from tests.support.waiting import wait_until
from tools.commands import run
from tools.testbed import kafka, layout, toolchain

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

ETCD_PORT = 2379
ETCDCTL_USERS, HTTP_USERS = ("ada", "bob"), ("cy", "dee")
ALWAYS_COMPACTED = {
    **COMPACTED,
    "min.compaction.lag.ms": "20000",
    "max.compaction.lag.ms": "25000",
    "segment.ms": "5000",
}


def fetch_kafka_tools(folder):
    """Return the jar with `kafka-console-consumer`, in the broker's version."""
    (clients,) = layout.JARS.glob("kafka-clients-*.jar")
    version = clients.stem.removeprefix("kafka-clients-")
    (folder / "jgo.toml").write_text(
        f'[environment]\nname = "tools"\n[dependencies]\ncoordinates = ["org.apache.kafka:kafka-tools:{version}"]\n'
    )
    toolchain.fetch_jars(folder / "jgo.toml", folder / "jars")
    return folder / "jars" / f"kafka-tools-{version}.jar"


def write_everywhere(store, name):
    """Let each user write and delete keys through each running replica. A key begins with the name of its user."""
    for replica in (each for each in store.replicas if each.runs):
        for user in ETCDCTL_USERS:
            options = f"--endpoints={replica.host}:{ETCD_PORT}", "--dial-timeout=30s", "--command-timeout=30s"
            login = {"ETCDCTL_USER": user, "ETCDCTL_PASSWORD": token_of(user)}
            for words in (("put", f"{user}/{name}", name), ("put", f"{user}/gone", name), ("del", f"{user}/gone")):
                run(str(programs.require(programs.ETCDCTL)), *options, *words, environ=login)
        for user in HTTP_USERS:
            with ReplicaClient(
                replica.host, HTTP_PORT, Credentials(token=token_of(user)), timeout_seconds=30
            ) as client:
                replies = [client.put(f"{user}/{key}".encode(), name.encode()) for key in (name, "gone")]
                replies.append(client.request("DELETE", f"/v1/kv/{user}/gone"))
                assert {reply.status for reply in replies} == {204}


def consume(address, topic, tools_jar, count):
    """Return the key and the header `slkv-user` of each user's key among the first records."""
    printed = (f"--formatter-property=print.{part}" for part in ("headers=true", "key=true", "value=false"))
    source = f"--bootstrap-server={address}", f"--topic={topic}", "--partition=0", "--offset=earliest"
    program = *kafka.java(plugins=[tools_jar]), "org.apache.kafka.tools.consumer.ConsoleConsumer"
    output = run(*program, *source, f"--max-messages={count}", *printed, timeout_seconds=120)
    return re.findall(r"^slkv-rev:[\d ]+(?:,slkv-user:(\w+))?\t(.*)$", output, re.MULTILINE)


def test_kafkas_consumer_shows_the_user_of_each_record_after_a_failover_and_a_compaction(tmp_path):
    users, access_file = (*ETCDCTL_USERS, *HTTP_USERS), tmp_path / "access.json"
    writers = [build_user(user, "read", "write") for user in users]
    access_file.write_text(json.dumps({"users": [build_user("admin", "admin"), *writers]}))
    options = {"etcd-port": ETCD_PORT, "access-file": access_file, "lease-seconds": 60, "write-timeout-seconds": 25}
    with broker() as address, (cluster := KafkaCluster(address)).new_topic("users", config=ALWAYS_COMPACTED) as topic:
        tools_jar = fetch_kafka_tools(tmp_path)
        with running_store(f"kafka://{address}/{topic}", tmp_path, options) as store:
            write_everywhere(store, "before")
            store.leader().kill()
            store.leader()
            write_everywhere(store, "after")

            def is_compacted():
                return sum(entry.rev is not None for entry in cluster.read(topic)) == 3 * len(users)

            wait_until(is_compacted, what="compaction", timeout_seconds=300, every_seconds=2)
            cluster.configure_topic(topic, {"min.compaction.lag.ms": "3600000", "max.compaction.lag.ms": "3600000"})
            store.start()
            write_everywhere(store, "later")
        consumed = consume(address, topic, tools_jar, len(cluster.read(topic)))
    assert {key for _, key in consumed} == {
        f"{user}/{key}" for user in users for key in ("before", "after", "later", "gone")
    }
    assert [user for user, _ in consumed] == [key.partition("/")[0] for _, key in consumed]
