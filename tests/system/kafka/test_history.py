"""`slkv history` on a topic that Kafka's own cleaner has compacted."""

import urllib.request

import pytest

from sharedlogkv.cli.__main__ import run
from sharedlogkv.cli.errors import ExitStatus
from tests.integration.backup.conftest import Result
from tests.support.log.kafka import COMPACTED
from tests.support.replica.led_store import HTTP_PORT, LONG_TIMEOUTS, running_store
from tests.support.waiting import wait_until

CLEANED_SOON = {
    **COMPACTED,
    "min.compaction.lag.ms": "20000",
    "min.cleanable.dirty.ratio": "0.01",
    "segment.ms": "3000",
}


@pytest.fixture
def slkv(capfd):
    """Runs a command for the store at a URL."""
    return lambda url, *words: Result(run([*map(str, words)], {"SLKV_URL": url}), *capfd.readouterr())


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_history_is_complete_until_the_cleaner_has_run_and_then_has_the_last_change(slkv, kafka_cluster, tmp_path):
    with (
        kafka_cluster.new_topic("history", config=CLEANED_SOON) as topic,
        running_store(f"kafka://{kafka_cluster.bootstrap_servers}/{topic}", tmp_path, LONG_TIMEOUTS) as store,
    ):
        url = f"http://{store.followers()[0].host}:{HTTP_PORT}"
        for value in "123":
            assert slkv(url, "put", "a", value).status == 0
        whole = slkv(url, "history", "a", "-o", "json").json()
        assert (whole["complete"], len(whole["changes"])) == (True, 3)

        def is_compacted():
            with urllib.request.urlopen(f"{url}/v1/changes?key=a", timeout=60) as answer:
                return sum(b'"events"' in line for line in answer) == 1

        wait_until(is_compacted, what="the cleaner", timeout_seconds=400)
        assert slkv(url, "history", "a", "-o", "json").json()["changes"] == whole["changes"]
        assert slkv(url, "get", "a", "--at", whole["changes"][0]["time"]).output == "1"

        store.stop()
        store.start()
        assert slkv(url, "put", "a", "4").status == 0
        left = slkv(url, "history", "a", "-o", "json").json()
        assert (left["complete"], left["changes"][0], len(left["changes"])) == (False, whole["changes"][2], 2)
        assert slkv(url, "history", "a", "--from", whole["changes"][0]["time"]).status == ExitStatus.HISTORY_GONE
        assert slkv(url, "history", "a", "--from", left["from"], "-o", "json").json()["complete"]
