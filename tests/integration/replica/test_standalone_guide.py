"""The commands of docs/standalone.md run a store on a real broker. Only addresses and the number of copies differ."""

import os
import re
import secrets
import socket
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.recipes.shell import Shell, read_commands
from tests.support.log.kafka import KafkaCluster
from tools.commands import CommandFailed
from tools.project import REPOSITORY

PAGE = "docs/standalone.md"
CREATE_TOPIC, CREATE_SECRETS = read_commands("Prepare", PAGE)
START, USE = read_commands("Run", PAGE)
(CREATE_KEY,) = read_commands("Encrypt the topic", PAGE)
TOPIC_CONFIG = dict(re.findall(r"--config ([\w.]+)=(\w+)", CREATE_TOPIC))
"""The tests' Kafka has no `kafka-topics.sh`, so an admin client sends the settings of this command."""


def choose_host() -> dict[str, str]:
    """Return the variables of a replica on a loopback address of its own, where no other test takes its ports."""
    address = "127." + ".".join(str(1 + secrets.randbelow(254)) for _ in range(3))
    variables = dict.fromkeys(("ADDRESS", "SLKV_REPLICA_HOST", "SLKV_REPLICA_NAME"), address)
    with ExitStack() as stack:
        for name in ("HTTP", "ADMIN", "PEER"):
            server = stack.enter_context(socket.create_server((address, 0)))
            variables[f"SLKV_REPLICA_{name}_PORT"] = str(server.getsockname()[1])
    return variables


def test_the_topic_has_the_settings_that_the_manual_lists() -> None:
    table = re.findall(r"^\| `(\w+\.[\w.]+)` \| `?(\w+)", (REPOSITORY / "docs/kafka.md").read_text(), re.MULTILINE)
    assert dict(table) | {"min.insync.replicas": "2"} == TOPIC_CONFIG


def test_two_replicas_serve_the_admin_and_refuse_other_clients(kafka_cluster: KafkaCluster, tmp_path: Path) -> None:
    environ = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "KAFKA": kafka_cluster.bootstrap_servers}
    with (
        kafka_cluster.new_topic("settings", config=TOPIC_CONFIG | {"min.insync.replicas": "1"}) as topic,
        closing(Shell(tmp_path, environ)) as shell,
    ):
        shell.run(CREATE_SECRETS)
        start = START.replace("/settings", f"/{topic}")
        hosts = choose_host(), choose_host()
        replicas = [shell.start(f"exec {start}", **host) for host in hosts]
        for replica in replicas:
            replica.await_output("became the leader|connected to the leader")
        first, second = (f"{host['ADDRESS']}:{host['SLKV_REPLICA_HTTP_PORT']}" for host in hosts)
        for address in (first, second):  # one of them forwards its write
            assert shell.run(re.sub(r"host\d:8080", address, USE)).endswith("hello")
        with pytest.raises(CommandFailed, match="token"):
            shell.run("slkv get greeting", SLKV_URL=first)


def test_a_store_is_encrypted_and_changes_its_key(kafka_cluster: KafkaCluster, tmp_path: Path) -> None:
    environ = {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "KAFKA": kafka_cluster.bootstrap_servers}
    with kafka_cluster.new_topic("settings", config=TOPIC_CONFIG | {"min.insync.replicas": "1"}) as topic:
        for name in ("first", "second"):
            with closing(Shell(tmp_path, environ)) as shell:
                shell.run(CREATE_SECRETS)
                shell.run(CREATE_KEY.replace("first", name))
                start, host = START.replace("/settings", f"/{topic}").strip(), choose_host()
                replica = shell.start(f"exec {start} --encryption-keys-dir keys --encryption-key {name}", **host)
                replica.await_output("became the leader")
                address = f"{host['ADDRESS']}:{host['SLKV_REPLICA_HTTP_PORT']}"
                assert shell.run(re.sub(r"host\d:8080", address, USE)).endswith("hello")
        records = [entry for entry in kafka_cluster.read(topic) if entry.key.startswith(b"\0Slkv/e/") and entry.value]
        assert (len({entry.value[1:5] for entry in records}), b"hello" in repr(records).encode()) == (2, False)
