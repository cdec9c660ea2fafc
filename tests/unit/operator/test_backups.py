"""Scheduled backups: the CronJob, the status, the condition and the metrics."""

from datetime import UTC, datetime

import pytest

from sharedlogkv_operator.core.backups import find_next_time
from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.metrics import Metrics
from tests.support.operator.jobs import (
    BACKUP,
    RUNNING,
    end_job,
    failed,
    find_child,
    run_pod,
    start_backup,
    succeeded,
    waiting,
)
from tests.support.operator.objects import build_resource
from tests.support.operator.world import failing, set_interference, settled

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
        "lastSuccess": {
            "job": "store-10",
            "completionTime": "2026-01-01T01:00:05Z",
            "location": "s3://bucket/store/10.slkv.gz",
            "time": "2026-01-01T00:00:00.500000Z",
            "revision": 10,
            "keys": 3,
            "sizeBytes": 512,
        },
    }
    world.take_writes()
    world.kube.pods.clear()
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
    assert set(world.status["backup"]["lastSuccess"]) == {"job", "completionTime"}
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
    await world.reconcile()
    assert world.condition("Ready").reason == "ChildRefused"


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
