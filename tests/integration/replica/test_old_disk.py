"""A real broker starts from an older copy of its disk. `tests/simulation/scenarios/test_lost_tail.py` has more."""

import shutil
import signal

import pytest

from sharedlogkv_replica.core.records import Entry
from tests.support.log.kafka import KafkaCluster
from tests.support.log.kafka_broker import prepare_broker
from tests.support.replica.access import ADMIN
from tests.support.replica.client import ReplicaClient
from tests.support.replica.led_store import ADMIN_PORT, LedStore
from tests.support.waiting import wait_until
from tools.testbed import kafka

pytestmark = pytest.mark.timeout(900)


@pytest.fixture
def broker():
    with prepare_broker("old-disk", None, {}) as prepared:
        prepared.start(kafka.java())
        yield prepared


@pytest.fixture
def start_store(broker, tmp_path, request):
    def start(topic, write_mode):
        cluster = KafkaCluster(broker.address())
        cluster.create_topic(topic)
        cluster.produce(topic, [Entry(b"first", b"1")])
        (tmp_path / topic).mkdir()
        replica = LedStore(f"kafka://{broker.address()}/{topic}", tmp_path / topic).replicas[0]
        replica.options["write-mode"] = write_mode
        request.addfinalizer(replica.kill)
        replica.start()
        replica.await_ready()
        wait(lambda: put(replica, b"second"), "a write")
        return replica

    return start


def wait(condition, what):
    wait_until(condition, what=what, timeout_seconds=120)


def put(replica, key):
    with replica.client() as client:
        return client.put(key, b"1").status == 204


def test_an_idle_store_goes_on_and_a_changed_one_keeps_its_keys_until_a_person_decides(broker, start_store, tmp_path):
    idle, changed = start_store("idle", "Leader"), start_store("changed", "Leaderless")
    broker.stop(signal.SIGTERM)
    shutil.copytree(broker.data, tmp_path / "copy")
    broker.start(kafka.java())
    cluster = KafkaCluster(broker.address())
    cluster.produce("changed", [Entry(b"old", b"1", time_ms=1)])  # with this header, the test need not wait a minute
    end = cluster.stable_end("idle")
    wait(lambda: "old" in changed.items() and idle.status()["log"]["position"] > end, "the doomed records")

    broker.stop(signal.SIGKILL)
    shutil.rmtree(broker.data)
    shutil.move(tmp_path / "copy", broker.data)
    broker.start(kafka.java())

    wait(lambda: idle.logged("the map follows the log again") and put(idle, b"third"), "the idle store to go on")
    assert idle.logged("stopped following the log") == []
    wait(lambda: "LogDamaged" in [each["reason"] for each in changed.status()["warnings"]], "the warning")
    assert (sorted(changed.items()), put(changed, b"third")) == (["first", "old", "second"], False)

    with ReplicaClient(changed.host, ADMIN_PORT, ADMIN) as admin:
        assert admin.request("POST", "/loss/accept").status == 202
    wait(lambda: put(changed, b"third") and "third" in changed.items(), "the changed store to go on")
    assert sorted(changed.items()) == ["first", "second", "third"]
