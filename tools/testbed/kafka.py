"""The brokers: KRaft's combined mode, each on a host of its own, the rack being the zone of the node of that number."""

import base64
import os
import secrets
import shutil
import socket
import struct
from collections.abc import Sequence
from pathlib import Path

from . import layout, network, toolchain
from .errors import TestbedError
from .hosts import Hosts
from .layout import Instance
from .processes import run

_LOG_SETTINGS = layout.HERE / "java/log4j2.properties"
MACHINE_OPTIONS = ("-Xmx384m", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xlog:disable", "-Xlog:all=error:stderr")
_LOGIN = "org.apache.kafka.common.security"
_BATCH_START = struct.Struct(">qi")  # of a record batch: its first offset, and the number of bytes that follow
STARTED = b"Kafka Server started"
# The quick compiler alone halves the processor time of a start. For benchmarks set it to an empty string.
_JAVA_OPTS = os.environ.get("TESTBED_JAVA_OPTS", "-XX:TieredStopAtLevel=1").split()
# Benchmarks set it, so that the brokers have Kafka's own timeouts.
_HAS_KAFKA_DEFAULTS = bool(os.environ.get("TESTBED_KAFKA_DEFAULTS"))
# Classes from an archive halve the start once more; a JVM that can't use it loads them from the jars.
CLASS_ARCHIVE_OPTIONS = (f"-XX:SharedArchiveFile={layout.KAFKA_CLASSES}", "-Xshare:auto")
FOR_FAULT_TESTS = """
# So that a test which lowers producer.id.expiration.ms need not wait for ten minutes.
producer.id.expiration.check.interval.ms=500
# The chaos run needs compaction between its faults.
log.cleaner.backoff.ms=1000
# A broker must not give up while a test keeps the other controllers down.
initial.broker.registration.timeout.ms=300000
# All brokers share a few processors. Each fault would move the 100 default partitions together with the tested one.
offsets.topic.num.partitions=5
transaction.state.log.num.partitions=5
# A short outage after a broker is lost, as docs/production.md recommends.
controller.quorum.fetch.timeout.ms=1000
controller.quorum.election.timeout.ms=500
broker.session.timeout.ms=3000
broker.heartbeat.interval.ms=500
request.timeout.ms=3000
replica.lag.time.max.ms=6000
"""


def java(*options: str, plugins: Sequence[Path] = ()) -> list[str]:
    """The words that run a main class of Kafka; the class and its arguments follow.

    `plugins` are further jars and folders of classes. They come last, so Kafka keeps its own version of a library.
    """
    jars = ":".join([*sorted(str(jar) for jar in layout.JARS.glob("*.jar")), *map(str, plugins)])
    settings = [f"-Dlog4j2.configurationFile={_LOG_SETTINGS}", "-Djava.net.preferIPv4Stack=true"]
    return [str(toolchain.java()), *MACHINE_OPTIONS, *_JAVA_OPTS, *options, "-cp", jars, *settings]


def properties(number: int, *, brokers: int, data: Path) -> str:
    """The configuration of one broker of so many."""
    me, name, pki = layout.broker_ip(number), layout.broker_address(number), layout.PKI
    plain, sasl, mutual = layout.KAFKA_PORT, layout.KAFKA_SASL_PORT, layout.KAFKA_MUTUAL_PORT
    voters = ",".join(f"{n}@{layout.broker_ip(n)}:9095" for n in range(1, brokers + 1))
    users = " ".join(f'user_{user}="{password}"' for user, password in layout.KAFKA_USERS.items())
    for_tests = f"""{FOR_FAULT_TESTS}
# Tests of zones read from the nearest broker, with the settings of docs/production.md.
replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector
replica.fetch.wait.max.ms=50
"""
    return f"""{common_properties(number, brokers=brokers, data=data)}{"" if _HAS_KAFKA_DEFAULTS else for_tests}
# Addresses, logins and rights.
broker.rack={layout.zone(number)}
controller.quorum.voters={voters}
listeners=PLAINTEXT://{me}:{plain},SASL_SSL://{me}:{sasl},SSL://{me}:{mutual},INTERNAL://{me}:9094,CONTROLLER://{me}:9095
advertised.listeners=PLAINTEXT://{name}:{plain},SASL_SSL://{name}:{sasl},SSL://{name}:{mutual},INTERNAL://{me}:9094
inter.broker.listener.name=INTERNAL
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_SSL:SASL_SSL,SSL:SSL,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
listener.name.sasl_ssl.plain.sasl.jaas.config={_LOGIN}.plain.PlainLoginModule required {users};
listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config={_LOGIN}.scram.ScramLoginModule required;
listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config={_LOGIN}.scram.ScramLoginModule required;
listener.name.ssl.ssl.client.auth=required
ssl.keystore.type=PEM
ssl.keystore.location={pki}/{layout.broker_name(number)}.pem
ssl.truststore.type=PEM
ssl.truststore.location={pki}/kafka-ca.crt
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users={";".join(f"User:{user}" for user in layout.KAFKA_SUPER_USERS)}
"""


def common_properties(number: int, *, brokers: int, data: Path) -> str:
    """Returns the configuration of every test broker, without its addresses and users.

    A setting that differs from Kafka's default can hide a fault, so each one needs a reason.
    """
    return f"""process.roles=broker,controller
node.id={number}
controller.listener.names=CONTROLLER
log.dirs={data}
# By default, these two internal topics need three brokers.
offsets.topic.replication.factor={min(3, brokers)}
transaction.state.log.replication.factor={min(3, brokers)}
transaction.state.log.min.isr={min(2, brokers)}
"""


def format_storage(folder: Path) -> None:
    """Runs Kafka's storage tool for a new folder; every broker starts from a copy of it, with the SCRAM users in it."""
    folder.mkdir()
    settings = folder.with_suffix(".properties")
    settings.write_text(properties(1, brokers=1, data=folder))
    users = []
    for user, password in layout.KAFKA_USERS.items():
        users += ["--add-scram", f"SCRAM-SHA-512=[name={user},password={password}]"]
    tool = [*java(), "kafka.tools.StorageTool", "format", "-t", _uuid(), "-c", str(settings), *users]
    run(*tool)
    settings.unlink()


def write_storage(folder: Path, number: int) -> None:
    """Makes the data folder of a new broker from the formatted one, in the broker's own name."""
    shutil.copytree(layout.KAFKA_FORMATTED, folder)
    lines = (layout.KAFKA_FORMATTED / "meta.properties").read_text().splitlines()
    kept = [line for line in lines if not line.startswith(("node.id=", "directory.id=", "#"))]
    own = [f"node.id={number}", f"directory.id={_uuid()}", ""]
    (folder / "meta.properties").write_text("\n".join(kept + own))


def start(hosts: Hosts, number: int, *, brokers: int) -> None:
    """Starts a new broker, whose host must run; `await_started` tells when it accepts connections."""
    name = layout.broker_name(number)
    settings = properties(number, brokers=brokers, data=hosts.instance.run / name)
    spawn(hosts, number, host=name, name=name, settings=settings)


def spawn(hosts: Hosts, number: int, *, host: str, name: str, settings: str) -> None:
    """Starts a new broker as the process `name`. Its `settings` must keep the data in the run folder of that name."""
    write_storage(hosts.instance.run / name, number)
    path = hosts.instance.run / f"{name}.properties"
    path.write_text(settings)
    hosts.spawn(host, name, [*java(*CLASS_ARCHIVE_OPTIONS), "kafka.Kafka", str(path)])


def await_started(hosts: Hosts, number: int) -> None:
    """Returns once a broker that was started accepts connections."""
    name = layout.broker_name(number)

    def started() -> bool:
        return STARTED in hosts.log_of_present_run(name) and _accepts(hosts.instance, number)

    hosts.wait_for(f"{name} to accept connections", started, timeout_seconds=300)


def cut_log(data: Path, topic: str, offset: int) -> None:
    """Cuts the end off a topic's first partition, in the data folder of a broker that does not run.

    The cut is within the first batch that begins at `offset` or later, as after a power failure.

    Raises:
        TestbedError: The broker lacks the topic, or has closed the segment with this offset, and so has flushed it.
    """
    segment = max((data / f"{topic}-0").glob("*.log"), default=None)
    if segment is None or offset < int(segment.stem):
        raise TestbedError(f"{data} has no open segment of {topic} with the offset {offset}")
    content, position = segment.read_bytes(), 0
    while position + _BATCH_START.size <= len(content):
        first_offset, length_bytes = _BATCH_START.unpack_from(content, position)
        position += _BATCH_START.size
        if first_offset >= offset:
            os.truncate(segment, position)
            return
        position += length_bytes


def _accepts(instance: Instance, number: int) -> bool:
    def connect() -> bool:
        with socket.socket() as sock:
            sock.settimeout(0.3)
            return sock.connect_ex((layout.broker_ip(number), layout.KAFKA_PORT)) == 0

    return network.call_in(instance, layout.CLIENT, connect)


def _uuid() -> str:
    """A random identifier as Kafka writes it; its tools would take a leading hyphen for an option."""
    return "A" + base64.urlsafe_b64encode(secrets.token_bytes(16)).decode()[1:22]
