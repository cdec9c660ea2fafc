"""Earlier releases on an encrypted topic.

No record stops b693092 from serving an empty store, or a98a1b3 in the write mode `ReadOnly`. Like all releases
without encryption, they end at once if they get the options of encryption.
"""

import subprocess

import pytest

from sharedlogkv_replica.core.records import BARRIER_KEY, Entry
from sharedlogkv_replica.replication.start.peer_start import SMALL_LOG_OFFSETS
from tests.support.log.encrypted import write_keys
from tests.support.replica.client import ReplicaClient
from tests.support.replica.led_store import LedStore
from tests.support.waiting import wait_until
from tests.upgrade.releases import RELEASE_0_4, WITHOUT_ENCRYPTION, each_release_without_revisions, for_each
from tests.upgrade.stored_data import HTTP_PORT, serving, started


@pytest.fixture(scope="module")
def options(tmp_path_factory):
    return f"--encryption-keys-dir={write_keys(tmp_path_factory.mktemp('keys'), 'first')}", "--encryption-key=first"


@pytest.fixture(scope="module")
def try_release(kafka_cluster, options):
    """A function that returns the statuses of a GET and a PUT at a release, and checks that it appends nothing."""

    def try_release(release, mode):
        end = kafka_cluster.stable_end(topic)

        def has_replayed():
            status = read_status()
            return status["log"]["position"] >= end and status["reason"] != "Replaying"

        with started(log, mode, release.replica_program()) as (host, read_status):
            wait_until(has_replayed, what="the replay", timeout_seconds=60)
            with ReplicaClient(host, HTTP_PORT) as client:
                statuses = client.get(b"colour").status, client.put(b"colour", b"red").status
        assert kafka_cluster.stable_end(topic) == end
        return statuses

    with kafka_cluster.new_topic("encrypted") as topic:
        log = f"kafka://{kafka_cluster.bootstrap_servers}/{topic}"
        with serving(log, "Leaderless", options=options) as client:
            assert client.put(b"colour", b"blue").status == 204
        yield try_release


@pytest.mark.parametrize("mode", ["Leader", "Leaderless"])
@for_each(WITHOUT_ENCRYPTION[1:], slow=WITHOUT_ENCRYPTION)
def test_a_release_that_knows_owners_neither_serves_nor_writes(try_release, release, mode):
    assert try_release(release, mode) == (503, 503)


@for_each(WITHOUT_ENCRYPTION[2:], slow=WITHOUT_ENCRYPTION)
def test_a_read_only_release_that_knows_restores_serves_nothing(try_release, release):
    assert try_release(release, "ReadOnly")[0] == 503


@each_release_without_revisions
def test_the_first_release_elects_no_leader(try_release, release):
    assert try_release(release, "Leader")[1] == 503


@for_each(WITHOUT_ENCRYPTION, slow=WITHOUT_ENCRYPTION)
def test_a_release_ends_if_it_gets_the_options(release, options):
    command = [*release.replica_program(), "--log=memory:", "--host=127.0.0.1", *options]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (ended.returncode, "unrecognized arguments" in ended.stderr) == (2, True)


@each_release_without_revisions
def test_the_first_release_may_serve_an_empty_store_and_its_writes_count_as_forged(release, kafka_cluster, options):
    with kafka_cluster.new_topic("encrypted") as topic:
        log = f"kafka://{kafka_cluster.bootstrap_servers}/{topic}"
        with serving(log, "Leaderless", options=options) as today:
            assert today.put(b"colour", b"blue").status == 204
            with serving(log, "Leaderless", release.replica_program()) as old:
                assert (old.get(b"colour").status, old.put(b"colour", b"red").status) == (404, 204)
            assert today.get(b"colour", consistency="linearizable").body == b"blue"


@for_each([RELEASE_0_4])
def test_a_repeat_under_an_endorsed_key_opens_after_a_rollback(release, kafka_cluster, tmp_path):
    folder, value = write_keys(tmp_path, "first", "second"), b"x" * 3000  # the record is found by its size
    first, second = ((f"--encryption-keys-dir={folder}", f"--encryption-key={name}") for name in ("first", "second"))
    with kafka_cluster.new_topic("encrypted") as topic:
        log = f"kafka://{kafka_cluster.bootstrap_servers}/{topic}"

        def list_copies():
            return [entry for entry in kafka_cluster.read(topic) if len(entry.value or b"") > len(value)]

        with serving(log, "Leader", release.replica_program(), options=first) as old:
            etag = old.put(b"price", value).headers["etag"]
        with serving(log, "Leader", options=second):
            kafka_cluster.produce(topic, [Entry(list_copies()[0].key, None)])
            wait_until(lambda: len(list_copies()) == 2, what="the repeat", timeout_seconds=60)
        original = list_copies()[0]
        kept = [entry for entry in kafka_cluster.read(topic) if entry != original]
    with kafka_cluster.new_topic("compacted") as topic:
        kafka_cluster.produce(topic, kept)
        log = f"kafka://{kafka_cluster.bootstrap_servers}/{topic}"
        with serving(log, "ReadOnly", release.replica_program(), options=second) as old:
            reply = old.get(b"price")
            assert (reply.body, reply.headers["etag"]) == (value, etag)


@for_each([RELEASE_0_4])
def test_an_upgrade_repairs_a_key_that_was_displaced_before_it(release, kafka_cluster, options, tmp_path):
    value = b"x" * 3000  # the record is found by its size
    with kafka_cluster.new_topic("encrypted") as topic:
        store = LedStore(f"kafka://{kafka_cluster.bootstrap_servers}/{topic}", tmp_path)
        old, first, second = store.replicas
        old.program = release.replica_program()
        for replica in store.replicas:
            replica.options |= dict(option.removeprefix("--").split("=") for option in options)

        def list_copies():
            return [entry for entry in kafka_cluster.read(topic) if len(entry.value or b"") > len(value)]

        def start(replica):
            replica.start(lease_seconds=5)
            replica.await_ready()
            store.leader()
            return replica.status()

        try:
            start(old)
            with old.client() as client:
                assert client.put(b"price", value).status == 204
            barriers = [Entry(BARRIER_KEY, b"")] * SMALL_LOG_OFFSETS  # a shorter log is replayed anyway
            kafka_cluster.produce(topic, [Entry(list_copies()[0].key, None), *barriers])
            assert start(first)["start"]["source"] == "log"
            old.kill()
            wait_until(lambda: len(list_copies()) == 2, what="the repeat", timeout_seconds=60)
            wait_until(lambda: not first.status()["map"]["lastCopy"], what="the repair", timeout_seconds=60)
            assert not start(second)["map"]["lastCopy"]
        finally:
            store.stop()
