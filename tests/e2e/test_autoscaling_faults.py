"""The built-in autoscaler while the operator, the network or a replica fails."""

import json
import os
import signal
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from tests.e2e.conftest import OPERATOR_NAMESPACE
from tests.e2e.scaling.load import put_read_key, reading
from tests.e2e.scaling.producer import measure_records_per_cpu_second, producing
from tests.e2e.scaling.stores import (
    annotate,
    await_reason,
    changes_of,
    condition,
    count_of,
    create_scaled,
    leader_of,
    set_autoscaling,
)
from tests.e2e.scaling.timeline import Timeline, all_take_reads
from tests.support.cluster.kubectl import Cluster, Pod, parse_pod
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until
from tools.diagnosis import OPERATOR_SELECTOR
from tools.environment import Environment

MIN_THROTTLED_CPUS = 0.02
MIN_THROTTLED_RECORDS_PER_SECOND = 9_000
"""A throttled replica keeps enough CPU to apply this rate. On a slow machine, less would fail its liveness probe."""


def cgroup_of(pod: Pod) -> Path:
    """Return the cgroup of a testbed pod, which is the parent of its containers' cgroups."""
    hierarchy = Path("/sys/fs/cgroup/cpu")  # cgroups v1
    root = hierarchy if hierarchy.exists() else hierarchy.parent
    (group,) = (root / "slkv-testbed").glob(f"*/node*/kubepods/*/pod{pod.uid}")
    return group


def throttle(pod: Pod, *, cpus: float) -> None:
    """Limit a testbed pod's CPU without telling Kubernetes, as on an overcommitted node."""
    group = cgroup_of(pod)
    if (group / "cpu.max").exists():  # cgroups v2
        (group / "cpu.max").write_text(f"{int(cpus * 100_000)} 100000")
        return
    quota = str(int(cpus * int((group / "cpu.cfs_period_us").read_text())))
    for container in group.glob("*/cpu.cfs_quota_us"):  # a container's quota must not exceed the pod's
        container.write_text(quota)
    (group / "cpu.cfs_quota_us").write_text(quota)


def freeze(pod: Pod) -> None:
    """Stop every process of a testbed pod with SIGSTOP, like a debugger or a hanging disk."""
    for processes in cgroup_of(pod).glob("*/cgroup.procs"):
        for process in processes.read_text().split():
            os.kill(int(process), signal.SIGSTOP)


def kill_operator(cluster: Cluster) -> None:
    """Kill the operator, and wait until its replacement is Ready."""
    words = ("--selector", OPERATOR_SELECTOR)
    cluster.kubectl("delete", "pods", *words, "--force", "--grace-period=0", namespace=OPERATOR_NAMESPACE)

    # `kubectl wait` would fail if the ReplicaSet has not created the new pod yet.
    def is_ready() -> bool:
        found = json.loads(cluster.kubectl("get", "pods", *words, "--output=json", namespace=OPERATOR_NAMESPACE))
        return any(parse_pod(pod).is_ready for pod in found["items"])

    wait_until(is_ready, what="a new operator is Ready", timeout_seconds=180, every_seconds=0.5)


@pytest.mark.faults
@pytest.mark.timeout(900)
@pytest.mark.slow
def test_the_count_follows_the_reads_without_failed_requests_despite_an_operator_crash(
    make_store: Callable[[str], Store], cluster: Cluster
) -> None:
    """The next operator goes on to scale and to move clients. The scale-down keeps the leader, which is a newer pod."""
    store = create_scaled(make_store("scaled"), replicas=1, maxReplicas=3)
    put_read_key(store)
    (first,) = store.pods()
    with Timeline(store) as timeline, reading(store) as reads:
        # Wait for the status: a kill just after the write of the count would lose the scale-up's reason.
        timeline.follow_until(lambda _: changes_of(store), what="a scale-up", timeout_seconds=150)
        kill_operator(cluster)
        # The new operator first waits for the old Lease to expire.
        timeline.follow_until(
            lambda now: now.desired == 3 and all_take_reads(now), what="three replicas take reads", timeout_seconds=300
        )
        # Pause before the load falls, so that no scale-down can overtake the transfer of the leadership.
        annotate(store, "sharedlog.dev/pause-scaling=true")
        await_reason(store, "ScalingActive", "ScalingPaused")
        reads.set_rate(40)
        assert {reason for *_, reason in changes_of(store)} <= {"ReadSteal", "CatchUp"}
        standby = next(pod.name for pod in store.pods() if pod.name != first.name)
        annotate(store, f"sharedlog.dev/transfer-leader={standby}")
        timeline.follow_until(
            lambda _: leader_of(store).get("name") == standby, what="a new leader", timeout_seconds=60
        )
        leader = leader_of(store)
        assert count_of(store) == 3
        annotate(store, "sharedlog.dev/pause-scaling-")
        timeline.follow_until(lambda _: changes_of(store)[0][1] == 1, what="one replica", timeout_seconds=240)
        (last,) = store.await_pods(1)
    assert (last.name, store.await_ready()["status"]["leader"]) == (standby, leader)
    assert reads.failures == {}
    assert changes_of(store)[:2] == [(2, 1, "Down"), (3, 2, "Down")]


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_the_count_holds_while_the_replicas_are_unreachable(
    make_store: Callable[[str], Store], cluster: Cluster, namespace: str
) -> None:
    policy = {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": "no-admin-port"},
        "spec": {
            "podSelector": {},
            "policyTypes": ["Ingress"],
            "ingress": [{"ports": [{"port": 8080}, {"port": 8081}]}],
        },
    }
    cluster.kubectl("create", "--filename", "-", stdin=json.dumps(policy), namespace=namespace)
    # Policies add up, and the store's own policy would admit the operator.
    spec = {"networkPolicy": {"enabled": False}}
    store = create_scaled(make_store("scaled"), replicas=2, maxReplicas=3, down_seconds=5, spec=spec)
    # The warm-up has the same reason, and a policy takes effect with a delay. Allow a scale-down only after that.
    active = await_reason(store, "ScalingActive", "MetricsUnavailable", containing="do not report their load")
    assert active["status"] == "False"
    set_autoscaling(store, minReplicas=1)
    until = time.monotonic() + 30  # longer than the warm-up and the stabilization window together

    def is_over() -> bool:
        return count_of(store) != 2 or time.monotonic() > until

    wait_until(is_over, what="the time is over", timeout_seconds=60, every_seconds=1)
    assert count_of(store) == 2
    cluster.kubectl("delete", "networkpolicy", "no-admin-port", namespace=namespace)
    wait_until(lambda: count_of(store) == 1, what="a scale-down", timeout_seconds=90, every_seconds=0.5)


@pytest.mark.faults
@pytest.mark.timeout(600)
@pytest.mark.slow
def test_a_throttled_replica_is_replaced_and_a_frozen_replica_is_restarted(
    make_store: Callable[[str], Store], environment: Environment
) -> None:
    """Each fault has its own store, so both run at the same time. The healthy replicas must stay."""
    if not environment.testbed:
        pytest.fail("this takes CPU from pods of the testbed: deselect it on a cluster of yours by -m 'not faults'")
    create = partial(create_scaled, cpu="100m", down_seconds=20, spec={"writeMode": "Leaderless"})  # for the producer
    measured = create(make_store("measured"), replicas=1, mode="None")
    records_per_cpu_second = measure_records_per_cpu_second(environment, measured)
    measured.cluster.kubectl("delete", "slkv", measured.name, namespace=measured.namespace)
    throttled_cpus = max(MIN_THROTTLED_CPUS, MIN_THROTTLED_RECORDS_PER_SECOND / records_per_cpu_second)
    healthy_cpus = 5 * throttled_cpus
    print(f"measured {records_per_cpu_second:.0f} records per CPU second; the slow replica gets {throttled_cpus} CPUs")
    cpu_limit = f"{healthy_cpus * 1000:.0f}m"
    first = create(make_store("throttled"), replicas=2, maxReplicas=4, targetLagSeconds=3, cpu=cpu_limit)
    second = create(make_store("frozen"), replicas=2, maxReplicas=4, targetLagSeconds=3)
    slow, neighbour = first.await_pods(2)
    frozen, other = second.await_pods(2)
    # The throttled replica can apply only half of this rate. A healthy replica needs 40 % of its CPU limit for it.
    rate = 2 * throttled_cpus * records_per_cpu_second
    with producing(environment, first, rate=rate), producing(environment, second, rate=500):
        wait_until(
            lambda: {condition(store, "ScalingActive").get("reason") for store in (first, second)} == {"Steady"},
            what="all keep up",
            timeout_seconds=90,
            every_seconds=0.5,
        )
        throttle(slow, cpus=throttled_cpus)
        freeze(frozen)
        reasons_while_frozen: set[str] = set()

        def is_over() -> bool:
            reason = condition(second, "ScalingActive")["reason"]
            restarts = {pod.uid: pod.restarts for pod in second.pods()}
            if restarts.get(frozen.uid) == 0:  # after its restart, the replica may lag briefly like a straggler
                reasons_while_frozen.add(reason)
            return slow.uid not in {pod.uid for pod in first.pods()} and restarts == {frozen.uid: 1, other.uid: 0}

        wait_until(is_over, what="one was replaced, one restarted", timeout_seconds=200, every_seconds=0.5)
        assert neighbour.uid in {pod.uid for pod in first.await_pods(2)}
        assert {pod.uid for pod in second.await_pods(2)} == {frozen.uid, other.uid}
        wait_until(lambda: changes_of(first)[0][1] == 2, what="the scale-down is reported", timeout_seconds=30)
    assert changes_of(first) == [(3, 2, "Straggler"), (2, 3, "Straggler")]
    # The autoscaler only waits for a frozen replica. The liveness probe restarts it.
    assert changes_of(second) == []
    assert {"Booting"} <= reasons_while_frozen <= {"Steady", "MetricsUnavailable", "Booting"}
