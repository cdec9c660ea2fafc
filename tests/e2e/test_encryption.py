"""An encrypted store under load: changes and losses of keys, rescues, and backups. No write is lost, and none shows."""

import base64
import contextlib
import json
import os
import secrets
import signal
import zlib
from collections.abc import Iterable
from pathlib import Path

import pytest

from sharedlogkv.cli.backup.age_keys import derive_recipient, generate_identity
from tests.e2e.rescue.plugin import Plugin
from tests.e2e.rescue.workload import Workload, check_rescued, create_store, read_applied, read_memory
from tests.support.cluster.backups import await_reason, describe_folder, give_credentials, list_backups
from tests.support.cluster.kubectl import ADMIN_PORT, Manifest, condition_of
from tests.support.cluster.store import Store
from tests.support.replica.accounts import password_of
from tests.support.s3_server import s3_server
from tests.support.waiting import wait_until
from tools.testbed.layout import CLIENT_IP, Instance

pytestmark = [pytest.mark.slow, pytest.mark.faults, pytest.mark.timeout(900)]

RESCUE = ("rescue", "--yes")
IN_PLACE = (*RESCUE, "--in-place")
SECRET = "topic-keys"
FILE_SECRET = "orders-rescue-key"
KEYS = {name: base64.b64encode(secrets.token_bytes(32)).decode() for name in ("first", "second", "third")}
PASSWORD = password_of("tenant").encode()
MOUNT_SECONDS = 300
"""The kubelet updates a mounted Secret about once a minute."""


@pytest.fixture
def store(make_store) -> Store:
    """A store that is not applied yet."""
    return make_store("orders")


@pytest.fixture
def plugin(store: Store, tmp_path: Path) -> Plugin:
    return Plugin(store, tmp_path)


def with_key(name: str) -> Manifest:
    return {"secretName": SECRET, "key": name}


def keep_keys(store: Store, *names: str) -> None:
    """Give the Secret exactly these keys."""
    data = {name: base64.b64encode(f"{KEYS[name]}\n".encode()).decode() for name in names}
    manifest = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": SECRET}, "data": data}
    store.cluster.apply(manifest, namespace=store.namespace)


def delete_secret(store: Store) -> None:
    store.cluster.kubectl("delete", "secret", SECRET, namespace=store.namespace)


def change_spec(store: Store, **spec: object) -> None:
    patch = json.dumps({"spec": spec})
    store.cluster.kubectl("patch", "slkv", store.name, "--type=merge", "--patch", patch, namespace=store.namespace)


def await_needed_keys(store: Store, *names: str) -> None:
    def are_listed() -> bool:
        status = store.get()["status"]
        assert tuple(key["name"] for key in status["encryption"].get("neededKeys", ())) == names, status
        return True

    wait_until(are_listed, what=f"the topic needs {names}", timeout_seconds=MOUNT_SECONDS, every_seconds=1)
    store.await_ready(timeout_seconds=MOUNT_SECONDS)


def await_advice(store: Store, reason: str, *words: str) -> None:
    """Wait until the condition Ready has this reason, and all these words in its message."""

    def is_given() -> bool:
        ready = condition_of(store.get(), "Ready")
        assert (ready["reason"], [word for word in words if word not in ready["message"]]) == (reason, []), ready
        return True

    wait_until(is_given, what=f"Ready explains {reason}", timeout_seconds=MOUNT_SECONDS, every_seconds=1)


def plant(store: Store) -> set[bytes]:
    """Write a key. Return texts that a plain topic shows: names, a value, a user, and the hash of its password."""
    pod = store.await_pods(3)[0]
    with store.clients([pod]) as (client,):
        assert client.put(b"planted-name", b"planted-value").status == 204
    password_hash = read_memory(store, pod)["users", "tenant"]["password"]["storedKey"]
    return {b"planted-name", b"planted-value", b"load/a/", b"tenant", password_hash.encode()}


def find_texts(texts: set[bytes], files: Iterable[Path]) -> set[bytes]:
    """Return the texts, and any password or key, that the files have, also in unfinished gzip."""
    contents = [file.read_bytes() for file in files if file.is_file()]
    assert any(contents), "there is nothing to search"
    for content in tuple(contents):
        with contextlib.suppress(zlib.error):
            contents.append(zlib.decompressobj(wbits=31).decompress(content))
    wanted = {*texts, PASSWORD, b"AGE-SECRET-KEY-", *(key.encode() for key in KEYS.values())}
    return {text for text in wanted if any(text in content for content in contents)}


def list_segments(store: Store) -> list[Path]:
    """Return the segments of the store's present topic on all brokers."""
    topic = store.get()["status"]["topic"]["name"]
    return list(Instance(os.environ["TESTBED_NAME"]).run.glob(f"*/{topic}-0/*.log"))


def check_hidden(planted: set[bytes], plugin: Plugin) -> None:
    assert not find_texts(planted, list_segments(plugin.store))
    assert not find_texts(planted, plugin.folder.rglob("*"))


def test_a_new_key_a_key_removed_too_early_and_a_deleted_secret_lose_no_write(store: Store, plugin: Plugin) -> None:
    keep_keys(store, "first")
    create_store(store, keys=1000, encryption=with_key("first"))
    planted = plant(store)
    with Workload(store) as workload:
        await_needed_keys(store, "first")
        keep_keys(store, "first", "second")
        change_spec(store, encryption=with_key("second"))
        await_needed_keys(store, "first", "second")
        pods = store.await_pods(3)

        keep_keys(store, "second")
        await_advice(store, "EncryptionKeyMissing", "first", SECRET, "kubectl slkv rescue")
        assert "Do not restart" in await_reason(store, "LastCopy", "EncryptionKeyMissing")
        change_spec(store, startFrom="Log")  # this rollout must wait, and then proves that the topic has all writes
        with store.clients(pods, port=ADMIN_PORT) as clients:
            wait_until(
                lambda: all(each.request("GET", "/status").json()["map"]["lastCopy"] for each in clients),
                what="the key has left the folder of each pod",
                timeout_seconds=MOUNT_SECONDS,
                every_seconds=1,
            )
        workload.await_writes()

        delete_secret(store)
        await_advice(store, "EncryptionKeyMissing", "first", "second", SECRET)
        assert SECRET in plugin.fail(*RESCUE)
        plugin.run("rescue", "--cancel")
        workload.await_writes()
        applied = read_applied(store, pods)

        keep_keys(store, "first", "second")
        store.await_ready(timeout_seconds=MOUNT_SECONDS)
        assert not set(pods) & set(store.await_pods(3))
        workload.await_writes()
    check_rescued(store, applied, workload)
    assert not find_texts(planted, list_segments(store))


def test_a_plain_store_is_encrypted_despite_interruptions_and_retires_a_key(store: Store, plugin: Plugin) -> None:
    create_store(store, keys=1000)
    planted, pods = plant(store), store.await_pods(3)
    with Workload(store) as workload:
        change_spec(store, encryption=with_key("first"))
        keep_keys(store, "first")
        await_advice(store, "NewTopicNeeded", "kubectl slkv rescue orders")
        assert "becomes encrypted" in plugin.run("rescue", "--dry-run")["encryption"][0]
        assert not store.cluster.exists("secret", FILE_SECRET, namespace=store.namespace)
        workload.await_writes()
        assert find_texts(planted, list_segments(store)) == planted

        plugin.interrupt(*IN_PLACE, at="verified")
        plugin.run("rescue", "--cancel")
        workload.await_writes()
        workload.check_reads()
        applied = read_applied(store, pods)
        for step in ("verified", "waiting for the new pods"):
            plugin.interrupt(*IN_PLACE, at=step, by=signal.SIGKILL)
            assert not find_texts(planted, plugin.folder.rglob("*"))
        assert f"the old topic {store.topic} at" in plugin.run(*RESCUE)["remainingSteps"][-1]
        workload.await_writes()
        check_hidden(planted, plugin)

        keep_keys(store, "first", "second")
        change_spec(store, encryption=with_key("second"))
        assert "remove the key 'first'" in plugin.run(*RESCUE)["remainingSteps"][-1]
        keep_keys(store, "second")
        await_needed_keys(store, "second")
        store.cluster.kubectl("delete", "pods", "--all", namespace=store.namespace, seconds=180)
        workload.await_writes()
    check_rescued(store, applied, workload)
    check_hidden(planted, plugin)
    assert plugin.run(*RESCUE) == {"result": "NotNeeded"}


def test_a_store_whose_keys_are_only_in_memory_gets_a_new_key_or_a_plain_topic(store: Store, plugin: Plugin) -> None:
    keep_keys(store, "first")
    create_store(store, keys=1000, encryption=with_key("first"))
    planted, applied = plant(store), read_applied(store, store.await_pods(3))
    with Workload(store) as workload:
        workload.await_writes()
        keep_keys(store, "second")
        change_spec(store, encryption=with_key("second"))
        await_advice(store, "EncryptionKeyMissing", "first")
        plugin.interrupt(*IN_PLACE, at="waiting for the new pods")
        keep_keys(store, "third")  # the new key is lost too, while the file is the only copy
        change_spec(store, encryption=with_key("third"))
        plugin.run(*RESCUE)
        await_needed_keys(store, "third")
        workload.await_writes()
        check_hidden(planted, plugin)

        delete_secret(store)
        change_spec(store, encryption=None)
        assert "becomes PLAIN" in " ".join(plugin.run(*RESCUE)["encryption"])
        workload.await_writes()
    check_rescued(store, applied, workload)
    assert "encryption" not in store.get()["status"]
    assert find_texts(planted, list_segments(store)) == planted
    assert not find_texts(planted, plugin.folder.rglob("*"))


def test_a_scheduled_backup_its_restore_and_a_clone_are_encrypted(store: Store, make_store, tmp_path: Path) -> None:
    identity = generate_identity()
    keep_keys(store, "first", "second")
    create_store(store, keys=1000, encryption=with_key("first"))
    planted, applied = plant(store), read_applied(store, store.await_pods(3))
    with s3_server(CLIENT_IP) as s3, contextlib.closing(s3.client()) as bucket:
        give_credentials(store.cluster, store.namespace, s3)
        folder = describe_folder(s3, "orders")
        backup = {"schedule": "* * * * *", "destination": folder, "recipients": [derive_recipient(identity)]}
        change_spec(store, backup=backup)
        await_reason(store, "BackedUp", "BackupSucceeded", timeout_seconds=300)
        for url in list_backups(s3, "orders"):
            bucket.download_file(s3.bucket, url.removeprefix(f"s3://{s3.bucket}/"), tmp_path / Path(url).name)
        assert not find_texts(planted, tmp_path.iterdir())

        store.cluster.apply_secret("restore-key", {"identity": identity}, namespace=store.namespace)
        sources = {
            "restored": {"backup": {**folder, "identitySecretRef": {"name": "restore-key"}}},
            "clone": {"store": {"name": store.name}},
        }
        for name, source in sources.items():
            copy = make_store(name)
            copy.apply(replicas=1, etcd=store.get()["spec"]["etcd"], encryption=with_key("second"), bootstrap=source)
            copy.await_ready(timeout_seconds=300)
            assert read_applied(copy, copy.await_pods(1)) == applied
            assert not find_texts(planted, list_segments(copy))
