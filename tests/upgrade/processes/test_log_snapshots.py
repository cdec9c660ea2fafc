"""Earlier releases on a topic that has snapshots."""

import json

import pytest

from sharedlogkv_replica.core.keys import SNAPSHOT_PREFIX
from tests.support.log.encrypted import write_keys
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until
from tests.upgrade.releases import RELEASE_0_4, each_release, for_each
from tests.upgrade.stored_data import HTTP_PORT, serving, started

KEYS = 100


def write_until_snapshot(log, options=()):
    """Overwrite some keys until the topic names a snapshot, and return their values."""
    with serving(log, "Leader", options=options) as client:
        for turn in range(250):
            values = {f"key/{number}": f"{turn:0200}" for number in range(KEYS)}
            body = json.dumps({"then": [{"put": key, "value": value} for key, value in values.items()]})
            assert client.request("POST", "/v1/txn", body=body.encode()).status == 200
        with ReplicaClient(client.host, 9090) as admin:
            wait_until(
                lambda: b"\nslkv_replica_log_snapshots_total 1" in admin.request("GET", "/metrics").body,
                what="a snapshot",
                timeout_seconds=60,
            )
        for _ in range(2):  # a digest follows within a second
            position = client.request("GET", "/v1/status").json()["log"]["position"]
            wait_until(
                lambda after=position: client.request("GET", "/v1/status").json()["log"]["position"] > after,
                what="a heartbeat",
                timeout_seconds=60,
            )
    return values


def start(log, mode, program, values, options=()):
    """Check that a replica has the values and no warning, and return its status."""
    with started(log, mode, program, options=options) as (host, read_status):
        wait_until(lambda: read_status()["ready"], what="the start", timeout_seconds=60)
        with ReplicaClient(host, HTTP_PORT) as client:
            assert {key: client.get(key.encode()).body.decode() for key in values} == values
        status = read_status()
    assert (status.get("warnings", []), status["store"]["keys"]) == ([], KEYS)
    return status


@pytest.fixture(scope="module")
def old_store(kafka_cluster):
    with kafka_cluster.new_topic("snapshots") as topic:
        log = f"kafka://{kafka_cluster.bootstrap_servers}/{topic}"
        values = write_until_snapshot(log)
        assert start(log, "Leader", None, values)["start"]["donor"].startswith("the snapshot")
        yield log, values, [each for each in kafka_cluster.read(topic) if each.key.startswith(SNAPSHOT_PREFIX)]


def test_each_record_of_a_snapshot_is_one_line_that_begins_with_a_control_character(old_store):
    """So the `kcat` line of docs/topic-format.md leaves it out."""
    assert {(each.key[:1], each.value, each.rev.decode().isprintable()) for each in old_store[2]} == {
        (b"\0", None, True)
    }


@each_release
def test_a_release_reads_the_topic_without_a_warning(old_store, release):
    log, values, _ = old_store
    start(log, "ReadOnly", release.replica_program(), values)


@for_each([RELEASE_0_4])
def test_the_release_leads_an_encrypted_topic_with_snapshots(release, kafka_cluster, tmp_path):
    options = f"--encryption-keys-dir={write_keys(tmp_path, 'first')}", "--encryption-key=first"
    with kafka_cluster.new_topic("snapshots") as topic:
        log = f"kafka://{kafka_cluster.bootstrap_servers}/{topic}"
        values = write_until_snapshot(log, options)
        with serving(log, "Leader", release.replica_program(), options=options) as old:
            assert old.put(b"key/0", b"new").status == 204
        start(log, "Leader", None, values | {"key/0": "new"}, options)
