"""The storage of the control plane: etcd, or a store.

The store has three hosts, each with a replica and a broker. These brokers form a Kafka of their own, because tests stop
all brokers of the other Kafka, and its names need the cluster's DNS.
"""

import http.client
import secrets
import shutil
import signal

from tools import replica_program

from . import kafka, layout, network
from .errors import TestbedError
from .hosts import Hosts
from .processes import run

ETCD = "etcd"
STORE = "store"
STORE_NUMBERS = (1, 2, 3)
STORE_TOPIC = "control-plane"
STORE_KAFKA = ",".join(f"{layout.store_ip(n)}:{layout.KAFKA_PORT}" for n in STORE_NUMBERS)
ADMIN_PORT = 9090
ENDPOINTS = {
    ETCD: f"http://{layout.CONTROL_PLANE_IP}:2379",
    STORE: ",".join(f"http://{layout.store_ip(n)}:2379" for n in STORE_NUMBERS),
}
"""The API server's `--etcd-servers` for each kind of storage."""

_PYTHON = layout.REPOSITORY / ".venv/bin/python"


def replica_name(number: int) -> str:
    """Returns the name of a replica, and of its process."""
    return f"store-replica{number}"


def broker_name(number: int) -> str:
    """Returns the name of the process of one of the store's brokers."""
    return f"store-kafka{number}"


def start_empty(hosts: Hosts, kind: str) -> None:
    """Starts an empty storage of this kind. An earlier one of the same kind is stopped, and its data is deleted.

    Raises:
        TestbedError: The kind is unknown, or the storage did not start.
    """
    if kind not in ENDPOINTS:
        raise TestbedError(f"there is no storage {kind!r}; there are {', '.join(ENDPOINTS)}")
    names = [ETCD] if kind == ETCD else [*map(replica_name, STORE_NUMBERS), *map(broker_name, STORE_NUMBERS)]
    for name in names:
        if name in hosts.state.processes and hosts.state.processes[name].pid.alive():
            hosts.signal(name, signal.SIGKILL)
        shutil.rmtree(hosts.instance.run / name, ignore_errors=True)
    if kind == ETCD:
        _start_etcd(hosts)
    else:
        _start_store(hosts)


def _start_etcd(hosts: Hosts) -> None:
    urls = [f"--listen-client-urls={ENDPOINTS[ETCD]}", f"--advertise-client-urls={ENDPOINTS[ETCD]}"]
    urls += ["--listen-peer-urls=http://127.0.0.1:2380"]
    # No fsync: `down` throws the data away, and one disk under several etcds and brokers is slow.
    options = [f"--data-dir={hosts.instance.run / ETCD}", "--unsafe-no-fsync", "--log-level=warn", *urls]
    hosts.spawn(layout.CONTROL_PLANE, ETCD, ["etcd", *options])


def _start_store(hosts: Hosts) -> None:
    if not _PYTHON.exists():
        raise TestbedError(f"the replicas of the store need {_PYTHON}: run `make venv`")
    for number in STORE_NUMBERS:
        _start_broker(hosts, number)
    hosts.wait_for(
        "the store's brokers",
        lambda: all(kafka.STARTED in hosts.log_of_present_run(broker_name(n)) for n in STORE_NUMBERS),
        timeout_seconds=300,
    )
    create_topic = (_PYTHON, "-m", "tools.testbed.store_topic")
    run(*hosts.enter(layout.CLIENT), f"--wd={layout.REPOSITORY}", "--", *create_topic)
    (hosts.instance.run / "peer-secret").write_text(secrets.token_urlsafe(32))
    for number in STORE_NUMBERS:
        _start_replica(hosts, number)
    hosts.wait_for("the store's replicas", lambda: all(_is_ready(hosts, n) for n in STORE_NUMBERS), timeout_seconds=300)


def _start_broker(hosts: Hosts, number: int) -> None:
    host, address, name = layout.store_host(number), layout.store_ip(number), broker_name(number)
    if host not in hosts.state.hosts:
        network.create_namespace(hosts.instance, host, address=address, routes=[])
        hosts.start_host(host, address=address)
    settings = kafka.common_properties(number, brokers=len(STORE_NUMBERS), data=hosts.instance.run / name)
    settings += f"""{kafka.FOR_FAULT_TESTS}
controller.quorum.voters={",".join(f"{n}@{layout.store_ip(n)}:9095" for n in STORE_NUMBERS)}
listeners=PLAINTEXT://{address}:{layout.KAFKA_PORT},CONTROLLER://{address}:9095
"""
    kafka.spawn(hosts, number, host=host, name=name, settings=settings)


def _start_replica(hosts: Hosts, number: int) -> None:
    options = [
        f"--log=kafka://{STORE_KAFKA}/{STORE_TOPIC}",
        "--write-mode=Leader",
        "--etcd-port=2379",
        f"--name={replica_name(number)}",
        f"--peer-address={layout.store_ip(number)}",
        f"--peer-secret-file={hosts.instance.run}/peer-secret",
    ]
    env = {"PYTHONPATH": str(replica_program.COMPILED)} if replica_program.is_compiled() else {}
    command = [str(_PYTHON), "-m", "sharedlogkv_replica", *options]
    hosts.spawn(layout.store_host(number), replica_name(number), command, env)


def _is_ready(hosts: Hosts, number: int) -> bool:
    def probe() -> bool:
        connection = http.client.HTTPConnection(layout.store_ip(number), ADMIN_PORT, timeout=5)
        try:
            connection.request("GET", "/readyz")
            return connection.getresponse().status == 200
        except OSError:
            return False
        finally:
            connection.close()

    return network.call_in(hosts.instance, layout.CLIENT, probe)
