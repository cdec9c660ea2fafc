"""The fields for backups, bootstrap and history on a real API server: their rules, and the children from them."""

import pytest

from sharedlogkv_operator.core.backup.job_manifests import build_restore_job
from sharedlogkv_operator.core.model.resource import parse_resource
from tests.support.cluster.kubernetes import build_store
from tests.support.operator.jobs import STORAGE
from tests.system.operator.crd_specs import with_topic

pytestmark = pytest.mark.asyncio


def with_backup(**fields):
    return {"backup": {"schedule": "0 3 * * *", "destination": STORAGE, **fields}}


def with_destination(**fields):
    return with_backup(destination=STORAGE | fields)


def with_source(**fields):
    return {"bootstrap": {"store": fields}}


def with_history(retention):
    return {"history": {"retentionSeconds": retention}}


ACCEPTED = [
    *(with_backup(schedule=text) for text in ("@hourly", "*/5 1-3,7 ? JAN mon-fri", "7 7 7 7 */7")),
    with_backup(
        timeZone="America/Argentina/Salta", timeoutSeconds="2h", retention={"count": 1, "maxAgeSeconds": "30d"}
    ),
    with_backup(destination={"url": "s3://bucket", "serviceAccountName": "backups"}),
    with_destination(endpoint="minio.example:9000", region="eu-west-1", caSecretRef={"name": "ca"}),
    {"bootstrap": {"backup": STORAGE | {"url": "s3://bucket/a b/file.slkv.gz"}}},
    with_destination(addressingStyle="Path", serverSideEncryption={"algorithm": "aws:kms", "kmsKeyId": "alias/a"}),
    {"bootstrap": {"backup": STORAGE | {"url": "s3://bucket", "allowEmpty": True}}},
    {"bootstrap": {"backup": STORAGE | {"store": "shop/invoices", "time": "2026-03-01T14:05:00Z"}}},
    with_source(name="other"),
    with_source(name="other", revision=7),
    with_source(secretRef={"name": "reader"}, time="2026-03-01T14:05:00+01:00"),
    *(with_history(text) for text in (600, "600", "10m", "1h30m", "7d")),
    {"console": {"enabled": False}, "jobTemplate": {"labels": {"a": "b"}, "resources": {"limits": {"cpu": "1"}}}},
]
REFUSED = [
    *(
        (with_backup(schedule=text), "five fields")
        for text in ("daily", "0 0 3 * * *", "TZ=UTC 0 3 * * *", "@every 1h")
    ),
    *((with_backup(schedule=text), "no weekday 7") for text in ("0 3 * * 7", "0 3 * * 5-7")),
    (with_backup(schedule="0 3 L * *"), "no L or W"),
    (with_destination(serverSideEncryption={"algorithm": "AES256", "kmsKeyId": "a"}), "kmsKeyId needs"),
    ({"bootstrap": {"backup": STORAGE | {"store": "$(SLKV_TOKEN)"}}}, "should match"),
    (with_backup(timeoutSeconds="25h"), "from 10s to 24h"),
    (with_backup(retention={"count": 0}), "retention.count"),
    (with_backup(retention={"maxAgeSeconds": "30"}), "at least 1m"),
    (with_backup(destination={"url": "s3://bucket/"}), "either secretRef"),
    (with_destination(serviceAccountName="backups"), "either secretRef"),
    *((with_destination(url=url), "s3://bucket/folder/") for url in ("/backups", "s3://", "s3://b/$(SLKV_TOKEN)/")),
    ({"bootstrap": {}}, "either backup or store"),
    ({"bootstrap": {"backup": STORAGE, "store": {"name": "other"}}}, "either backup or store"),
    ({**with_source(name="other"), "writeMode": "Leaderless"}, "needs writeMode Leader"),
    (with_source(), "either name"),
    (with_source(name="store"), "another store"),
    (with_source(name="other-namespace/other"), "should match"),
    (with_source(name="other", revision=7, time="2026-03-01T14:05:00Z"), "not both"),
    (with_source(name="other", time="14:05"), "date-time"),
    *((with_history(text), "retentionSeconds") for text in (599, "9m", "0d", "1M")),
    ({**with_history("1h"), "writeMode": "ReadOnly"}, "no effect with writeMode ReadOnly"),
    ({**with_history("1h"), **with_topic(config={"min.compaction.lag.ms": "1"})}, "remove this setting"),
    ({"jobTemplate": {"labels": {"app.kubernetes.io/component": "replica"}}}, "may not set"),
]


async def test_the_crd_accepts_good_fields_and_explains_bad_ones(cluster, api):
    path = "/apis/sharedlog.dev/v1alpha1/namespaces/default/sharedlogkvs"
    for spec, words in [*((spec, None) for spec in ACCEPTED), *REFUSED]:
        body = build_store("default", **spec)
        status, answer = await api.request("POST", path, body=body, dryRun="All", fieldValidation="Strict")
        if words is None:
            assert status == 201, answer["message"]
            parse_resource({**answer, "metadata": {**answer["metadata"], "resourceVersion": "1"}})
        else:
            assert words in answer.get("message", ""), spec


async def test_the_cron_job_is_applied_once_follows_the_spec_and_is_removed(store):
    await store.create(**with_destination(caSecretRef={"name": "ca"}))
    await store.reconcile()
    await store.reconcile()
    version = (await store.read("CronJob"))["metadata"]["resourceVersion"]
    await store.reconcile()
    assert (await store.read("CronJob"))["metadata"]["resourceVersion"] == version
    assert await store.condition("BackedUp") == ("Unknown", "BackupPending")
    assert (await store.read())["status"]["backup"]["dueTime"].endswith("T03:00:00Z")

    await store.change(backup={"timeZone": "Mars/Olympus"})
    await store.reconcile()
    assert await store.condition("BackedUp") == ("False", "BackupNotScheduled")
    assert await store.condition("Stalled") == ("False", "NotStalled")
    assert "unknown time zone Mars/Olympus. Check spec.backup" in str((await store.read())["status"])

    await store.change(backup=None)
    await store.reconcile()
    assert await store.api.get("CronJob", store.namespace, store.name) is None


async def test_the_pods_of_all_jobs_pass_the_restricted_level(store, api_server):
    resource = parse_resource(
        await store.create(**with_destination(caSecretRef={"name": "ca"}), **with_source(name="a"))
    )
    await store.reconcile()
    restore = await api_server.dry_run_child(build_restore_job(resource, resource.spec.bootstrap, default_image="i"))
    account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}}
    await store.api.request("POST", f"/api/v1/namespaces/{store.namespace}/serviceaccounts", body=account)
    for job in (restore, (await store.read("CronJob"))["spec"]["jobTemplate"]):
        pod = {"metadata": {"namespace": store.namespace, "name": "pod"}, "spec": job["spec"]["template"]["spec"]}
        await store.api.create("Pod", pod, dryRun="All")
