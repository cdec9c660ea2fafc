"""Clients that wait for a lock or for events notice nothing when the leader is killed."""

import base64
import json
import signal
import subprocess
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.etcd.support.cluster import Member, running_cluster
from tests.support.waiting import wait_until

WAIT_SECONDS = 120

pytestmark = pytest.mark.timeout(600)


def post(member: Member, path: str, **request: object) -> dict:
    with urllib.request.urlopen(f"{member.url}/v3/{path}", json.dumps(request).encode(), WAIT_SECONDS) as response:
        return json.load(response)


@contextmanager
def in_background(words: list[str], output: Path) -> Iterator[subprocess.Popen]:
    with output.open("wb") as file, subprocess.Popen(words, stdout=file) as process:
        try:
            yield process
        finally:
            process.kill()


def test_the_lock_service_and_clientv3_share_a_line_that_outlasts_the_leader(tmp_path: Path) -> None:
    def wait_for_line(length: int) -> None:
        def has_length() -> bool:
            return len(cluster.etcdctl("get", "--prefix", "--keys-only", "job/", member=follower).split()) == length

        wait_until(has_length, what=f"a line of {length}", timeout_seconds=WAIT_SECONDS)

    def wait_for_words(output: Path, count: int) -> list[str]:
        wait_until(lambda: len(output.read_text().split()) >= count, what=output.name, timeout_seconds=WAIT_SECONDS)
        return output.read_text().split()

    with ThreadPoolExecutor() as threads, running_cluster(tmp_path / "cluster", size=3) as cluster:
        leader = cluster.leader()
        follower = next(member for member in cluster.members if member is not leader)
        lock = [*cluster.etcdctl_command(), "lock", "--ttl=300", "job"]
        watch = [*cluster.etcdctl_command(), "watch", "--prefix", "--rev=1", "job/"]
        first_output, third_output, events = tmp_path / "first", tmp_path / "third", tmp_path / "events"
        with in_background(watch, events), in_background(lock, first_output) as first:
            (first_key,) = wait_for_words(first_output, 1)
            post(follower, "lease/grant", ID=2, TTL=300)
            second = threads.submit(post, follower, "lock/lock", name=base64.b64encode(b"job").decode(), lease=2)
            wait_for_line(2)
            with in_background(lock, third_output):
                wait_for_line(3)
                leader.kill()
                wait_until(cluster.leader, what="a new leader", timeout_seconds=WAIT_SECONDS)
                assert not second.done()
                first.send_signal(signal.SIGINT)
                key = second.result()["key"]
                assert (base64.b64decode(key), third_output.read_text()) == (b"job/2", "")
                post(follower, "lock/unlock", key=key)
                (third_key,) = wait_for_words(third_output, 1)
            puts = ["PUT", first_key, "PUT", "job/2", "PUT", third_key]
            assert wait_for_words(events, 10) == [*puts, "DELETE", first_key, "DELETE", "job/2"]
