"""The releases without encryption on an encrypted topic.

No record stops b693092 from serving an empty store, or a98a1b3 in the write mode `ReadOnly`. Like all these releases,
they end at once if they get the options of encryption.
"""

import subprocess

import pytest

from tests.support.log.encrypted import write_keys
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until
from tests.upgrade.releases import WITHOUT_ENCRYPTION, each_release_without_revisions, for_each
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
