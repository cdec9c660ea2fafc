"""Backups to a real S3 server, restores by one manifest, and clones."""

import json
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from tests.support.certificates import create_authority, issue
from tests.support.cluster.backups import (
    SECRET,
    await_reason,
    back_up_now,
    describe_folder,
    give_credentials,
    list_backups,
    run_plugin,
)
from tests.support.cluster.kubectl import condition_of
from tests.support.log.kafka_broker import broker
from tests.support.s3_server import s3_server
from tests.support.waiting import wait_until
from tools.commands import CommandFailed
from tools.testbed.layout import CLIENT_IP

pytestmark = pytest.mark.faults  # the pods must reach servers that the test starts

NO_CLIENTS = {"networkPolicy": {"clients": [{"ipBlock": {"cidr": f"{CLIENT_IP}/32"}}]}}
"""Admits only the test itself, so the Jobs depend on the operator's own rules."""


@pytest.fixture
def s3(cluster, namespace):
    with s3_server(CLIENT_IP) as server:
        give_credentials(cluster, namespace, server)
        yield server


def fill(store):
    """Write keys with several versions, a deleted key, and a key with a lease."""
    with store.clients() as (client, *_):
        for number in range(60):
            assert client.put(b"key/%d" % (number % 25), b"value %d \xff" % number).status < 300
        assert client.delete(b"key/3").status < 300
        assert client.request("PUT", "/v1/kv/session?ttl=3000", body=b"ada").status < 300


def read_all(store):
    """Return all keys with their values, versions and leases, and the TTL of each lease."""
    with store.clients() as (client, *_):
        client.get(b"any", consistency="linearizable")
        items = client.items()
        leases = {item["lease"] for item in items if item.get("lease")}
        assert leases
        return items, {lease: client.request("GET", f"/v1/leases/{lease}").json()["ttl"] for lease in leases}


def write(store, key, value):
    """Write a key, and return the store's new revision."""
    with store.clients() as (client, *_):
        return int(client.put(key, value).headers["etag"].strip('"'))


def await_new_backup(store, *, after):
    def find():
        last = store.get()["status"]["backup"].get("lastSuccess", {})
        return last if last.get("location", after) != after else None

    return wait_until(find, what="the status has a new backup", timeout_seconds=150, every_seconds=1)


def await_no_job(store):
    wait_until(
        lambda: not store.cluster.kubectl("get", "jobs", "--output=name", namespace=store.namespace),
        what="the operator has deleted the Jobs",
        timeout_seconds=120,
        every_seconds=1,
    )


@pytest.mark.timeout(600)
def test_a_backup_and_a_clone_have_the_keys_of_their_store(make_store, s3):
    store, restored, clone = make_store("settings"), make_store("restored"), make_store("clone")
    folder = describe_folder(s3, "settings")
    store.apply(replicas=1, backup={"schedule": "@yearly", "destination": folder}, **NO_CLIENTS)
    store.await_ready()
    store.await_service()
    fill(store)
    expected, result = read_all(store), back_up_now(store)
    assert await_new_backup(store, after=None)["location"] == result["location"]
    assert f"revision {result['revision']}, {result['location']}" in run_plugin(store, "status")
    write(store, b"key/1", b"after the backup")

    restored.apply(replicas=1, bootstrap={"backup": folder}, **NO_CLIENTS)
    clone.apply(replicas=1, bootstrap={"store": {"name": store.name, "revision": result["revision"]}})
    for copy in (restored, clone):
        assert copy.await_ready()["status"]["restore"]["backupRevision"] == result["revision"]
        assert read_all(copy) == expected
    with pytest.raises(CommandFailed, match=r"has no spec\.backup"):
        back_up_now(clone)


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_the_plugin_and_the_job_reach_a_store_with_a_public_certificate(make_store, cluster, namespace, s3):
    store, authority = make_store("settings"), create_authority()
    cluster.apply_secret("server", issue(authority, names=["kv.example.com"]).entries, namespace=namespace)
    backup = {"schedule": "@yearly", "destination": describe_folder(s3, "settings")}
    store.apply(replicas=1, backup=backup, tls={"secretRef": {"name": "server"}})
    assert condition_of(store.await_ready(), "CertificateLimited")["reason"] == "ServiceNameMissing"
    store.await_service()
    write(store, b"key", b"value")
    assert run_plugin(store, "get", "key").strip() == "value"
    assert back_up_now(store)["location"] in list_backups(s3, "settings")
    outside = replace(store.credentials(), ca=authority.pem, server_name="kv.example.com")
    with store.clients(credentials=outside) as (client,):
        assert client.get(b"key").body == b"value"

    private = issue(authority, names=[f"settings.{namespace}.svc"]).entries
    cluster.apply_secret("server", private, namespace=namespace)
    assert "root CA into ca.crt" in await_reason(store, "Ready", "CertificateInvalid")
    cluster.apply_secret("server", {**private, "ca.crt": authority.pem}, namespace=namespace)
    store.await_ready()
    assert run_plugin(store, "get", "key").strip() == "value"


@pytest.mark.timeout(900)
@pytest.mark.slow
def test_scheduled_backups_bring_a_store_back_on_another_kafka(make_store, cluster, kafka, namespace, s3):
    store, folder = make_store("settings"), describe_folder(s3, "settings")
    spec = {"replicas": 2, "backup": {"schedule": "* * * * *", "destination": folder, "retention": {"count": 2}}}
    store.apply(**spec)
    store.await_ready()
    fill(store)
    first = await_new_backup(store, after=None)["location"]
    assert first in list_backups(s3, "settings")

    cluster.kubectl("delete", "secret", SECRET, namespace=namespace)
    with pytest.raises(CommandFailed, match=f"can't start .*{SECRET}"):
        back_up_now(store)
    assert SECRET in await_reason(store, "BackedUp", "BackupFailed")
    cluster.kubectl("delete", "jobs", "--all", "--cascade=foreground", namespace=namespace)
    assert store.get()["status"]["backup"]["lastSuccess"]["location"] in list_backups(s3, "settings")

    give_credentials(cluster, namespace, s3, secret_access_key="not-the-secret-access-key")
    with pytest.raises(CommandFailed, match=r"failed: .*(?i:signature)"):
        back_up_now(store)
    wait_until(
        lambda: "signature" in await_reason(store, "BackedUp", "BackupFailed").lower(),
        what="the condition names the wrong credential",
        timeout_seconds=60,
        every_seconds=1,
    )
    assert condition_of(store.get(), "Ready")["status"] == "True"
    give_credentials(cluster, namespace, s3)
    back_up_now(store)
    revision = write(store, b"key/1", b"the last write")
    expected = read_all(store)
    back_up_now(store)
    await_reason(store, "BackedUp", "BackupSucceeded")
    wait_until(lambda: len(list_backups(s3, "settings")) == 2, what="two backups stay", timeout_seconds=30)
    assert first not in list_backups(s3, "settings")

    manifest = cluster.get("namespace", namespace, namespace=namespace)
    cluster.kubectl("delete", "namespace", namespace, seconds=180)
    kafka.delete_topics([store.topic])[store.topic].result(timeout=30)
    metadata = {field: manifest["metadata"][field] for field in ("name", "labels")}
    cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}, namespace=namespace)
    give_credentials(cluster, namespace, s3)
    with broker(host=CLIENT_IP) as other_kafka:
        store = replace(store, brokers=1)
        spec |= {"kafka": {"bootstrapServers": other_kafka}, "bootstrap": {"backup": folder}}
        store.apply(**spec)
        assert store.await_ready()["status"]["restore"]["backupRevision"] == revision
        assert read_all(store) == expected
        assert write(store, b"key/1", b"after the restore") > revision

        expected = read_all(store)
        store.delete()
        store.apply(**spec)
        store.await_ready()
        assert read_all(store) == expected, "the same manifest must not restore over the topic"
        await_new_backup(store, after=None)
        store.delete()


@pytest.mark.timeout(900)
@pytest.mark.slow
def test_one_manifest_serves_the_first_day_a_drill_and_a_disaster(make_store, kafka, s3):
    store, drill, folder = make_store("invoices"), make_store("drill"), describe_folder(s3, "invoices")
    spec = {
        "replicas": 1,
        "backup": {"schedule": "@yearly", "destination": folder, "retention": {"count": 2}},
        "bootstrap": {"backup": {**folder, "url": folder["url"].rstrip("/"), "allowEmpty": True}},
    }

    def start(each):
        """Apply the manifest, wait until backups may begin, and return the state of the restore."""
        each.apply(**spec)
        each.await_ready()
        wait_until(
            lambda: not each.cluster.get("cronjob", each.name, namespace=each.namespace)["spec"]["suspend"],
            what="the CronJob is resumed",
            timeout_seconds=60,
            every_seconds=1,
        )
        return each.get()["status"]["restore"]

    def back_up(each, value):
        write(each, b"key/1", value)
        return back_up_now(each)

    assert start(store) == {"state": "Finished", "backupRevision": 0, "empty": True}
    fill(store)
    originals = [back_up(store, value) for value in (b"first", b"second")]

    assert start(drill)["backupRevision"] == originals[-1]["revision"]
    assert read_all(drill) == read_all(store)
    drills = [back_up(drill, b"drill %d" % number) for number in range(3)]
    assert set(list_backups(s3, "invoices")) == {each["location"] for each in (*originals, *drills[1:])}
    originals.append(back_up(store, b"third"))
    drills.append(back_up(drill, b"the newest file of the folder"))
    assert set(list_backups(s3, "invoices")) == {each["location"] for each in (*originals[1:], *drills[2:])}
    assert originals[-1]["location"] in await_reason(store, "BackedUp", "BackupSucceeded")
    expected = read_all(store)
    drill.delete()

    store.delete()
    kafka.delete_topics([store.topic])[store.topic].result(timeout=30)
    assert start(store)["backupRevision"] == originals[-1]["revision"]
    assert read_all(store) == expected
    await_reason(store, "BackedUp", "BackupPending")
    location = back_up(store, b"after the disaster")["location"]
    assert {location, originals[-1]["location"]} <= set(list_backups(s3, "invoices"))
    assert location in await_reason(store, "BackedUp", "BackupSucceeded")


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_a_refused_pod_and_an_unknown_time_zone_concern_only_the_backups(make_store, cluster, namespace, s3):
    store, backup = make_store("settings"), {"schedule": "@yearly", "destination": describe_folder(s3, "settings")}
    store.apply(replicas=1, backup={**backup, "timeZone": "Europe/Munich"})
    store.await_ready()
    assert "unknown time zone Europe/Munich" in await_reason(store, "BackedUp", "BackupNotScheduled")

    store.apply(replicas=1, backup=backup)
    await_reason(store, "BackedUp", "BackupPending")
    cluster.kubectl("create", "quota", "memory", "--hard=limits.memory=1Ti", namespace=namespace)
    with pytest.raises(CommandFailed, match=r"can't start .*quota"):
        back_up_now(store)
    assert "must specify limits.memory" in await_reason(store, "BackedUp", "BackupFailed")

    store.apply(replicas=1, backup=backup, jobTemplate={"resources": {"limits": {"memory": "512Mi"}}})
    await_no_job(store)
    back_up_now(store)
    await_reason(store, "BackedUp", "BackupSucceeded")


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_the_command_counts_and_the_job_ends_although_a_sidecar_does_not(make_store, cluster, namespace, s3):
    store = make_store("settings")
    store.apply(replicas=1, backup={"schedule": "@yearly", "destination": describe_folder(s3, "settings")})
    store.await_ready()
    store.await_service()

    def start_with_sidecar(name):
        words = "create", "job", name, "--from=cronjob/settings", "--dry-run=client", "--output=json"
        job = json.loads(cluster.kubectl(*words, namespace=namespace))
        containers = job["spec"]["template"]["spec"]["containers"]
        containers.insert(0, {**containers[0], "name": "mesh-proxy", "command": ["sleep", "infinity"]})
        cluster.apply(job, namespace=namespace)

    start_with_sidecar("good")
    message = await_reason(store, "BackedUp", "BackupSucceeded")
    assert message.endswith(*list_backups(s3, "settings"))
    give_credentials(cluster, namespace, s3, secret_access_key="not-the-secret-access-key")
    start_with_sidecar("bad")
    await_reason(store, "BackedUp", "BackupFailed")
    await_no_job(store)
    assert "signature" in await_reason(store, "BackedUp", "BackupFailed").lower()


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_a_clone_needs_a_reader_of_all_keys_and_a_moment_in_the_history(make_store, cluster):
    source, clone = make_store("settings"), make_store("clone")
    users = [
        {"name": name, "secretName": name, "rules": [{"prefix": prefix, "actions": ["read"]}]}
        for name, prefix in (("tenant", "key/"), ("reader", ""))
    ]
    source.apply(replicas=1, access={"users": users}, history={"retentionSeconds": "1d"})
    source.await_ready()
    fill(source)
    expected, moment = read_all(source), datetime.now(UTC).isoformat()

    def apply_clone(secret, time):
        clone.apply(replicas=1, bootstrap={"store": {"secretRef": {"name": secret}, "time": time}})

    apply_clone("tenant", moment)
    assert "tenant" in await_reason(clone, "Ready", "RestoreFailed")
    with clone.clients() as (client,):
        assert client.get(b"key/1").status == client.put(b"key/1", b"too early").status == 503

    write(source, b"key/1", b"a mistake")
    present = read_all(source)
    apply_clone("reader", "2020-01-01T00:00:00Z")
    wait_until(
        lambda: "oldest" in await_reason(clone, "Ready", "RestoreFailed"),
        what="the message names the oldest moment",
        timeout_seconds=120,
        every_seconds=1,
    )
    apply_clone("reader", moment)
    clone.await_ready()
    assert read_all(clone) == expected
    assert read_all(source) == present
    wait_until(
        lambda: not cluster.exists("job", "clone-restore", namespace=clone.namespace),
        what="the Job is gone",
        timeout_seconds=30,
    )
