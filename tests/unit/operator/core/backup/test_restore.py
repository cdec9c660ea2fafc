"""`spec.bootstrap`: the life of the restore Job, and the conditions of a store that lacks its data."""

import pytest

from sharedlogkv.api.status import RestoreProgress
from sharedlogkv_operator.core.errors import KubeRefused
from sharedlogkv_operator.core.model.backup_status import RestoreState, RestoreStatus, merge_reports
from tests.support.operator.jobs import (
    BACKUP,
    BOOTSTRAP,
    RUNNING,
    STORAGE,
    add_sidecar,
    end_job,
    failed,
    find_child,
    post_event,
    report_restore,
    run_pod,
    succeeded,
    waiting,
)
from tests.support.operator.objects import build_resource_body
from tests.support.operator.world import World, failing, set_interference

pytestmark = pytest.mark.asyncio


async def start(state, **spec):
    """Return a world whose replicas have reported this state."""
    world = World()
    world.create(spec=spec or BOOTSTRAP)
    await world.reconcile()
    report_restore(world, state)
    await world.reconcile()
    return world


def find_job(world):
    return find_child(world, "Job", "store-restore")


def run_attempt(world, number, state, last_state):
    """Let the Job's container be in this state during or after its attempt `number`, counted from 1."""
    run_pod(world, find_job(world), state, last_state=last_state)
    world.kube.pods[-1]["status"]["containerStatuses"][0]["restartCount"] = number - 1


async def judge(world, type_="Ready"):
    await world.reconcile()
    return world.condition(type_).status.value, world.condition(type_).reason


async def test_a_new_store_is_ready_only_after_its_restore_and_then_has_no_job():
    world = await start("Awaited")
    assert await judge(world) == await judge(world, "Available") == ("False", "Restoring")
    job = find_job(world)
    run_pod(world, job, RUNNING)
    report_restore(world, "Running", 7)
    assert await judge(world) == ("False", "Restoring")
    report_restore(world, "Finished", 7)
    assert await judge(world) == await judge(world, "Available") == ("True", "Serving")
    assert find_job(world) is job, "the command has not written its result yet"
    run_pod(world, job, succeeded(7))
    end_job(world, job)
    await world.reconcile()
    assert find_job(world) is None
    world.take_writes()
    await world.reconcile()
    assert world.take_writes() == []
    assert world.status["restore"] == {
        "state": "Finished",
        "backupRevision": 7,
        "location": "s3://bucket/store/7.slkv.gz",
    }


async def test_a_topic_with_data_is_served_and_gets_no_restore():
    world = await start("None")
    assert await judge(world) == ("True", "Serving")
    assert find_job(world) is None
    assert world.status["restore"] == {"state": "None"}


async def test_a_store_whose_replicas_do_not_answer_is_not_ready_and_gets_no_job():
    world = World()
    world.create(spec=BOOTSTRAP)
    await world.reconcile()
    world.serve()
    world.replicas.statuses.clear()
    assert await judge(world) == ("False", "Restoring")
    assert find_job(world) is None


async def test_an_image_without_restores_stalls_the_store_and_takes_no_backup():
    world = await start(None, **BOOTSTRAP, backup=BACKUP)
    assert await judge(world, "Stalled") == ("True", "RestoreUnsupported")
    assert find_child(world, "CronJob")["spec"]["suspend"] is True


async def test_backups_begin_only_after_the_restore():
    world = await start("Awaited", **BOOTSTRAP, backup=BACKUP)
    world.wait(86400)
    assert await judge(world, "BackedUp") == ("Unknown", "BackupPending")
    assert find_child(world, "CronJob")["spec"]["suspend"] is True
    report_restore(world, "Finished", 7)
    assert (await world.reconcile()).after_seconds == 1
    await world.reconcile()
    assert find_child(world, "CronJob")["spec"]["suspend"] is False


@pytest.mark.parametrize(
    ("state", "last_state", "cause"),
    [
        (waiting("CrashLoopBackOff"), failed("the backup is damaged"), ": the backup is damaged"),
        ({"terminated": {"exitCode": 137, "reason": "OOMKilled"}}, None, ": OOMKilled, exit status 137"),
        (waiting("CreateContainerConfigError", 'secret "s3" not found'), None, 'secret "s3" not found'),
    ],
)
async def test_a_failed_restore_names_its_cause_and_a_corrected_spec_replaces_the_job(state, last_state, cause):
    world = await start("Awaited")
    job = find_job(world)
    run_attempt(world, 3, state, last_state)
    assert await judge(world, "Stalled") == ("True", "RestoreFailed")
    assert world.condition("Ready").message.endswith(cause)
    assert find_job(world) is job
    world.kube.change_spec("demo", "store", bootstrap={"backup": {**STORAGE, "url": "s3://bucket/other/"}})
    assert await judge(world) == ("False", "Restoring")
    assert find_job(world)["metadata"]["uid"] != job["metadata"]["uid"]
    assert "s3://bucket/other/" in find_job(world)["spec"]["template"]["spec"]["containers"][0]["command"]


async def test_the_reason_changes_once_at_the_third_failed_attempt():
    world, error, reasons = await start("Awaited"), failed("no answer"), []
    for number in (2, 3, 4):
        for state in (RUNNING, error, waiting("CrashLoopBackOff")):
            run_attempt(world, number, state, error)
            reasons.append((await judge(world))[1])
            assert world.condition("Ready").message.endswith(": no answer")
    assert reasons == ["Restoring"] * 4 + ["RestoreFailed"] * 5
    run_attempt(world, 5, succeeded(7), error)
    assert await judge(world) == ("False", "Restoring")


async def test_a_job_that_gets_no_pod_is_reported():
    world = await start("Awaited")
    world.wait(30)
    assert await judge(world) == ("False", "RestoreFailed")
    assert "kubectl describe job store-restore" in world.condition("Ready").message
    post_event(world, find_job(world), "FailedCreate", "exceeded quota")
    await world.reconcile()
    assert world.condition("Ready").message.endswith("FailedCreate: exceeded quota")


async def test_a_sidecar_hides_no_failure_and_keeps_no_job_of_a_finished_restore():
    world = await start("Awaited")
    run_attempt(world, 3, failed("no answer"), None)
    add_sidecar(world)
    world.wait(60)
    job = find_job(world)
    assert await judge(world) == ("False", "RestoreFailed")
    assert find_job(world) is job, "the kubelet repeats the command"
    run_pod(world, job, succeeded(7))
    add_sidecar(world)
    report_restore(world, "Finished", 7)
    assert await judge(world) == ("True", "Serving")
    assert (find_job(world), world.status["restore"]["location"]) == (None, "s3://bucket/store/7.slkv.gz")


async def test_the_copy_of_a_clone_is_no_success_and_its_failure_is_reported():
    world = await start("Awaited", writeMode="Leader", bootstrap={"store": {"name": "source"}})
    job = find_job(world)
    run_pod(world, job, waiting("PodInitializing"))
    copier = {"name": "backup", "state": waiting("CrashLoopBackOff"), "lastState": failed("denied"), "restartCount": 2}
    world.kube.pods[-1]["status"]["initContainerStatuses"] = [copier]
    add_sidecar(world)
    world.wait(600)
    assert await judge(world) == ("False", "RestoreFailed")
    assert world.condition("Ready").message.endswith(": denied")
    copier.update(state={"terminated": {"exitCode": 0}}, restartCount=0)
    assert await judge(world) == ("False", "Restoring")
    assert find_job(world) is job


async def test_an_ambiguous_folder_shows_its_choices_and_the_field_that_selects_one():
    world, error = await start("Awaited"), "choose with --store: " + ", ".join(f"shop/store-{n}" for n in range(100))
    run_attempt(world, 1, failed(error), None)
    await world.reconcile()
    assert world.condition("Ready").message.endswith(f"{error}; --store is spec.bootstrap.backup.store")


async def test_the_warning_of_a_restore_is_announced_once_and_outlives_the_job():
    world = await start("Awaited")
    run_pod(world, job := find_job(world), succeeded(7, warnings=["several stores"]))
    end_job(world, job)
    report_restore(world, "Finished", 7)
    for _ in range(3):
        await world.reconcile()
    assert (find_job(world), world.status["restore"]["warnings"]) == (None, ["several stores"])
    assert world.event_reasons.count("RestoreWarning") == 1


async def test_the_job_stays_until_the_status_has_its_warning():
    world = await start("Awaited")
    run_pod(world, job := find_job(world), succeeded(7, warnings=["plain data"]))
    end_job(world, job)
    report_restore(world, "Finished", 7)
    await world.reconcile()
    assert (find_job(world) is not None, world.status["restore"]["warnings"]) == (True, ["plain data"])


async def test_an_empty_start_names_no_backup():
    world = await start("Awaited", writeMode="Leader", bootstrap={"backup": {**STORAGE, "allowEmpty": True}})
    run_pod(world, find_job(world), succeeded(0, location=STORAGE["url"], empty=True))
    report_restore(world, "Finished", 0)
    assert await judge(world) == ("True", "Serving")
    assert world.status["restore"] == {"state": "Finished", "backupRevision": 0, "empty": True}
    assert "StartedEmpty" in world.event_reasons


@pytest.mark.parametrize("state", ["None", "Finished"])
async def test_bootstrap_does_not_replace_a_restore_that_a_user_begins_in_a_serving_store(state):
    world = await start(state)
    report_restore(world, "Running", 7)
    for _ in range(2):
        assert await judge(world) == ("False", "Restoring")
        assert find_job(world) is None
    assert "slkv restore" in world.condition("Ready").message
    report_restore(world, "Finished", 7)
    assert await judge(world) == ("True", "Serving")
    assert world.status["restore"] == {"state": "Finished", "backupRevision": 7}


async def test_a_job_that_was_deleted_during_its_restore_is_created_again():
    world = await start("Awaited")
    report_restore(world, "Running", 7)
    world.kube.remove(find_job(world), orphan=False)
    await world.reconcile()
    assert find_job(world) is not None


async def test_missing_rights_on_jobs_matter_only_until_the_store_has_its_data():
    world = await start("Awaited")
    set_interference(world, failing("list_jobs", KubeRefused("forbidden")))
    assert await judge(world) == ("False", "ChildRefused")
    report_restore(world, "Finished", 7)
    assert await judge(world) == ("True", "Serving")


async def test_a_lost_topic_says_that_bootstrap_fills_the_next_one():
    world = await start("Finished")
    await world.kafka.delete_topic("demo.store")
    await world.confirm_loss()
    assert "fill a new topic from spec.bootstrap" in world.condition("TopicReady").message


@pytest.mark.parametrize("failure", [None, "PodFailurePolicy"])
async def test_a_job_that_has_ended_is_replaced_if_the_replicas_still_wait(failure):
    world = await start("Awaited")
    job = find_job(world)
    end_job(world, job, failure=failure)
    await world.reconcile()
    assert find_job(world) is job, "a replica may lag"
    world.wait(30)
    await world.reconcile()
    assert "status" not in find_job(world)


async def test_a_job_that_is_missing_from_the_cache_is_not_replaced():
    world = await start("None")
    world.kube.freeze_cache()
    report_restore(world, "Awaited")
    await world.reconcile()
    job = find_job(world)
    await world.reconcile()
    assert find_job(world) is job


@pytest.mark.parametrize("change", [{"suspend": True}, {"bootstrap": None}])
async def test_the_job_ends_with_the_replicas_or_with_its_field(change):
    world = await start("Awaited")
    run_pod(world, find_job(world), RUNNING)
    world.kube.change_spec("demo", "store", **change)
    await world.reconcile()
    assert find_job(world) is None


async def test_a_paused_store_only_plans_its_job():
    world = await start("None")
    world.annotate({"sharedlog.dev/plan": "true"})
    report_restore(world, "Awaited")
    await world.reconcile()
    assert world.status["plan"] == ["create Job store-restore"]
    assert find_job(world) is None


async def test_a_foreign_job_of_the_same_name_stays():
    world = await start("None")
    foreign = {"metadata": {"namespace": "demo", "name": "store-restore", "uid": "x", "labels": {}}}
    world.kube.children["Job", "demo", "store-restore"] = foreign
    report_restore(world, "Awaited")
    assert await judge(world) == ("False", "ChildConflict")
    assert find_job(world) is foreign


async def test_a_refused_job_is_reported():
    world = await start("None")
    report_restore(world, "Awaited")
    set_interference(world, failing("apply_child", KubeRefused("exceeded quota")))
    assert await judge(world) == ("False", "ChildRefused")
    assert world.condition("Ready").message == "Job store-restore: exceeded quota"
    assert world.status["restore"] == {"state": "Awaited"}


async def test_a_restore_by_hand_makes_a_store_unready_and_gets_no_job():
    world = await start("None", writeMode="Leader")
    assert "restore" not in world.status
    report_restore(world, "Running", 7)
    assert await judge(world) == await judge(world, "Available") == ("False", "Restoring")
    assert find_job(world) is None
    report_restore(world, "Finished", 7)
    assert await judge(world) == ("True", "Serving")


async def test_one_replica_that_refuses_clients_is_enough():
    running = RestoreStatus(RestoreState.RUNNING, 7)
    assert (
        merge_reports([RestoreProgress("Finished", 7), None, RestoreProgress("Running", running.backup_revision)])
        == running
    )


async def test_the_policy_of_a_source_admits_a_clone_only_while_its_job_exists():
    world = await start("Awaited", writeMode="Leader", bootstrap={"store": {"name": "source"}})
    spec = {"networkPolicy": {"enabled": True, "clients": []}}
    world.kube.put(build_resource_body(metadata={"name": "source", "uid": "source-uid"}, spec=spec))

    async def list_admitted():
        await world.reconciler.reconcile("demo", "source")
        rules = find_child(world, "NetworkPolicy", "source")["spec"]["ingress"]
        return [peer for rule in rules if rule["ports"][0]["port"] == 8080 for peer in rule["from"]]

    (peer,) = await list_admitted()
    assert (
        peer["podSelector"]["matchLabels"].items() <= find_job(world)["spec"]["template"]["metadata"]["labels"].items()
    )
    report_restore(world, "Finished", 7)
    await world.reconcile()
    assert await list_admitted() == []
