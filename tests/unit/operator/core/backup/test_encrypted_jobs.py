"""No Job leaves plain data of an encrypted store, and the status says what to set."""

import base64
from argparse import Namespace
from unittest.mock import AsyncMock

import pytest

from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.plugin import backup
from sharedlogkv.cli.plugin.discovery import StoreResource
from tests.support.operator.jobs import (
    BACKUP,
    STORAGE,
    end_job,
    failed,
    find_child,
    report_restore,
    run_pod,
    start_backup,
    succeeded,
)
from tests.support.operator.world import World

pytestmark = pytest.mark.asyncio

ENCRYPTION = {"secretName": "keys", "key": "a"}
RECIPIENTS = ["age1" + letter * 58 for letter in "qp"]
ENCRYPTED_BACKUP = BACKUP | {"recipients": RECIPIENTS}
CLONE = {"store": {"name": "source"}}


async def start(**spec):
    world = World()
    world.change_secret("keys", {"a": base64.b64encode(bytes(range(32)))})
    world.create(spec=spec)
    await world.reconcile()
    report_restore(world, "Awaited" if "bootstrap" in spec else "None")
    await world.reconcile()
    return world


async def change(world, **spec):
    world.kube.change_spec("demo", "store", **spec)
    await world.reconcile()


def list_jobs(world):
    return [child for key, child in world.kube.children.items() if key[0] == "Job"]


def parse_command(job, containers="containers"):
    return parse_arguments(job["spec"]["template"]["spec"][containers][0]["command"][1:], {}, is_plugin=False)


def find_volume(job, path, containers="containers"):
    pod = job["spec"]["template"]["spec"]
    (name,) = [each["name"] for each in pod[containers][0]["volumeMounts"] if path.startswith(each["mountPath"])]
    return next(each for each in pod["volumes"] if each["name"] == name)


async def test_an_encrypted_store_takes_backups_only_while_it_has_recipients():
    world = await start(encryption=ENCRYPTION, backup=ENCRYPTED_BACKUP)
    cron_job = find_child(world, "CronJob")["spec"]
    assert (cron_job["suspend"], parse_command(cron_job["jobTemplate"]).recipients) == (False, RECIPIENTS)
    del world.body["spec"]["encryption"]  # the topic stays encrypted
    await change(world, backup=BACKUP)
    assert find_child(world, "CronJob")["spec"]["suspend"]
    assert world.condition("BackedUp").reason == "BackupNotScheduled"
    assert "spec.backup.recipients" in world.condition("BackedUp").message


async def test_plain_backups_go_on_until_the_topic_is_encrypted():
    world = await start(backup=BACKUP)
    await change(world, encryption=ENCRYPTION)
    assert not find_child(world, "CronJob")["spec"]["suspend"]
    world.kube.pods.clear()
    world.status["encryption"] = dict(ENCRYPTION)
    await world.reconcile()
    assert find_child(world, "CronJob")["spec"]["suspend"]


async def test_the_backup_of_the_last_copy_waits_for_recipients():
    world = await start(encryption=ENCRYPTION, backup=BACKUP)
    world.kafka.topics.clear()
    await world.confirm_loss()
    assert list_jobs(world) == []
    await change(world, backup=ENCRYPTED_BACKUP)
    (command,) = map(parse_command, list_jobs(world))
    assert (command.consistency, command.recipients) == ("eventual", RECIPIENTS)


async def test_an_image_that_refuses_recipients_is_named_as_the_cause():
    world = await start(backup=ENCRYPTED_BACKUP, image="earlier")
    job = start_backup(world, "store-1")
    run_pod(world, job, failed(f"error: unrecognized arguments: --recipient={RECIPIENTS[0]}"))
    end_job(world, job, failure="BackoffLimitExceeded")
    await world.reconcile()
    assert "remove spec.image" in world.condition("BackedUp").message


async def test_a_restore_asks_for_the_secret_with_the_identity_and_mounts_it():
    world = await start(bootstrap={"backup": STORAGE})
    run_pod(world, *list_jobs(world), failed("file is encrypted; name the file with its private key in --identity"))
    await world.reconcile()
    assert "spec.bootstrap.backup.identitySecretRef" in world.condition("Ready").message
    await change(world, bootstrap={"backup": STORAGE | {"identitySecretRef": {"name": "restore-key"}}})
    (job,) = list_jobs(world)
    assert find_volume(job, *parse_command(job).identity_files)["secret"] == {"secretName": "restore-key"}


@pytest.mark.parametrize(
    ("spec", "reported", "count"),
    [({}, ["its data is not encrypted in this store"], 1), ({}, [], 1), ({"encryption": ENCRYPTION}, [], 0)],
    ids=["plain store", "plain store with an older image", "encrypted store"],
)
async def test_an_encrypted_backup_leaves_a_lasting_warning_in_the_status_of_a_plain_store(spec, reported, count):
    world = await start(bootstrap={"backup": STORAGE | {"identitySecretRef": {"name": "restore-key"}}}, **spec)
    (job,) = list_jobs(world)
    run_pod(world, job, succeeded(7, warnings=reported))
    end_job(world, job)
    report_restore(world, "Finished", 7)
    for _ in range(3):
        await world.reconcile()
    warnings = world.status["restore"].get("warnings", [])
    assert (list_jobs(world), len(warnings), world.event_reasons.count("RestoreWarning")) == ([], count, count)
    assert all("not encrypted in this store" in each for each in warnings)


async def test_the_file_of_an_encrypted_clone_has_its_key_in_memory():
    (job,) = list_jobs(await start(encryption=ENCRYPTION, bootstrap=CLONE))
    written = find_volume(job, parse_command(job, "initContainers").clone_key, "initContainers")
    assert written == find_volume(job, *parse_command(job).identity_files)
    assert written["emptyDir"]["medium"] == "Memory"


async def test_a_plain_clone_of_an_encrypted_store_is_told_what_it_needs():
    world = await start(bootstrap=CLONE)
    run_pod(world, *list_jobs(world), failed("the store is encrypted, and this backup would be plain"))
    await world.reconcile()
    assert world.condition("Ready").reason == "RestoreFailed"
    assert "with spec.encryption" in world.condition("Ready").message


@pytest.mark.parametrize(
    ("spec", "new_backup", "refusal"),
    [({"encryption": ENCRYPTION}, BACKUP, "would be plain"), ({}, ENCRYPTED_BACKUP, "does not follow")],
)
async def test_the_plugin_starts_no_job_from_a_cron_job_that_lacks_recipients(monkeypatch, spec, new_backup, refusal):
    world = await start(backup=BACKUP, **spec)
    world.kube.change_spec("demo", "store", backup=new_backup)
    kubectl = Namespace(get=AsyncMock(return_value={"items": [find_child(world, "CronJob")]}))
    monkeypatch.setattr(backup, "find_store", AsyncMock(return_value=StoreResource(world.body, kubectl)))
    with pytest.raises(CommandFailed, match=refusal):
        await backup.request_backup(parse_arguments(["backup", "shop"], {}, is_plugin=True))


async def test_encryption_of_uploads_in_a_bootstrap_is_reported_as_useless():
    world = await start(bootstrap={"backup": STORAGE | {"serverSideEncryption": {"algorithm": "AES256"}}})
    assert "remove spec.bootstrap.backup.serverSideEncryption" in world.condition("Deprecated").message
