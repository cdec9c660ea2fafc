"""A control plane under load, while its store and the store's Kafka fail."""

import contextlib
import itertools
import time

import pytest

from tests.control_plane.churn import churning
from tests.control_plane.store_faults import StoreFaults, is_compacted_at
from tests.support.waiting import wait_until
from tools.commands import CommandFailed, run
from tools.testbed.storage import STORE_NUMBERS, STORE_TOPIC, broker_name

LOAD_SECONDS = 20 * 60
CONTROLLER_MANAGER = "kube-controller-manager"


def await_renewal(cluster):
    """Return the holder of the controller manager's lease, after its next renewal. A restart changes the holder."""

    def read():
        return cluster.get("lease", CONTROLLER_MANAGER, namespace="kube-system")["spec"]

    before = wait_until(read, what="the lease", timeout_seconds=60, every_seconds=1)["renewTime"]
    wait_until(lambda: read()["renewTime"] != before, what="a renewal", timeout_seconds=60, every_seconds=1)
    return read()["holderIdentity"]


@pytest.mark.slow
@pytest.mark.timeout(2 * LOAD_SECONDS)
def test_no_fault_loses_an_object_or_makes_a_watch_cache_list_again(environment, cluster, fault):
    fault("proc-kill", CONTROLLER_MANAGER)
    fault("proc-option", CONTROLLER_MANAGER, "leader-elect=true")
    fault("proc-start", CONTROLLER_MANAGER)
    holder = await_renewal(cluster)

    with churning(cluster, writes_per_second=100) as churn:
        store, end = StoreFaults(fault, churn), time.monotonic() + LOAD_SECONDS
        # Kafka must compact within this test. Each record still stays for the default of 10 minutes.
        store.kafka.configure_topic(STORE_TOPIC, {"segment.ms": "60000", "min.cleanable.dirty.ratio": "0.01"})
        first_offset = store.kafka.stable_end(STORE_TOPIC)
        faults = itertools.cycle((store.kill_leader, store.kill_broker, store.roll))
        while time.monotonic() < end:
            cause_fault = next(faults)
            print(time.strftime("%X"), cause_fault.__name__, flush=True)
            cause_fault()
            churn.await_writes()
            assert await_renewal(cluster) == holder
        run(environment.testbed, "status")  # fails if a process has ended, as the controller manager does without lease

        assert is_compacted_at(first_offset)
        print(time.strftime("%X"), "replace_all", flush=True)
        store.replace_all()


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_api_server_serves_its_cache_without_kafka_and_recovers(cluster, fault):
    def is_ready():
        return cluster.kubectl("get", "--raw", "/readyz") == "ok"

    def is_unready():
        with contextlib.suppress(CommandFailed):
            return not is_ready()
        return True

    cluster.kubectl("create", "configmap", "before-outage")
    cluster.kubectl("get", "configmaps")  # waits until the cache has it
    for number in STORE_NUMBERS:
        fault("proc-kill", broker_name(number))
    wait_until(is_unready, what="an API server that is not ready", timeout_seconds=60)
    for words in (("create", "configmap", "during-outage"), ("get", "configmap", "before-outage")):
        with pytest.raises(CommandFailed):
            cluster.kubectl(*words, "--request-timeout=20s")
    assert "before-outage" in cluster.kubectl("get", "--raw", "/api/v1/namespaces/default/configmaps?resourceVersion=0")

    for number in STORE_NUMBERS:
        fault("proc-start", broker_name(number))
    wait_until(is_ready, what="a ready API server", timeout_seconds=180)
    wait_until(lambda: cluster.kubectl("delete", "configmap", "before-outage"), what="a write", timeout_seconds=60)
