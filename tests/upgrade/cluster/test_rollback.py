"""After `helm rollback` and the next upgrade, each spec is what it was.

The charts' pods match no node. The test runs the operator's step itself, so it decides when an operator looks.
"""

import asyncio
import json
import shutil

import pytest
import yaml

from sharedlogkv_operator.clients.kube import ApiServer
from sharedlogkv_operator.core.model.resource import parse_partial_resource
from sharedlogkv_operator.metrics import Metrics
from sharedlogkv_operator.reconcile.saved_spec import keep_spec_whole
from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import load_configuration
from tests.support.waiting import wait_until
from tests.upgrade.cluster.installation import HELM_RELEASE, NAMESPACE, OPERATOR_NAMESPACE
from tests.upgrade.releases import each_release_that_saves_no_spec
from tools.commands import CommandFailed
from tools.project import CHART, CRD

WAYS_TO_APPLY = {"client-side": (), "server-side": ("--server-side",)}
"""The name of each store, with the options of its `kubectl apply`."""

RULE = {"prefix": "", "actions": ["read"]}
STORAGE = {"url": "s3://backups/shop/", "secretRef": {"name": "s3"}, "addressingStyle": "Path"}
TODAY = {
    "kafka": {"bootstrapServers": "kafka:9092"},
    "etcd": {"enabled": True, "userManagement": True, "maxTxnOps": 1000},
    "access": {
        "users": [{"name": "shop", "secretName": "shop-login", "rules": [RULE], "limits": {"writeBytesPerSecond": 1}}],
        "limits": {"writeBytesPerSecond": "1Mi"},
        "quotas": [{"prefix": "", "maxBytes": "1Gi"}, {"prefix": "a/", "maxBytes": 1000}],
        "defaultQuotaBytes": "1Mi",
    },
    "console": {"enabled": False},
    "startFrom": "Log",
    "podTemplate": {"hostUsers": False, "schedulerName": "packer"},
    "backup": {"schedule": "0 3 * * *", "destination": STORAGE | {"serverSideEncryption": {"algorithm": "AES256"}}},
    "bootstrap": {"backup": STORAGE | {"allowEmpty": True, "store": "shop", "time": "2026-03-01T14:05:00Z"}},
}
NEXT = TODAY | {
    "mirror": {"source": "other"},
    "leader": {"priority": 7},
    "service": {"type": "Headless"},
    "access": {"users": [{"name": "shop", "secretName": "shop-login", "team": "a", "rules": [RULE | {"deny": True}]}]},
}


def write_next_chart(folder):
    """Return a copy of today's chart whose CRD takes `NEXT`."""
    chart = shutil.copytree(CHART, folder)
    crd = json.loads(json.dumps(yaml.safe_load(CRD.read_text())))  # without shared parts
    add_next_fields(crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"])
    (chart / "files/crds" / CRD.name).write_text(json.dumps(crd))
    return chart


def add_next_fields(fields):
    """Add a section, a field with a default, a value of an enum, and fields in a keyed and in an atomic list."""
    mirror = {"source": {"type": "string"}, "lag": {"type": "integer", "default": 5}}
    fields["mirror"] = {"type": "object", "properties": mirror}
    fields["leader"]["properties"]["priority"] = {"type": "integer", "default": 1}
    fields["service"]["properties"]["type"]["enum"].append("Headless")
    user = fields["access"]["properties"]["users"]["items"]["properties"]
    user["team"] = {"type": "string"}
    user["rules"]["items"]["properties"]["deny"] = {"type": "boolean"}


class Site:
    """A Helm release, and a store for each way to apply."""

    def __init__(self, cluster):
        self.cluster = cluster

    def helm(self, action, *words):
        settings = () if action in ("rollback", "uninstall") else ("--set", "nodeSelector.nodes=none")
        self.cluster.helm(action, HELM_RELEASE, *map(str, words), *settings, "--namespace", OPERATOR_NAMESPACE)

    def kubectl(self, *words, **options):
        return self.cluster.kubectl(*words, namespace=NAMESPACE, **options)

    def apply(self, spec):
        for name, options in WAYS_TO_APPLY.items():
            store = {"apiVersion": "sharedlog.dev/v1alpha1", "kind": "SharedLogKV", "metadata": {"name": name}}
            self.kubectl("apply", *options, "--filename=-", stdin=json.dumps(store | {"spec": spec}))

    def await_crd(self, field, *, is_known):
        """Wait until the API server uses a CRD that has a field of this name, or that lacks it."""
        probe = {"apiVersion": "sharedlog.dev/v1alpha1", "kind": "SharedLogKV", "metadata": {"name": "probe"}}
        probe["spec"] = {name: NEXT[name] for name in ("kafka", "bootstrap", "mirror")}
        words = ("create", "--dry-run=server", "--validate=false", "--output=json", "--filename=-")

        def is_in_use():
            try:
                stored = json.loads(self.kubectl(*words, stdin=json.dumps(probe)))
            except CommandFailed as error:  # The first CRD is not established yet.
                raise AssertionError(error) from error
            return (field in json.dumps(stored["spec"])) == is_known

        wait_until(is_in_use, what="the installed CRD", timeout_seconds=60)

    def edit(self, change):
        self.kubectl("patch", "slkv", *WAYS_TO_APPLY, "--type=merge", "--patch", json.dumps({"spec": change}))

    def read_specs(self):
        return [store["spec"] for store in json.loads(self.kubectl("get", "slkv", "--output=json"))["items"]]

    def run_operator(self):
        """Run the first step of a pass for each store. Return the distinct results."""

        async def run():
            kube = ApiServer(await load_configuration(self.cluster.environment.kubeconfig), metrics=Metrics())
            try:
                stores = [parse_partial_resource(await kube.get_resource(NAMESPACE, name)) for name in WAYS_TO_APPLY]
                results = [(await keep_spec_whole(kube, store))[1] for store in stores]
            finally:
                await kube.close()
            return {(result.pruned, result.error) for result in results}

        return asyncio.run(run())


WHOLE = {((), "")}


@pytest.fixture
def site(environment):
    site = Site(Cluster(environment))
    yield site
    site.helm("uninstall")
    site.kubectl("delete", "crd", "sharedlogkvs.sharedlog.dev")


@pytest.mark.timeout(600)
def test_a_rollback_from_the_next_release_loses_no_field(site, tmp_path):
    next_chart = write_next_chart(tmp_path / "next")
    site.helm("install", CHART, "--create-namespace")
    site.helm("upgrade", next_chart)
    site.await_crd("mirror", is_known=True)
    site.apply(NEXT)
    assert site.run_operator() == WHOLE
    specs = site.read_specs()

    site.helm("rollback")
    site.await_crd("mirror", is_known=False)
    users = ("spec.access.users[0].rules[0].deny", "spec.access.users[0].team")
    pruned = {((*users, "spec.leader.priority", "spec.mirror"), "")}
    assert site.run_operator() == pruned
    site.edit({"replicas": 5})
    assert site.run_operator() == pruned

    site.helm("upgrade", next_chart)
    site.await_crd("mirror", is_known=True)
    assert site.run_operator() == WHOLE
    assert site.read_specs() == [spec | {"replicas": 5} for spec in specs]

    # The users still own the fields, so their manifests can change and remove them.
    site.apply(TODAY | {"leader": {"priority": 8}})
    assert site.run_operator() == WHOLE
    for spec in site.read_specs():
        assert ("mirror" in spec, spec["leader"]["priority"], spec["access"]["users"]) == (
            (False, 8, TODAY["access"]["users"])
        )
    with pytest.raises(CommandFailed, match=r'unknown field "spec\.mirorr"'):
        site.apply(TODAY | {"mirorr": {}})


@pytest.mark.timeout(600)
@each_release_that_saves_no_spec
def test_a_rollback_to_a_release_that_saves_nothing_loses_no_field_and_keeps_the_edits(site, release):
    site.helm("install", release.unpack() / "charts/sharedlogkv", "--create-namespace")
    site.helm("upgrade", CHART)
    site.await_crd("allowEmpty", is_known=True)
    site.apply(TODAY)
    assert site.run_operator() == WHOLE
    specs = site.read_specs()

    site.helm("rollback")
    site.await_crd("allowEmpty", is_known=False)
    site.edit({"replicas": 5, "tls": {"mode": "Disabled"}})

    site.helm("upgrade", CHART)
    site.await_crd("allowEmpty", is_known=True)
    assert "allowEmpty" not in json.dumps(site.read_specs())
    assert site.run_operator() == WHOLE
    assert site.read_specs() == [spec | {"replicas": 5, "tls": spec["tls"] | {"mode": "Disabled"}} for spec in specs]
