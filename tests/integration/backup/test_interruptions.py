"""A restore into three replicas on Kafka, during which the command and the replicas are killed."""

import subprocess

from tests.support.replica.cli import build_environ
from tests.support.replica.contents import fill, read_contents, with_store
from tests.support.replica.led_store import HTTP_PORT, LONG_TIMEOUTS, running_store
from tests.support.waiting import wait_until

KEYS = 20_000


def url_of(replica):
    return f"http://{replica.host}:{HTTP_PORT}"


def assert_closed(store, state):
    for replica in store.replicas:
        wait_until(
            lambda replica=replica: replica.status()["restore"]["state"] == state, what=state, timeout_seconds=30
        )
        assert replica.status()["ready"]
        with replica.client() as client:
            assert [client.get(b"key/0000000").status, client.put(b"key", b"value").status] == [503, 503]


def test_a_killed_restore_shows_nothing_and_can_be_repeated(start_store, slkv, kafka_cluster, tmp_path):
    source, path = start_store(), tmp_path / "backup"
    fill(source.url, KEYS)
    with_store(source.url, lambda store: store.put("a/leased", "value", ttl_seconds=600))
    slkv(source.url, "backup", path)
    options = LONG_TIMEOUTS | {"await-restore": "true"}
    with (
        kafka_cluster.new_topic("restored") as topic,
        running_store(f"kafka://{kafka_cluster.bootstrap_servers}/{topic}", tmp_path, options) as store,
    ):
        assert_closed(store, "Awaited")
        leader, follower = store.leader(), store.followers()[0]
        command = ["slkv", "restore", str(path), f"--url={url_of(follower)}"]

        def await_keys(is_enough):
            wait_until(
                lambda: is_enough(leader.status()["store"]["keys"]),
                what="keys",
                timeout_seconds=60,
                every_seconds=0.002,
            )

        with subprocess.Popen(command, env=build_environ()) as process:
            await_keys(lambda keys: keys >= KEYS // 4)
            process.kill()
        assert_closed(store, "Running")

        loaded = leader.status()["store"]["keys"]
        with subprocess.Popen(command, env=build_environ()) as process:
            await_keys(lambda keys: keys != loaded)
            leader.kill()
            assert process.wait(timeout=60) == 0

        store.start()  # the former leader reads both restores from the log
        for replica in store.replicas:
            assert read_contents(url_of(replica)) == read_contents(source.url)
        written = with_store(url_of(leader), lambda client: client.put("new", "value"))
        assert slkv(url_of(leader), "history").output.split()[4:] == [str(written.revision), "put", "new", "value"]
        assert (
            slkv(url_of(leader), "backup", path, "--at", written.revision - 1, "-o", "json").json()["keys"] == KEYS + 1
        )
        assert "out of reach" in slkv(url_of(leader), "diff", "--from", 100).notes
