"""A real HorizontalPodAutoscaler scales a store through its scale subresource."""

from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from tests.e2e.custom_metrics import METRIC, custom_metrics
from tests.e2e.readers import Readers
from tests.support.cluster.kubectl import Cluster, condition_of
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until
from tools.environment import Environment
from tools.project import REPOSITORY
from tools.testbed.layout import CLIENT_IP


@pytest.mark.faults
@pytest.mark.timeout(600)
@pytest.mark.slow
def test_the_example_hpa_scales_a_store_by_its_request_rate(
    make_store: Callable[[str], Store], cluster: Cluster, environment: Environment, namespace: str, tmp_path: Path
) -> None:
    if not environment.testbed:
        pytest.fail("the API server must reach this machine: deselect it on a cluster of yours by -m 'not faults'")
    resource, autoscaler = yaml.safe_load_all((REPOSITORY / "examples/autoscaled-by-others.yaml").read_text())
    assert autoscaler["spec"]["metrics"][0]["pods"]["metric"]["name"] == METRIC
    store = make_store(resource["metadata"]["name"])
    store.apply(replicas=2)
    store.await_ready()
    with store.clients() as clients:
        assert clients[0].put(b"key", b"value").status == 204

    # Shrink the example to the load of this test.
    autoscaler["spec"]["maxReplicas"] = 3
    autoscaler["spec"]["metrics"][0]["pods"]["target"]["averageValue"] = "10"
    with (
        custom_metrics(store, address=CLIENT_IP, folder=tmp_path),
        Readers(store.through_service(), "/v1/kv/key", clients=2, rest=0.02) as readers,
    ):
        cluster.apply(autoscaler, namespace=namespace)
        wait_until(
            lambda: store.get()["spec"].get("replicas") == 3,
            what="the HPA asks for three replicas",
            timeout_seconds=120,
            every_seconds=0.5,
        )
        store.await_pods(3)

        # Check this while the metrics are still served: the HPA's next sync without them changes the condition.
        def has_valid_metric() -> bool:
            found = cluster.get("hpa", autoscaler["metadata"]["name"], namespace=namespace)
            return condition_of(found, "ScalingActive").get("reason") == "ValidMetricFound"

        wait_until(has_valid_metric, what="the HPA reads the metric", timeout_seconds=60, every_seconds=0.5)
    assert readers.failures == []
    assert "scaling" not in store.await_ready()["status"]
