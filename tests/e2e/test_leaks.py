"""No secret of the session appears in logs, metrics, events, conditions or error responses.

This test runs after all other selected tests, and searches their output too: `-k "kafka_access or leaks"`.
"""

from collections.abc import Callable
from dataclasses import replace
from secrets import token_hex

import pytest

from tests.e2e.session_recorder import SessionRecorder
from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.store import Store
from tests.support.secret_search import find_secrets
from tests.support.waiting import wait_until

METRIC = "slkv_replica_audit_dropped_lines_total"
SOURCES_WITH_NAMES = {
    "operator logs",
    "operator metrics",
    "replica logs",
    "replica statuses",
    "events",
    "store statuses",
    "error responses",
}


@pytest.mark.faults  # reads the log files on the testbed's nodes
@pytest.mark.last
@pytest.mark.timeout(600)
def test_only_the_planted_secrets_appear_in_the_output_of_the_session(
    make_store: Callable[[str], Store], cluster: Cluster, namespace: str, recorder: SessionRecorder | None
) -> None:
    """One planted secret is also the name of a store, so it reaches the output in the same way as a real leak.

    A replica's metrics contain no user input. For them, the name of a metric is planted as a second secret.
    """
    assert recorder, "this needs a testbed: deselect it on a cluster of yours by -m 'not faults'"
    store, planted = make_store(f"planted-{token_hex(8)}"), f"{namespace}/planted"
    cluster.apply_secret("planted", {"name": store.name, "metric": METRIC}, namespace=namespace)
    store.apply(replicas=1)
    store.await_ready()
    with store.clients() as (client,):
        assert client.get(b"key", consistency=store.name).status == 400
    # All tokens of the cluster's service accounts begin like this token, so the search also covers the operator's.
    refused = cluster.kubectl("create", "token", "default", namespace=namespace).strip()
    with store.clients(credentials=replace(store.credentials(), token=refused)) as (client,):
        assert client.get(b"key").status == 401

    def is_recorded() -> bool:
        recorder.scrape(namespace)
        output = recorder.output()
        assert {
            source for source in output if any(store.name.encode() in text for text in output[source])
        } == SOURCES_WITH_NAMES
        return "replica metrics" in output

    wait_until(is_recorded, what="every source has the planted secret", timeout_seconds=60, every_seconds=1)
    cluster.kubectl("delete", "secret", "planted", namespace=namespace)
    store.delete()  # the search must cover deleted Secrets and pods

    secrets, output = recorder.secrets(), recorder.output()
    print(
        f"searched for {len(secrets)} secrets in", {source: sum(map(len, output[source])) for source in output}, "bytes"
    )
    assert refused.encode() in secrets
    assert {f"{namespace}/{store.name}-{entry}" for entry in ("admin/SLKV_TOKEN", "replica/tls.key")} <= {
        *secrets.values()
    }
    found = {source: find_secrets(secrets, texts) for source, texts in output.items()}
    assert found == {source: {f"{planted}/name"} for source in SOURCES_WITH_NAMES} | {
        "replica metrics": {f"{planted}/metric"}
    }
