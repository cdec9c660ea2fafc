"""The queries of the chart's Grafana dashboard, on a real Prometheus that scrapes a store of three replicas.

The store's log is a file. The replicas export the same metrics with a file as with Kafka.
"""

import base64
import json
import math
import os
import re
from collections.abc import Iterator
from contextlib import closing
from string import Template
from typing import Any, Final
from urllib.parse import urlencode

import pytest

from sharedlogkv_operator.core.children.manifests import PodMonitorSettings, build_pod_monitor, build_selector
from tests.recipes import programs
from tests.recipes.shell import WAIT_SECONDS, Shell
from tests.support.operator.objects import build_resource
from tests.support.replica.access import ADMIN, build_user
from tests.support.replica.client import ReplicaClient
from tests.support.replica.led_store import ADMIN_PORT, LONG_TIMEOUTS, LedStore
from tests.support.waiting import wait_until
from tools.project import CHART

DASHBOARD: Final = json.loads((CHART / "files/dashboard.json").read_text())
PANELS: Final = [panel for panel in DASHBOARD["panels"] if panel["type"] != "row"]
TARGETS: Final = {f"{panel['title']} {each['refId']}": each for panel in PANELS for each in panel["targets"]}
IDENTITY: Final = build_resource().identity
VARIABLES: Final = {"namespace": IDENTITY.namespace, "store": IDENTITY.name, "__rate_interval": "5m"}
ETCD_PORT: Final = 23790


class Prometheus:
    """A client of Prometheus's API. It fills in the dashboard's variables, as Grafana does."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._moment: dict[str, str] = {}

    def fix_moment(self) -> None:
        """Evaluate later queries at the last moment whose scrapes have all ended. A later scrape may time out."""
        self._moment = {}
        scrapes = self.query("timestamp(up)")
        assert scrapes
        self._moment = {"time": str(min(seconds for _, seconds in scrapes))}

    def get(self, path: str, parameters: dict[str, str]) -> Any:
        """Return the data of an answer."""
        with ReplicaClient("127.0.0.1", self._port) as client:
            reply = client.request("GET", f"/api/v1/{path}?{urlencode(parameters)}")
        assert reply.status == 200, reply
        return reply.json()["data"]

    def query(self, expression: str, **variables: str) -> list[tuple[dict[str, str], float]]:
        """Return the labels and the value of each series."""
        data = self.get("query", {"query": Template(expression).substitute(VARIABLES | variables), **self._moment})
        return [(series["metric"], float(series["value"][1])) for series in data["result"]]

    def show(self, target: str) -> dict[str, float]:
        """Return the values of one of the `TARGETS` by their legends, which must be complete and distinct."""
        legend = Template(re.sub(r"{{(\w+)}}", r"${\1}", TARGETS[target]["legendFormat"]))
        series = self.query(TARGETS[target]["expr"])
        values = {legend.substitute(labels): value for labels, value in series}
        assert len(values) == len(series), series
        return values


def build_scrape_config(store: LedStore) -> dict[str, Any]:
    """Return a job with the labels that the Prometheus operator derives from the store's PodMonitor."""
    spec = build_pod_monitor(IDENTITY, PodMonitorSettings())["spec"]
    (endpoint,) = spec["podMetricsEndpoints"]
    labels = {re.sub(r"\W", "_", name): build_selector(IDENTITY)[name] for name in spec["podTargetLabels"]}
    labels |= {"namespace": IDENTITY.namespace, "container": "replica", "endpoint": endpoint["port"]}
    return {
        "job_name": IDENTITY.key,
        "scrape_interval": "1s",
        "metrics_path": endpoint["path"],
        "authorization": {"credentials": ADMIN.token},
        "metric_relabel_configs": [
            {name.replace("Label", "_label"): value for name, value in rule.items()}
            for rule in endpoint["metricRelabelings"]
        ],
        "static_configs": [
            {"targets": [f"{replica.host}:{ADMIN_PORT}"], "labels": {**labels, "pod": replica.name}}
            for replica in store.replicas
        ],
    }


def send_traffic(store: LedStore) -> None:
    """Write and read at each replica, with both APIs. The store has two keys afterwards."""
    etcd_put = json.dumps({"key": base64.b64encode(b"etcd").decode()}).encode()
    for replica in store.replicas:
        with replica.client() as client, ReplicaClient(replica.host, ETCD_PORT) as etcd:
            assert client.put(b"http", b"value").status in (200, 201, 204)
            assert client.get(b"http", consistency="linearizable").status == 200
            assert etcd.request("POST", "/v3/kv/put", body=etcd_put).status == 200


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LedStore]:
    """A store that does not run yet."""
    folder = tmp_path_factory.mktemp("store")
    store = LedStore(f"file://{folder}/log", folder)
    access = {"open": True, "users": [build_user("admin", "admin")], "quotas": [{"prefix": "http", "maxBytes": 1000}]}
    (folder / "access.json").write_text(json.dumps(access))
    for replica in store.replicas:
        # With a long lease, the leader stays the same on a busy machine.
        replica.options = {"etcd-port": ETCD_PORT, "lease-seconds": 10, **LONG_TIMEOUTS}
        replica.options["access-file"] = folder / "access.json"
    yield store
    store.stop()


@pytest.fixture(scope="module")
def prometheus(store: LedStore, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Prometheus]:
    """A Prometheus that has scraped each replica of the running store before and after some traffic."""
    folder = tmp_path_factory.mktemp("prometheus")
    (folder / "prometheus.yml").write_text(json.dumps({"scrape_configs": [build_scrape_config(store)]}))
    with closing(Shell(folder, {"PATH": f"{programs.FOLDER}:{os.environ['PATH']}"})) as shell:
        # Prometheus starts first, because it waits five seconds before it scrapes.
        job = shell.start(
            "exec prometheus --config.file=prometheus.yml --storage.tsdb.path=data --web.listen-address=127.0.0.1:0"
        )
        store.start()
        prometheus = Prometheus(int(job.await_output(r'"Listening on".* address=127\.0\.0\.1:(\d+)')[1]))

        def has_seen_traffic() -> bool:
            send_traffic(store)
            prometheus.fix_moment()
            busy = prometheus.query("up == 1 and on (pod) rate(slkv_replica_etcd_calls_total[5m]) > 0")
            return len(busy) == len(store.replicas)

        wait_until(has_seen_traffic, what="traffic at each replica", timeout_seconds=WAIT_SECONDS)
        yield prometheus


@pytest.mark.parametrize("target", TARGETS)
def test_a_query_finds_data_of_the_selected_store_only(prometheus: Prometheus, target: str) -> None:
    values = prometheus.show(target)
    assert values
    assert all(map(math.isfinite, values.values())), values
    assert prometheus.query(TARGETS[target]["expr"], store="other") == []
    assert prometheus.query(TARGETS[target]["expr"], namespace="other") == []


def test_the_variables_offer_the_namespace_and_the_store(prometheus: Prometheus) -> None:
    offered = {}
    for variable in DASHBOARD["templating"]["list"]:
        if variable["type"] == "query":
            selector, label = re.fullmatch(r"label_values\((.+), (\w+)\)", variable["query"]).groups()
            match = Template(selector).substitute(VARIABLES)
            offered[variable["name"]] = prometheus.get(f"label/{label}/values", {"match[]": match})
    assert offered == {"namespace": [IDENTITY.namespace], "store": [IDENTITY.name]}


def test_the_overview_shows_the_state_of_the_store(prometheus: Prometheus, store: LedStore) -> None:
    assert prometheus.show("Ready replicas A") == {"ready": 3}
    assert prometheus.show("Leader A") == {store.leader().name: 1}
    assert prometheus.show("Keys A") == {"keys": 2}
    assert 0 < prometheus.show("Revision A")["revision"] <= store.leader().metric("slkv_replica_revision")
    size = prometheus.show("Size A")["size"] / prometheus.show("Size B")["limit"]
    assert prometheus.show("Size limit used A") == {"size": pytest.approx(size)}
    assert prometheus.show("Fullest quotas A") == {"http": pytest.approx(0.309)}


def test_the_selector_of_etcds_alerts_finds_etcds_series_and_no_others(prometheus: Prometheus) -> None:
    names = prometheus.get("label/__name__/values", {"match[]": '{job=~".*etcd.*"}'})
    assert [name.partition("_")[0] for name in names] == ["etcd"] * 6
    assert len(prometheus.query('etcd_server_has_leader{job=~".*etcd.*"} == 1')) == 3
    assert len(prometheus.query("etcd_server_is_leader == 1")) == 1
    assert len(prometheus.query("max without (instance, pod) (etcd_server_leader_changes_seen_total)")) == 3


def test_each_panel_has_a_description_a_unit_and_the_selected_data_source() -> None:
    assert len(TARGETS) == sum(len(panel["targets"]) for panel in PANELS), "a title or a refId is used twice"
    assert len({panel["id"] for panel in DASHBOARD["panels"]}) == len(DASHBOARD["panels"])
    for panel in PANELS:
        assert panel["description"]
        assert panel["fieldConfig"]["defaults"]["unit"]
        assert panel["datasource"]["uid"] == "${datasource}"
