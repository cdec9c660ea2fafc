"""Scheduled backups: the CronJob, the status, the condition and the metrics."""

from datetime import UTC, datetime
from unittest.mock import ANY

import pytest

from sharedlogkv_operator.core.backup.backups import find_next_time
from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.metrics import Metrics
from tests.support.operator.jobs import (
    BACKUP,
    RUNNING,
    STORAGE,
    add_sidecar,
    end_job,
    failed,
    find_child,
    post_event,
    report_restore,
    run_pod,
    start_backup,
    succeeded,
    waiting,
)
from tests.support.operator.objects import build_resource
from tests.support.operator.world import LEADER, failing, set_interference, settled

HOUR = 3600


async def judge(world):
    await world.reconcile()
    condition = world.condition("BackedUp")
    return condition.status.value, condition.reason


def back_up(world, revision):
    job = start_backup(world, f"store-{revision}")
    run_pod(world, job, succeeded(revision))
    end_job(world, job)
    return job


@pytest.mark.asyncio
async def test_the_status_shows_the_newest_good_backup_and_keeps_it_when_the_jobs_are_gone():
    world = await settled(spec={"backup": BACKUP})
    assert await judge(world) == ("Unknown", "BackupPending")
    first = back_up(world, 9)
    world.wait(HOUR + 5)
    second = back_up(world, 10)
    assert await judge(world) == ("True", "BackupSucceeded")
    assert world.status["backup"] == {
        "dueTime": "2026-01-01T02:00:00Z",
        "topicId": world.status["topic"]["id"],
        "lastSuccess": {
            "job": "store-10",
            "completionTime": "2026-01-01T01:00:05Z",
            "location": "s3://bucket/store/10.slkv.gz",
            "time": "2026-01-01T00:00:00.500000Z",
            "revision": 10,
            "keys": 3,
            "sizeBytes": 512,
            "destinationDigest": ANY,
        },
    }
    world.take_writes()
    world.kube.pods = [pod for pod in world.kube.pods if pod["metadata"]["name"] == LEADER]
    for job in (None, second, first):
        if job is not None:
            world.kube.remove(job, orphan=False)
        world.restart_operator()
        await world.reconcile()
        assert world.take_writes() == []


@pytest.mark.asyncio
async def test_a_result_that_arrives_after_the_end_of_its_job_is_added():
    world = await settled(spec={"backup": BACKUP})
    job = start_backup(world, "store-1")
    run_pod(world, job, RUNNING)
    end_job(world, job)
    assert await judge(world) == ("True", "BackupSucceeded")
    assert set(world.status["backup"]["lastSuccess"]) == {"job", "completionTime", "destinationDigest"}
    run_pod(world, job, succeeded(4))
    await world.reconcile()
    assert world.status["backup"]["lastSuccess"]["revision"] == 4


@pytest.mark.asyncio
async def test_a_failure_stays_until_a_later_backup_succeeds_and_leaves_the_store_ready():
    world = await settled(spec={"backup": BACKUP})
    back_up(world, 1)
    world.wait(60)
    job = start_backup(world, "store-2")
    run_pod(world, job, failed("access denied"))
    assert await judge(world) == ("True", "BackupSucceeded"), "the Job has attempts left"
    end_job(world, job, failure="BackoffLimitExceeded")
    assert await judge(world) == ("False", "BackupFailed")
    assert (world.last_event["reason"], world.last_event["type"]) == ("BackupFailed", "Warning")
    world.kube.remove(job, orphan=False)
    assert await judge(world) == ("False", "BackupFailed")
    assert world.condition("BackedUp").message.startswith("Job store-2: access denied; the last good backup ended at")
    assert world.condition("Ready").reason == "Serving"
    world.wait(60)
    back_up(world, 3)
    assert await judge(world) == ("True", "BackupSucceeded")
    assert "lastFailure" not in world.status["backup"]


@pytest.mark.asyncio
async def test_a_pod_that_cannot_start_is_reported_at_once_and_also_after_the_deadline():
    world = await settled(spec={"backup": BACKUP})
    job = start_backup(world, "store-1")
    run_pod(world, job, waiting("ContainerCreating"))
    assert await judge(world) == ("Unknown", "BackupPending")
    run_pod(world, job, waiting("CreateContainerConfigError", 'secret "s3" not found'))
    assert await judge(world) == ("False", "BackupFailed")
    world.wait(600)
    world.kube.pods.clear()
    end_job(world, job, failure="DeadlineExceeded")
    await world.reconcile()
    assert 'secret "s3" not found' in world.condition("BackedUp").message


@pytest.mark.parametrize("has_backup", [False, True])
@pytest.mark.asyncio
async def test_a_backup_is_overdue_after_its_scheduled_time_and_the_timeout(has_backup):
    world = await settled(spec={"backup": BACKUP})
    if has_backup:
        back_up(world, 1)
    world.wait(HOUR + 600)
    assert (await judge(world))[0] != "False"
    set_interference(world, failing("list_jobs", KubeUnavailable("down")))
    world.wait(1)
    assert await judge(world) == ("False", "BackupOverdue")


@pytest.mark.asyncio
async def test_a_schedule_without_an_existing_day_is_reported():
    world = await settled(spec={"backup": {**BACKUP, "schedule": "0 0 31 2 *"}})
    assert await judge(world) == ("False", "BackupNotScheduled")


@pytest.mark.asyncio
async def test_the_jobs_of_a_former_store_do_not_count():
    world = await settled(spec={"backup": BACKUP})
    back_up(world, 1)["metadata"]["ownerReferences"][0]["uid"] = "former"
    assert await judge(world) == ("Unknown", "BackupPending")


@pytest.mark.asyncio
async def test_a_suspended_store_suspends_its_backups_and_is_never_overdue():
    world = await settled(spec={"backup": BACKUP})
    assert find_child(world, "CronJob")["spec"]["suspend"] is False
    world.kube.change_spec("demo", "store", suspend=True)
    world.wait(5 * HOUR)
    assert await judge(world) == ("Unknown", "Suspended")
    assert find_child(world, "CronJob")["spec"]["suspend"] is True


@pytest.mark.asyncio
async def test_a_paused_store_reports_its_backups_and_plans_the_change_of_its_cron_job():
    world = await settled(spec={"backup": BACKUP})
    world.annotate({"sharedlog.dev/plan": "true"})
    world.kube.change_spec("demo", "store", backup={**BACKUP, "schedule": "@daily"})
    back_up(world, 1)
    assert await judge(world) == ("True", "BackupSucceeded")
    assert world.status["plan"] == ['change CronJob store: spec.schedule: "0 * * * *" -> "@daily"']
    assert find_child(world, "CronJob")["spec"]["schedule"] == "0 * * * *"


@pytest.mark.asyncio
async def test_adding_and_removing_backups_restarts_no_replica_and_leaves_nothing_behind():
    world = await settled()
    template, fields = world.deployment["spec"]["template"], set(world.status)
    world.kube.change_spec("demo", "store", backup=BACKUP)
    await world.reconcile()
    assert world.deployment["spec"]["template"] == template
    back_up(world, 1)
    await world.reconcile()
    del world.body["spec"]["backup"]
    world.kube.change_spec("demo", "store")
    assert (await world.reconcile()).last_backup is None
    assert find_child(world, "CronJob") is None
    assert set(world.status) == fields
    assert "BackedUp" not in str(world.status)


@pytest.mark.asyncio
async def test_a_store_without_backups_needs_no_rights_on_jobs(monkeypatch):
    world = await settled(spec={"networkPolicy": {"enabled": True, "clients": []}})
    get_child = world.kube.get_child

    async def refuse_batch(kind, *arguments, **options):
        if kind.endswith("Job"):
            raise KubeRefused("forbidden")
        return await get_child(kind, *arguments, **options)

    monkeypatch.setattr(world.kube, "get_child", refuse_batch)
    set_interference(world, failing("list_jobs", KubeRefused("forbidden")))
    world.kube.change_spec("demo", "store", maxBytes=1 << 30)
    await world.reconcile()
    world.serve()
    await world.reconcile()
    assert world.condition("Ready").reason == "Serving"
    world.kube.change_spec("demo", "store", backup=BACKUP)
    assert await judge(world) == ("False", "BackupNotScheduled")
    assert "forbidden" in world.condition("BackedUp").message
    assert world.condition("Ready").reason == "Serving"


def refuse_cron_job(world, call, error):
    """Let one method of the API server fail for CronJobs."""
    method = getattr(world.kube, call)

    async def refuse(subject, *arguments, **options):
        if (subject if isinstance(subject, str) else subject["kind"]) == "CronJob":
            raise error
        return await method(subject, *arguments, **options)

    setattr(world.kube, call, refuse)


@pytest.mark.parametrize(
    ("cause", "break_"),
    [
        ("unknown time zone", lambda world: refuse_cron_job(world, "dry_run_child", KubeRefused("unknown time zone"))),
        ("webhook is down", lambda world: refuse_cron_job(world, "apply_child", KubeUnavailable("webhook is down"))),
        ("forbidden", lambda world: refuse_cron_job(world, "get_child", KubeRefused("forbidden"))),
        ("no right", lambda world: set_interference(world, failing("list_jobs", KubeRefused("no right")))),
        (
            "not taken over",
            lambda world: find_child(world, "CronJob")["metadata"].update(ownerReferences=[], labels={}),
        ),
    ],
)
@pytest.mark.asyncio
async def test_a_fault_of_the_backups_stops_no_change_and_no_repair_of_the_store(cause, break_):
    world = await settled(spec={"backup": BACKUP})
    back_up(world, 1)
    break_(world)
    world.kube.change_spec("demo", "store", replicas=5, backup={**BACKUP, "schedule": "@daily"})
    world.kube.remove(find_child(world, "Service"), orphan=False)
    await world.reconcile()
    world.serve()
    assert await judge(world) == ("False", "BackupNotScheduled")
    assert cause in world.condition("BackedUp").message
    assert (world.condition("Ready").reason, world.status["replicas"]) == ("Serving", 5)
    assert find_child(world, "Service") is not None
    assert not (await world.reconcile()).backs_off


@pytest.mark.asyncio
async def test_a_cron_job_that_cannot_be_deleted_is_a_warning():
    world = await settled(spec={"backup": BACKUP})
    refuse_cron_job(world, "delete_child", KubeRefused("forbidden"))
    world.kube.change_spec("demo", "store", backup=None)
    await world.reconcile()
    assert world.condition("Ready").reason == "Serving"
    assert world.last_event["message"] == "the CronJob was not deleted, so backups go on: forbidden"


@pytest.mark.parametrize("may_list_events", [True, False])
@pytest.mark.asyncio
async def test_a_job_without_a_pod_is_reported_and_makes_room_when_the_spec_is_corrected(may_list_events):
    world = await settled(spec={"backup": BACKUP})
    job = start_backup(world, "store-1")
    post_event(world, job, "FailedCreate", "must specify limits.memory")
    if not may_list_events:
        set_interference(world, failing("list_events", KubeRefused("forbidden")))
    assert await judge(world) == ("Unknown", "BackupPending")
    world.wait(30)
    assert await judge(world) == ("False", "BackupFailed")
    cause = "must specify limits.memory" if may_list_events else "kubectl describe job store-1"
    assert cause in world.condition("BackedUp").message
    assert find_child(world, "Job", "store-1") is job
    world.kube.change_spec("demo", "store", jobTemplate={"resources": {"limits": {"memory": "1Gi"}}})
    assert await judge(world) == ("False", "BackupFailed")
    assert find_child(world, "Job", "store-1") is None


@pytest.mark.asyncio
async def test_the_pause_between_two_attempts_is_no_failure_but_a_refused_second_pod_is_one():
    world = await settled(spec={"backup": BACKUP})
    job = start_backup(world, "store-1")
    run_pod(world, job, failed("no answer"))
    world.kube.pods[-1]["status"]["phase"], job["status"] = "Failed", {"failed": 1}
    post_event(world, job, "SuccessfulCreate", "", type_="Normal")
    world.wait(60)
    assert await judge(world) == ("Unknown", "BackupPending")
    post_event(world, job, "FailedCreate", "exceeded quota")
    assert await judge(world) == ("False", "BackupFailed")


@pytest.mark.parametrize(
    ("event", "seconds", "cause"), [("FailedMount", 30, "FailedMount: no ca"), (None, 300, "kubectl describe pod")]
)
@pytest.mark.asyncio
async def test_a_pod_that_does_not_start_is_reported_with_its_event(event, seconds, cause):
    world = await settled(spec={"backup": BACKUP})
    run_pod(world, start_backup(world, "store-1"), waiting("ContainerCreating"))
    if event:
        post_event(world, world.kube.pods[-1], event, "no ca")
    world.wait(seconds - 1)
    assert await judge(world) == ("Unknown", "BackupPending")
    world.wait(1)
    assert await judge(world) == ("False", "BackupFailed")
    assert cause in world.condition("BackedUp").message


@pytest.mark.parametrize(
    ("status", "cause"),
    [
        ({"reason": "OutOfmemory", "message": "the node is full"}, "OutOfmemory: the node is full"),
        (
            {"initContainerStatuses": [{"name": "vault", "state": failed("x")}]},
            "container vault ended with exit status 1",
        ),
    ],
)
@pytest.mark.asyncio
async def test_a_pod_that_fails_before_its_command_names_the_cause(status, cause):
    world = await settled(spec={"backup": BACKUP})
    job = start_backup(world, "store-1")
    run_pod(world, job, waiting("PodInitializing"))
    world.kube.pods[-1]["status"] |= {"phase": "Failed", **status}
    end_job(world, job, failure="BackoffLimitExceeded")
    assert await judge(world) == ("False", "BackupFailed")
    assert cause in world.condition("BackedUp").message


@pytest.mark.parametrize(
    ("state", "expected", "text"),
    [(succeeded(7), ("True", "BackupSucceeded"), "7.slkv.gz"), (failed("denied"), ("False", "BackupFailed"), "denied")],
)
@pytest.mark.asyncio
async def test_the_result_of_the_command_counts_and_a_job_that_a_sidecar_holds_is_ended(state, expected, text):
    world = await settled(spec={"backup": BACKUP})
    job = start_backup(world, "store-1")
    world.wait(100)
    run_pod(world, job, {"terminated": {**state["terminated"], "finishedAt": world.now.isoformat()}})
    add_sidecar(world)
    assert await judge(world) == expected
    assert find_child(world, "Job", "store-1") is job, "the sidecar may end by itself"
    world.wait(30)
    await world.reconcile()
    assert find_child(world, "Job", "store-1") is None
    assert await judge(world) == expected
    assert text in world.condition("BackedUp").message


@pytest.mark.asyncio
async def test_a_held_job_stays_until_the_status_has_its_result_and_while_the_store_is_paused():
    world = await settled(spec={"backup": BACKUP})
    run_pod(world, start_backup(world, "store-1"), succeeded(7))
    add_sidecar(world)
    world.wait(60)
    set_interference(world, failing("write_status", KubeUnavailable("down")))
    with pytest.raises(KubeUnavailable):
        await world.reconcile()
    set_interference(world, lambda _: None)
    world.annotate({"sharedlog.dev/paused": "true"})
    assert await judge(world) == ("True", "BackupSucceeded")
    job = find_child(world, "Job", "store-1")
    world.wait(600)
    world.kube.pods.clear()
    end_job(world, job, failure="DeadlineExceeded")
    assert await judge(world) == ("True", "BackupSucceeded"), "the deadline has ended only the sidecar"


@pytest.mark.parametrize(
    ("change", "is_same_place"),
    [
        ({"url": "s3://bucket/"}, False),
        ({"endpoint": "other.example"}, False),
        ({"region": "other"}, False),
        ({"url": "s3://bucket/store", "endpoint": "s3.example", "secretRef": {"name": "new"}}, True),
    ],
)
@pytest.mark.asyncio
async def test_a_new_destination_has_no_backup_until_a_job_has_written_there(change, is_same_place):
    world = await settled(spec={"backup": BACKUP})
    back_up(world, 1)
    await world.reconcile()
    running = start_backup(world, "store-2")
    world.kube.change_spec("demo", "store", backup={**BACKUP, "destination": STORAGE | change})
    expected = ("True", "BackupSucceeded") if is_same_place else ("Unknown", "BackupPending")
    assert await judge(world) == expected
    world.wait(10)
    run_pod(world, running, succeeded(2))
    end_job(world, running)
    assert await judge(world) == expected
    back_up(world, 3)
    assert await judge(world) == ("True", "BackupSucceeded")


@pytest.mark.parametrize(("url", "expected"), [(STORAGE["url"], "True"), ("s3://bucket/", "Unknown")])
@pytest.mark.asyncio
async def test_the_last_backup_in_the_status_of_an_earlier_release_counts_if_it_is_in_the_folder(url, expected):
    world = await settled(spec={"backup": {**BACKUP, "destination": STORAGE | {"url": url}}})
    last = {"job": "gone", "completionTime": "2026-01-01T00:00:00Z", "location": "s3://bucket/store/1.slkv.gz"}
    world.status["backup"] = {"lastSuccess": last}
    assert (await judge(world))[0] == expected


@pytest.mark.asyncio
async def test_a_lost_topic_offers_the_restore_and_its_backups_do_not_count_for_the_next_topic():
    world = await settled(spec={"backup": BACKUP})
    back_up(world, 1)
    await world.kafka.delete_topic("demo.store")
    await world.confirm_loss()
    assert "To restore the newest backup in s3://bucket/store/" in world.condition("TopicReady").message
    world.kube.change_spec("demo", "store", topic={**world.body["spec"]["topic"], "allowDataLoss": True})
    world.annotate({"sharedlog.dev/accept-topic-loss": world.status["topic"]["id"]})
    await world.reconcile()
    assert world.condition("TopicReady").reason == "TopicBound"
    assert await judge(world) == ("Unknown", "BackupPending")
    assert "lastSuccess" not in world.status["backup"]
    back_up(world, 2)
    assert await judge(world) == ("True", "BackupSucceeded")


@pytest.mark.parametrize("event", ["take-over", "restore"])
@pytest.mark.asyncio
async def test_a_backup_of_former_data_in_the_same_topic_does_not_count(event):
    world = await settled(spec={"backup": BACKUP})
    world.status["topic"]["storeId"] = "first"
    back_up(world, 1)
    assert await judge(world) == ("True", "BackupSucceeded")
    world.wait(10)
    if event == "take-over":
        world.status["topic"]["storeId"] = "second"
    else:
        report_restore(world, "Running", 7)
        await world.reconcile()
        report_restore(world, "Finished", 7)
    assert await judge(world) == ("Unknown", "BackupPending")


@pytest.mark.parametrize("has_backup", [False, True])
@pytest.mark.asyncio
async def test_only_a_backup_ends_an_overdue_one_and_not_another_schedule(has_backup):
    world = await settled(spec={"backup": BACKUP})
    if has_backup:
        back_up(world, 1)
    world.wait(2 * HOUR)
    assert await judge(world) == ("False", "BackupOverdue")
    world.kube.change_spec("demo", "store", backup={**BACKUP, "schedule": "@daily"})
    assert await judge(world) == ("False", "BackupOverdue")
    back_up(world, 2)
    assert await judge(world) == ("True", "BackupSucceeded")
    assert world.status["backup"]["dueTime"] == "2026-01-02T00:00:00Z"


@pytest.mark.asyncio
async def test_the_warnings_of_a_good_backup_are_in_the_status_and_in_the_condition():
    world = await settled(spec={"backup": BACKUP})
    run_pod(world, start_backup(world, "store-1"), succeeded(1, warnings=["nothing was deleted"], deleted=0))
    assert await judge(world) == ("True", "BackupSucceeded")
    assert world.status["backup"]["lastSuccess"]["warnings"] == ["nothing was deleted"]
    assert world.condition("BackedUp").message.endswith("; warning: nothing was deleted")
    world.take_writes()
    await world.reconcile()
    assert world.take_writes() == []


@pytest.mark.parametrize(
    ("log", "shown"),
    [
        ("Traceback (most recent call last):\nValueError: bad token SECRET", "exit status 1: ValueError"),
        ("ValueError: bad token\nSECRET", "exit status 1"),
        ("slkv: can't write: Invalid header value b'SECRET\\n'", "can't write: Invalid header value ..."),
        ("slkv: no connection to http://user:SECRET@proxy:3128", "http://...@proxy:3128"),
        ("slkv: can't read 'plan-b': bad value b'SECRET'", "can't read 'plan-b': bad value ..."),
        ("slkv backup: error: unrecognized arguments: --x", "unrecognized arguments: --x"),
    ],
)
@pytest.mark.asyncio
async def test_the_log_of_a_failed_pod_brings_no_credential_into_the_status_or_an_event(log, shown):
    world = await settled(spec={"backup": BACKUP})
    job = start_backup(world, "store-1")
    run_pod(world, job, {"terminated": {"exitCode": 1, "reason": "Error", "message": log}})
    end_job(world, job, failure="BackoffLimitExceeded")
    await world.reconcile()
    assert world.status["backup"]["lastFailure"]["message"].endswith(shown)
    assert "SECRET" not in str([world.status, world.kube.events])


@pytest.mark.asyncio
async def test_the_metrics_show_the_time_and_the_size_of_the_last_backup():
    world, metrics = await settled(spec={"backup": BACKUP}), Metrics()
    back_up(world, 1)
    metrics.set_last_backups({"demo/store": (await world.reconcile()).last_backup, "demo/other": None})
    read, labels = metrics.registry.get_sample_value, {"namespace": "demo", "store": "store"}
    assert read("slkv_operator_store_last_backup_timestamp_seconds", labels) == world.now.timestamp()
    assert read("slkv_operator_store_last_backup_size_bytes", labels) == 512
    metrics.set_last_backups({})
    assert b"demo" not in metrics.render()


@pytest.mark.parametrize(
    ("schedule", "zone", "expected"),
    [
        ("0 3 * * *", "Etc/UTC", "2026-07-01T03:00Z"),
        ("0 3 * * *", "Europe/Berlin", "2026-07-01T01:00Z"),
        ("@midnight", "Etc/UTC", "2026-07-02T00:00Z"),
        ("@weekly", "Etc/UTC", "2026-07-05T00:00Z"),
        ("5/20 * ? * *", "Etc/UTC", "2026-07-01T00:05Z"),
        ("0 0 15 * fri", "Etc/UTC", "2026-07-03T00:00Z"),  # either field of the day is enough
        ("0 3 */1 * 1", "Etc/UTC", "2026-07-06T03:00Z"),  # a step of 1 restricts nothing
        ("0 3 */2 * 4", "Etc/UTC", "2026-07-01T03:00Z"),
        ("0 3-3 * * *", "Etc/UTC", "2026-07-01T03:00Z"),
        ("0 3 2-2 * *", "Etc/UTC", "2026-07-02T03:00Z"),
        ("0 3 * * MON-MON", "Etc/UTC", "2026-07-06T03:00Z"),
        ("0 0 ?/2 * *", "Etc/UTC", "2026-07-03T00:00Z"),
        ("0 0 29 feb *", "Etc/UTC", "2028-02-29T00:00Z"),
        ("30 2 28,29 3 *", "Europe/Berlin", "2027-03-29T00:30Z"),  # the clocks skip 02:30 on March 28
        ("30 2 25 10 *", "Europe/Berlin", "2026-10-25T00:30Z"),  # the clocks show 02:30 twice
        *((text, "Etc/UTC", None) for text in ("0 3 * * 7", "0 3 L * *", "0 22-2 * * *", "0 3 * * FRI-MON")),
        ("61 * * * *", "Etc/UTC", None),
        ("@daily", "Europe", None),
        ("@daily", "Mars/Olympus", None),
    ],
)
def test_the_next_time_follows_the_rules_of_a_cron_job(schedule, zone, expected):
    backup = build_resource(spec={"backup": {**BACKUP, "schedule": schedule, "timeZone": zone}}).spec.backup
    found = find_next_time(backup, after=datetime(2026, 7, 1, tzinfo=UTC))
    assert found == (expected and datetime.fromisoformat(expected))
