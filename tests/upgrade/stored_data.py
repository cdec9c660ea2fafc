"""Writes a small store with a release, and describes the contents of a store.

    python -m tests.support.log.kafka_broker python -m tests.upgrade.stored_data

This command stores the missing samples of each release in `samples/`. Existing samples never change.
"""

import base64
import json
import os
import secrets
import tempfile
from contextlib import contextmanager
from pathlib import Path

from sharedlogkv_replica.core.records import Entry
from tests.support.log.kafka import KafkaCluster
from tests.support.replica.access import ADMIN
from tests.support.replica.client import ReplicaClient, key_path
from tests.support.replica.led_store import ADMIN_PORT, HTTP_PORT
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until
from tests.upgrade.releases import RELEASES
from tools.environment import parse_kafka

SAMPLES = Path(__file__).with_name("samples")
MODES = ("Leader", "Leaderless")
VALUES = {
    b"colour": b"blue",
    b"empty": b"",
    b"again": b"2",
    "grüße/東京".encode(): "Zoë\r\n".encode(),
    b"binary/\xfe": bytes(range(256)),
}
"""The keys that every store has at the end."""


@contextmanager
def started(log, mode, program=None, *, options=()):
    """Start one replica on the log. Yield its host, and a function that returns its `/status`."""
    # The log lines of the releases differ, so they can't tell the ports. The replica gets an address of its own.
    host = "127." + ".".join(str(1 + secrets.randbelow(254)) for _ in range(3))
    common = ("--log", log, "--host", host, "--write-mode", mode, "--lease-seconds", "1", "--name", "replica")

    def read_status():
        replica.require_running()
        with ReplicaClient(host, ADMIN_PORT, ADMIN) as admin:
            return admin.request("GET", "/status").json()

    with ServerProcess([*common, *options], program=program) as replica:
        yield host, read_status


@contextmanager
def serving(log, mode, program=None, *, options=()):
    """Yield a client of one replica on the log, as soon as it takes writes. The default is today's replica."""

    def takes_writes():
        status = read_status()
        return status["ready"] and (mode != "Leader" or status["leader"]["leaseHolds"])

    with started(log, mode, program, options=options) as (host, read_status):
        wait_until(takes_writes, what="a replica that takes writes", timeout_seconds=60)
        with ReplicaClient(host, HTTP_PORT) as client:
            yield client


def write_store(release, log, mode):
    """Write `VALUES` and more, in two runs of the release's replica. Return the store as the release describes it."""
    with serving(log, mode, release.replica_program()) as client:
        replaced = [client.put(b"colour", b"red"), client.put(b"again", b"1"), client.put(b"gone", b"x")]
        assert [reply.status for reply in (*replaced, client.delete(b"again"), client.delete(b"gone"))] == [204] * 5
    with serving(log, mode, release.replica_program()) as client:
        assert {client.put(key, value).status for key, value in VALUES.items()} == {204}
        if release.has_revisions and mode == "Leader":
            transaction = {"then": [{"put": "pair/a", "value": "1"}, {"put": "pair/b", "value": "2"}]}
            assert client.request("POST", "/v1/txn", body=json.dumps(transaction).encode()).status == 200
            assert client.request("PUT", key_path(b"session") + "?ttl=3600", body=b"ada").status == 204
        described = describe(client, has_leases=release.has_revisions and mode == "Leader")
        return described | {"replacedEtag": replaced[0].headers["etag"], "token": client.get(b"colour").token}


def describe(client, *, has_leases):
    """Return the items and the leases of a store, as its API lists them. A sample does not keep the records' times."""

    def read_when_current():  # the first barrier of a replica also connects its writer, which can outlast a read
        reply = client.request("GET", "/v1/kv?consistency=linearizable")
        return reply.status != 504 and reply.json()

    page = wait_until(read_when_current, what="a replica that has caught up", timeout_seconds=60)
    assert "items" in page, page
    assert "cursor" not in page
    return {
        "items": [{name: item[name] for name in item if name != "time"} for item in page["items"]],
        "leases": client.request("GET", "/v1/leases").json()["leases"] if has_leases else [],
    }


def dump_topic(kafka, topic):
    """Return the id and the records of a topic as JSON."""

    def to_text(part):
        return None if part is None else part.decode("latin-1")

    records = [[to_text(entry.key), to_text(entry.value), to_text(entry.rev)] for entry in kafka.read(topic)]
    return {"id": kafka.topic_id(topic), "records": records}


def load_topic(kafka, topic, dump):
    """Fill an empty topic from `dump_topic`. Its new id replaces the old one, or it would count as a copy."""
    old_id, new_id = dump["id"], kafka.topic_id(topic)

    def to_bytes(part):
        return None if part is None else part.replace(old_id, new_id).encode("latin-1")

    kafka.produce(topic, [Entry(*map(to_bytes, record)) for record in dump["records"]])


def write_samples(release, kafka):
    """Store a file and a topic of each write mode, with their descriptions and a `/status`."""
    folder = SAMPLES / release.commit
    folder.mkdir(parents=True)
    for mode in MODES:
        with tempfile.TemporaryDirectory() as scratch:
            path = Path(scratch, "log")
            file_sample = {"store": write_store(release, path.as_uri(), mode)}
            file_sample["base64"] = base64.b64encode(path.read_bytes()).decode()
        with kafka.new_topic("sample") as topic:
            store = write_store(release, f"kafka://{kafka.bootstrap_servers}/{topic}", mode)
            topic_sample = {"store": store, **dump_topic(kafka, topic)}
        for kind, sample in (("file", file_sample), ("topic", topic_sample)):
            (folder / f"{kind}-{mode}.json").write_text(json.dumps(sample) + "\n")
    statuses = {mode: record_status(release, mode) for mode in MODES}
    (folder / "status.json").write_text(json.dumps(statuses, indent=1) + "\n")


def record_status(release, mode):
    """Return the `/status` of a replica with a memory log and one key."""
    options = ("--zone", "a") if release.has_revisions and mode == "Leader" else ()
    with serving("memory:", mode, release.replica_program(), options=options) as client:
        assert client.put(b"a", b"1").status == 204
        with ReplicaClient(client.host, ADMIN_PORT, ADMIN) as admin:
            return admin.request("GET", "/status").json()


def read_sample(release, kind, mode):
    """Return the sample of a `file` or a `topic`."""
    return json.loads((SAMPLES / release.commit / f"{kind}-{mode}.json").read_text())


if __name__ == "__main__":
    for missing in (release for release in RELEASES if not (SAMPLES / release.commit).exists()):
        write_samples(missing, KafkaCluster(parse_kafka(os.environ)))
