"""The pods that take and restore backups, and the settings of the replicas that belong to them."""

import pytest

from sharedlogkv_operator.core.backup.job_manifests import build_cron_job, build_restore_job, list_job_peers
from sharedlogkv_operator.core.children.manifests import build_deployment, build_network_policy, build_selector
from sharedlogkv_operator.core.model.pods import read_template_variables
from tests.support.operator.jobs import BACKUP, BOOTSTRAP, STORAGE
from tests.support.operator.objects import build_resource

RESULT = "--result-file=/dev/termination-log"


def build_backup_pod(backup=None, **spec):
    resource = build_resource(spec={"backup": BACKUP | (backup or {}), **spec})
    cron_job = build_cron_job(resource, resource.spec.backup, default_image="image:1", is_suspended=False)
    return cron_job["spec"]["jobTemplate"]["spec"]["template"]


def build_restore_pod(**spec):
    resource = build_resource(spec=BOOTSTRAP | spec)
    return build_restore_job(resource, resource.spec.bootstrap, default_image="image:1")["spec"]["template"]


def read_variables(container):
    """Return the values of the variables, with `secret/entry` for a reference."""
    return {
        each["name"]: each.get("value") or "{name}/{key}".format(**each["valueFrom"]["secretKeyRef"])
        for each in container["env"]
    }


def test_a_backup_gets_its_folder_its_retention_and_both_logins():
    storage = {
        "url": "s3://b/f",
        "endpoint": "s3.example:9000",
        "region": "r",
        "caSecretRef": {"name": "c", "key": "k"},
    }
    pod = build_backup_pod({"destination": STORAGE | storage, "retention": {"count": 3, "maxAgeSeconds": "2d"}})["spec"]
    (container,) = pod["containers"]
    assert container["command"] == ["slkv", "backup", "s3://b/f/", RESULT, "--keep=3", "--keep-for=172800s"]
    variables, mounts = (
        read_variables(container),
        {each["name"]: each["mountPath"] for each in container["volumeMounts"]},
    )
    assert variables == {
        "TMPDIR": mounts["scratch"],
        "SLKV_URL": "store-admin/SLKV_URL",
        "SLKV_TOKEN": "store-admin/SLKV_TOKEN",
        "SLKV_CA": "store-admin/ca.crt",
        "AWS_ENDPOINT_URL": "https://s3.example:9000",
        "AWS_REGION": "r",
        "AWS_DEFAULT_REGION": "r",
        "AWS_CA_BUNDLE": f"{mounts['storage-ca']}/ca.crt",
        "AWS_EC2_METADATA_DISABLED": "true",
        **{name: f"s3/{name}" for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")},
    }
    assert {volume["name"] for volume in pod["volumes"]} == set(mounts)


def test_workload_identity_selects_the_service_account_and_sets_no_credentials():
    destination = {"url": "s3://b/", "serviceAccountName": "backups"}
    pod = build_backup_pod({"destination": destination}, podTemplate={"serviceAccountName": "replicas"})["spec"]
    assert pod["serviceAccountName"] == "backups"
    assert not [name for name in read_variables(pod["containers"][0]) if name.startswith("AWS_")]


@pytest.mark.parametrize(("age", "option"), [("7m", "7m"), ("1h30m", "5400s"), (420, "420s"), ("420", "420s")])
def test_an_age_that_may_mean_months_reaches_the_command_as_it_was_written(age, option):
    (container,) = build_backup_pod({"retention": {"maxAgeSeconds": age}})["spec"]["containers"]
    assert container["command"][-1] == f"--keep-for={option}"


@pytest.mark.parametrize(
    ("endpoint", "variable"),
    [
        ("bucket.vpce-1.s3.eu-west-1.vpce.amazonaws.com", "AWS_ENDPOINT_URL_S3"),
        ("https://s3.cn-north-1.amazonaws.com.cn:443/", "AWS_ENDPOINT_URL_S3"),
        ("minio.example:9000", "AWS_ENDPOINT_URL"),
    ],
)
def test_an_endpoint_of_amazon_does_not_get_the_login_of_a_workload_identity(endpoint, variable):
    destination = {"url": "s3://b/", "serviceAccountName": "backups", "endpoint": endpoint}
    (container,) = build_backup_pod({"destination": destination})["spec"]["containers"]
    assert [name for name in read_variables(container) if name.startswith("AWS_")] == [variable]


def test_the_addressing_style_and_the_encryption_become_variables():
    encryption = {"algorithm": "AWS:KMS", "kmsKeyId": "alias/a"}
    storage = STORAGE | {"addressingStyle": "virtualhosted", "serverSideEncryption": encryption}
    for pod in (build_backup_pod({"destination": storage}), build_restore_pod(bootstrap={"backup": storage})):
        variables = read_variables(pod["spec"]["containers"][0])
        assert {name: value for name, value in variables.items() if name.startswith("SLKV_S3_")} == {
            "SLKV_S3_ADDRESSING_STYLE": "virtual",
            "SLKV_S3_SERVER_SIDE_ENCRYPTION": "aws:kms",
            "SLKV_S3_KMS_KEY_ID": "alias/a",
        }


@pytest.mark.parametrize(
    ("fields", "options"),
    [
        ({}, []),
        ({"allowEmpty": False}, []),
        ({"allowEmpty": True}, ["--allow-empty"]),
        ({"store": "a/b", "time": "2026-01-01T14:05:00Z"}, ["--store=a/b", "--before=2026-01-01T14:05:00Z"]),
    ],
)
def test_a_restore_gets_only_the_options_that_the_spec_sets(fields, options):
    (container,) = build_restore_pod(bootstrap={"backup": STORAGE | fields})["spec"]["containers"]
    assert container["command"] == ["slkv", "restore", STORAGE["url"], RESULT, *options]


@pytest.mark.parametrize(
    ("source", "options", "secret"),
    [
        ({"name": "other"}, [], "other-admin"),
        ({"name": "other", "revision": 7}, ["--at=7"], "other-admin"),
        ({"secretRef": {"name": "reader"}, "time": "2026-01-01T14:05:00Z"}, ["--at=2026-01-01T14:05:00Z"], "reader"),
    ],
)
def test_a_clone_only_reads_its_source_and_restores_with_its_own_login(source, options, secret):
    pod = build_restore_pod(bootstrap={"store": source})["spec"]
    (reader,), (writer,) = pod["initContainers"], pod["containers"]
    assert reader["command"] == ["slkv", "backup", "/scratch/source.slkv.gz", *options]
    assert writer["command"] == ["slkv", "restore", "/scratch/source.slkv.gz", RESULT]
    assert read_variables(reader)["SLKV_TOKEN"] == f"{secret}/SLKV_TOKEN"
    assert read_variables(writer)["SLKV_TOKEN"] == "store-admin/SLKV_TOKEN"
    assert ("SLKV_CLONE" in read_variables(reader)) == ("time" in source)


@pytest.mark.parametrize("build", [build_backup_pod, build_restore_pod])
def test_a_pod_runs_like_the_replicas_but_is_none_of_them(build):
    shared = {"imagePullSecrets": [{"name": "r"}], "nodeSelector": {"a": "b"}, "tolerations": [{"operator": "Exists"}]}
    shared |= {"dnsPolicy": "None", "dnsConfig": {"nameservers": ["10.0.0.1"]}, "hostAliases": [{"ip": "10.0.0.2"}]}
    affinity = {"nodeAffinity": {"n": 1}, "podAntiAffinity": {"p": 1}}
    replicas = {**shared, "affinity": affinity, "labels": {"app": "db"}, "containers": [{"name": "sidecar"}]}
    jobs = {"labels": {"egress": "s3"}, "env": [{"name": "TMPDIR", "value": "/x"}], "resources": {"limits": {"cpu": 1}}}
    pod = build(image="mine:2", podTemplate=replicas, jobTemplate=jobs)
    assert shared.items() <= pod["spec"].items()
    assert pod["spec"]["affinity"] == {"nodeAffinity": {"n": 1}}
    (container,) = pod["spec"]["containers"]
    assert (container["image"], container["resources"]) == ("mine:2", jobs["resources"])
    assert [each["value"] for each in container["env"] if each["name"] == "TMPDIR"] == ["/x"]
    labels = pod["metadata"]["labels"]
    assert (labels["egress"], labels.get("app")) == ("s3", None)
    assert not build_selector(build_resource().identity).items() <= labels.items()


def test_a_policy_that_limits_clients_admits_the_jobs_to_the_data_port_only():
    resource = build_resource(spec={**BOOTSTRAP, "backup": BACKUP, "networkPolicy": {"enabled": True, "clients": []}})
    policy = build_network_policy(resource, admin_clients=[], jobs=list_job_peers(resource, is_cloned=False))
    jobs, _ = policy["spec"]["ingress"]
    assert jobs["ports"] == [{"protocol": "TCP", "port": 8080}]
    for peer, pod in zip(jobs["from"], (build_backup_pod(), build_restore_pod()), strict=True):
        assert peer["podSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()


@pytest.mark.parametrize(
    ("spec", "added"),
    [
        ({"backup": BACKUP, "console": {"enabled": True}}, {}),
        ({"history": {"retentionSeconds": "1d"}}, {"SLKV_REPLICA_IDEMPOTENCY_SECONDS": "600"}),
        ({"history": {"recordUsers": True}}, {}),
        ({"history": {"recordUsers": False}}, {"SLKV_REPLICA_RECORD_USERS": "false"}),
        ({"console": {"enabled": False}}, {"SLKV_REPLICA_CONSOLE": "false"}),
        (BOOTSTRAP, {"SLKV_REPLICA_AWAIT_RESTORE": "true"}),
    ],
)
def test_each_field_adds_only_its_variable_to_the_replicas_and_a_backup_adds_none(spec, added):
    def build(**fields):
        resource = build_resource(spec={"writeMode": "Leader", **fields})
        return read_template_variables(build_deployment(resource, topic_id="1", owner="o", default_image="i"))

    assert build(**spec) == build() | added
