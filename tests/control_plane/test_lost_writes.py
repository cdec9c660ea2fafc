"""The Kafka of a control plane loses acknowledged records, while the API server and an informer keep running."""

import json
import re
import subprocess
import uuid
from contextlib import contextmanager

import pytest

from tests.control_plane import programs
from tests.support.log.losses import PowerFailure, UncleanElection
from tests.support.waiting import wait_until
from tools.commands import CommandFailed
from tools.testbed.storage import STORE_KAFKA, STORE_TOPIC, broker_name

LOST = [f"lost-{number}" for number in range(20)]
NEW = [f"new-{number}" for number in range(30)]  # more than were lost, so that the revisions would catch up


class ConfigMaps:
    """The ConfigMaps of a new namespace. `list` and `get` return resource versions by name."""

    def __init__(self, cluster):
        self.namespace = f"losses-{uuid.uuid4().hex[:8]}"
        self._cluster = cluster

    def kubectl(self, *words, stdin=None):
        return self._cluster.kubectl(*words, "--request-timeout=20s", namespace=self.namespace, stdin=stdin)

    def send(self, verb, *metadata):
        items = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": each} for each in metadata]
        document = {"apiVersion": "v1", "kind": "List", "items": items}
        self.kubectl(verb, "--validate=false", "--filename=-", stdin=json.dumps(document))

    def create(self, *names):
        self.send("create", *({"name": name} for name in names))

    def list(self, query=""):
        return _parse_versions(self.kubectl("get", "--raw", f"/api/v1/namespaces/{self.namespace}/configmaps?{query}"))

    def get(self, *names):
        """A list comes from the API server's cache, but these objects come from the store."""
        return _parse_versions(self.kubectl("get", "configmaps", *names, "--ignore-not-found", "--output=json"))


def _parse_versions(text):
    return {item["metadata"]["name"]: item["metadata"]["resourceVersion"] for item in json.loads(text)["items"]}


@contextmanager
def informing(namespace, output):
    """Create the namespace, and yield a function that returns the resource versions in an informer of client-go."""

    def read():
        lines = output.read_text().split("\n")[:-1]
        return json.loads(lines[-1]) if lines else {}

    command = [programs.LOAD, f"-namespace={namespace}", "inform"]
    with output.open("wb") as file, subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file):
        yield read


def await_state(probe, what):
    """Wait for a true result. kubectl may fail meanwhile."""

    def attempt():
        try:
            return probe()
        except CommandFailed as error:
            raise AssertionError(error) from error

    return wait_until(attempt, what=what, timeout_seconds=180, every_seconds=0.5)


def read_start_time(cluster):
    return re.search(r"^process_start_time_seconds (.+)$", cluster.kubectl("get", "--raw", "/metrics"), re.MULTILINE)[1]


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("kind", [PowerFailure, UncleanElection])
def test_lists_and_informers_arrive_at_the_true_objects_without_a_restart(cluster, fault, tmp_path, kind):
    maps, loss = ConfigMaps(cluster), kind(fault, STORE_KAFKA, STORE_TOPIC, broker_name)
    started_at = read_start_time(cluster)
    with informing(maps.namespace, tmp_path / "informer") as informed:
        await_state(lambda: "kube-root-ca.crt" in informed(), "the namespace with its first ConfigMap")
        maps.create("changed", "deleted")
        durable = maps.list()

        loss.begin()
        await_state(lambda: maps.kubectl("label", "configmap", "changed", "step=lost", "--overwrite"), "a write")
        maps.kubectl("delete", "configmap", "deleted")
        maps.create(*LOST)
        lost = maps.list()
        await_state(lambda: informed() == lost, "the informer to have the objects that will be lost")
        loss.stop_brokers()
        loss.start_brokers()

        await_state(lambda: maps.get(*durable, *LOST) == durable, "the store to be as it was before the lost writes")
        await_state(lambda: maps.kubectl("label", "namespace", maps.namespace, "step=new", "--overwrite"), "a write")
        maps.create(*NEW)
        true = maps.get(*durable, *LOST, *NEW)
        assert true.keys() == {*durable, *NEW}
        assert min(int(true[name]) for name in NEW) > max(map(int, lost.values())), "no version is used twice"
        await_state(lambda: maps.list() == true, "a true list")
        await_state(lambda: maps.list("resourceVersion=0") == true, "a true list from the watch cache")
        await_state(lambda: informed() == true, "the informer to have the true objects")
        with pytest.raises(CommandFailed, match="Conflict"):
            maps.send("replace", {"name": "changed", "resourceVersion": lost["changed"]})

        maps.kubectl("delete", "configmap", "changed")
        await_state(lambda: informed().keys() == true.keys() - {"changed"}, "the informer to follow further changes")
    assert read_start_time(cluster) == started_at
