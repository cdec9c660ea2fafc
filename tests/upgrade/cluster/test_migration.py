"""The operator takes over a running store of the release that had no access control and another selector."""

import http.client
import itertools
import json
import time
from collections import Counter
from contextlib import suppress

import pytest

from sharedlogkv_operator.core.model.pods import read_variables
from tests.support.cluster.kubectl import condition_of, image_settings
from tests.support.cluster.store import Store
from tests.support.credentials import ANONYMOUS
from tests.support.replica.client_threads import ClientThreads
from tests.support.waiting import wait_until
from tests.upgrade.cluster.installation import NAMESPACE, await_image, run_helm
from tests.upgrade.releases import each_release_without_revisions
from tools.project import CHART

REPLICAS = 2
OLD_SPEC = {
    "topic": {"name": "accounts.sessions"},  # without the prefix of the namespace
    "maxLagSeconds": 20,
    "reads": {"defaultConsistency": "Session", "maxLagMs": 200},
    "autoscaling": {"mode": "External"},
}


class Reader(ClientThreads):
    """Reads a key with a saved token, on a new connection each time, and counts the results."""

    def __init__(self, connect, token):
        self.results = Counter()
        super().__init__("reader", [lambda: self._read(connect, token)])

    def _read(self, connect, token):
        while not self._stop.is_set():
            try:
                with connect() as client:
                    reply = client.get(b"colour", token=token, consistency="session")
                self.results[reply.status, reply.body] += 1
            except (OSError, http.client.HTTPException) as error:
                self.results[repr(error)] += 1
            time.sleep(0.05)


class Writer(ClientThreads):
    """Writes new keys, on a new connection each time, and notes when each write was acknowledged."""

    def __init__(self, connect):
        self.acknowledged = {}
        super().__init__("writer", [lambda: self._write(connect)])

    def _write(self, connect):
        for key in (f"written/{number}" for number in itertools.count()):
            with suppress(OSError, http.client.HTTPException), connect() as client:
                if client.put(key.encode(), b"x").status == 204:
                    self.acknowledged[key] = time.monotonic()
            if self._stop.wait(0.1):
                return


@pytest.mark.exclusive  # a read with an old token is linearizable, and has one second
@pytest.mark.timeout(900)
@each_release_without_revisions
def test_a_store_keeps_its_data_its_settings_and_its_readers(release, cluster):
    store, today = Store(cluster, NAMESPACE, "sessions", brokers=1), cluster.environment.image
    store.apply(replicas=REPLICAS, **OLD_SPEC)
    await_image(store, release.image, replicas=REPLICAS)
    store.await_service(ANONYMOUS)
    topic_id, connect = store.get()["status"]["topic"]["id"], store.through_service(ANONYMOUS)
    with connect() as client:
        token = client.put(b"colour", b"blue").token

    with Reader(connect, token) as reader, Writer(connect) as writer:
        run_helm(cluster, "upgrade", str(CHART), "--reuse-values", *image_settings(today))
        pods = await_image(store, today, replicas=REPLICAS)
    assert set(reader.results) == {(200, b"blue")}, reader.results

    with connect() as client:
        assert client.put(b"colour", b"green").status == 204
        assert client.get(b"colour", consistency="linearizable").body == b"green"
        assert set() < writer.acknowledged.keys() <= client.map(prefix=b"written/").keys()
    pauses = [later - earlier for earlier, later in itertools.pairwise(writer.acknowledged.values())]
    print(f"{reader.results.total()} reads, {len(pauses) + 1} writes, longest pause of writes {max(pauses):.1f} s")
    variables = read_variables(pods[0])
    names = ("TOPIC_ID", "SHED_AT_LAG_SECONDS", "DEFAULT_MAX_LAG_SECONDS", "DEFAULT_CONSISTENCY")
    assert [variables[f"SLKV_REPLICA_{name}"] for name in names] == [topic_id, "20", "0.2", "eventual"]
    assert pods[0]["metadata"]["labels"]["sharedlog.dev/cluster"] == store.name
    listed = ("get", "replicasets,networkpolicies", f"--selector=app.kubernetes.io/instance={store.name}", "-o", "name")
    assert len(cluster.kubectl(*listed, namespace=NAMESPACE).split()) == 1
    assert "reads.shedAtLagSeconds" in condition_of(store.get(), "Deprecated")["message"]

    store.apply(replicas=REPLICAS, **OLD_SPEC)  # as a GitOps tool does
    assert condition_of(store.await_ready(), "Open")["status"] == "True"

    closed = json.dumps({"spec": {"access": {"mode": "Authenticated"}}})
    cluster.kubectl("patch", "slkv", store.name, "--type=merge", "--patch", closed, namespace=NAMESPACE)
    assert condition_of(store.await_ready(), "Open") == {}

    def is_refused():
        with connect() as client:
            return client.get(b"colour").status == 401

    wait_until(is_refused, what="a request without a token is refused", timeout_seconds=120, every_seconds=0.5)
