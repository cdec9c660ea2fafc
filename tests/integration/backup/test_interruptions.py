"""Restores during which the command or a replica dies."""

import itertools
import signal
import subprocess
import sys

import pytest

from sharedlogkv.cli.__main__ import run
from sharedlogkv.client.restores import Restore
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.contents import fill, read_contents, with_store
from tests.support.replica.http import LOOPBACK, serving_in_a_thread
from tests.support.replica.led_store import HTTP_PORT, LONG_TIMEOUTS, running_store
from tests.support.replica.times import strip_times
from tests.support.waiting import wait_until

KEYS = 2000  # with one more, they take three requests, whatever the size of the backup's pages
KILLED_BEFORE_THE_END = """
import signal
from sharedlogkv.cli import __main__
from sharedlogkv.client.restores import Restore
Restore.finish = lambda *_, **__: signal.raise_signal(signal.SIGKILL)
__main__.main()
"""


class Died(BaseException):
    """Ends a command in this process."""


@pytest.fixture(scope="module")
def backup(tmp_path_factory):
    """The path and the contents of a backup whose restore takes several requests."""
    path = tmp_path_factory.mktemp("source") / "backup"
    with serving_in_a_thread(write_mode=WriteMode.LEADER) as source:
        url = f"http://{LOOPBACK}:{source.server.port}"
        fill(url, KEYS)
        with_store(url, lambda store: store.put("a/leased", "value", ttl_seconds=600))
        assert run(["backup", str(path)], {"SLKV_URL": url}) == 0
        return path, read_contents(url)


def after_request(monkeypatch, number, action):
    """Call `action` when the store has answered this request of a restore."""
    send, numbers = Restore._send, itertools.count(1)

    async def send_and_act(*arguments):
        answer = await send(*arguments)
        if next(numbers) == number:
            action()
        return answer

    monkeypatch.setattr(Restore, "_send", send_and_act)


def die():
    raise Died


@pytest.mark.parametrize("number", range(1, 7))
def test_a_restore_that_dies_after_any_request_can_be_repeated(start_store, slkv, backup, monkeypatch, number):
    (path, contents), (url, service) = backup, start_store()
    for dying_after in (number, 2):  # the second run dies too, often while it deletes the first one's keys
        with monkeypatch.context() as patches:
            after_request(patches, dying_after, die)
            with pytest.raises(Died):
                slkv(url, "restore", path)
        assert service.replica.state.is_restoring == (number < 6)
    assert slkv(url, "restore", path).status == 0
    assert read_contents(url) == contents


def url_of(replica):
    return f"http://{replica.host}:{HTTP_PORT}"


def assert_closed(store, state):
    def all_have_state():
        return all(replica.status()["restore"]["state"] == state for replica in store.replicas)

    wait_until(all_have_state, what=state, timeout_seconds=30)
    for replica in store.replicas:
        assert replica.status()["ready"]
        with replica.client() as client:
            assert [client.get(b"key/0000000").status, client.put(b"key", b"value").status] == [503, 503]


def test_a_restore_on_kafka_outlasts_a_kill_and_a_failover(slkv, backup, kafka_cluster, tmp_path, monkeypatch):
    (path, contents), options = backup, LONG_TIMEOUTS | {"await-restore": "true"}
    with (
        kafka_cluster.new_topic("restored") as topic,
        running_store(f"kafka://{kafka_cluster.bootstrap_servers}/{topic}", tmp_path, options) as store,
    ):
        assert_closed(store, "Awaited")
        leader, follower = store.leader(), url_of(store.followers()[0])
        command = [sys.executable, "-c", KILLED_BEFORE_THE_END, "restore", str(path), f"--url={follower}"]
        assert subprocess.run(command, check=False).returncode == -signal.SIGKILL
        assert_closed(store, "Running")

        after_request(monkeypatch, 7, leader.kill)  # the earlier keys are deleted, and some are loaded again
        assert slkv(follower, "restore", path, "--timeout=60").status == 0

        store.start()  # the former leader reads both restores from the log
        for replica in store.replicas:
            assert read_contents(url_of(replica)) == contents
        url = url_of(leader)
        revision = with_store(url, lambda client: client.put("new", "value")).revision
        assert strip_times(slkv(url, "history", "--limit", 1).output).split()[4:] == [
            str(revision),
            "put",
            "new",
            "value",
        ]
        saved = slkv(url, "backup", tmp_path / "backup", "--at", revision - 1, "-o", "json").json()
        assert saved["keys"] == KEYS + 1
        assert "out of reach" in slkv(url, "diff", "--from", 100).notes
