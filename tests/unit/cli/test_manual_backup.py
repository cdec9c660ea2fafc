"""`kubectl slkv backup` without a target reports the outcome of the command, whatever the Job does."""

import json

import pytest

from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.plugin import backup
from sharedlogkv.cli.plugin.discovery import StoreResource
from tests.support.operator.jobs import RUNNING, failed, succeeded, waiting

pytestmark = pytest.mark.asyncio

SIDECAR = {"name": "mesh-proxy", "state": RUNNING}


class ScriptedKubectl:
    """Shows the next list of pods at each poll. After the last list, the Job is deleted."""

    def __init__(self, polls, events, recorded):
        self.polls, self.events, self.recorded, self.job = list(polls), events, recorded, None

    async def create_job(self, name, *, cron_job):
        self.job = name

    async def find(self, name):
        return {"metadata": {"name": self.job, "uid": "job"}, "status": {}} if self.polls else None

    async def get(self, kind, *selectors):
        if kind == "pods":
            return {"items": self.polls.pop(0)}
        lists = {"cronjobs": [{"spec": {}}], "events": self.events}
        recorded = {name: {**fields, "job": self.job} for name, fields in self.recorded.items()}
        return {"items": lists[kind]} if kind in lists else {"status": {"backup": recorded}}


@pytest.fixture
def back_up(monkeypatch):
    async def run(*polls, warning=None, **recorded):
        event = warning and {"metadata": {"resourceVersion": "1"}, "type": "Warning", "reason": warning, "message": "x"}
        kubectl = ScriptedKubectl(polls, [event] if event else [], recorded)

        async def find_store(_):
            return StoreResource({"metadata": {"name": "store"}, "spec": {"backup": {}}}, kubectl)

        monkeypatch.setattr(backup, "find_store", find_store)
        monkeypatch.setattr(backup, "POLL_SECONDS", 0)
        await backup.request_backup(parse_arguments(["backup", "store", "-o", "json"], {}, is_plugin=True))

    return run


def build_pod(state, *added):
    containers = [{"name": "backup", "state": state}, *added]
    return {"metadata": {"uid": "pod"}, "status": {"phase": "Running", "containerStatuses": containers}}


async def test_a_refused_pod_ends_the_command_with_the_cause(back_up):
    with pytest.raises(CommandFailed, match=r"can't start \(FailedCreate: x\)"):
        await back_up([], warning="FailedCreate")


async def test_a_failed_command_beside_a_sidecar_ends_the_wait(back_up):
    with pytest.raises(CommandFailed, match="failed: denied"):
        await back_up([build_pod(failed("denied"), SIDECAR)])


async def test_a_delay_and_the_warnings_of_a_good_backup_are_shown(back_up, capfd):
    polls = [build_pod(waiting("ContainerCreating"))], [build_pod(succeeded(7, warnings=["kept all"]), SIDECAR)]
    await back_up(*polls, warning="FailedMount")
    output, notes = capfd.readouterr()
    assert json.loads(output)["revision"] == 7
    assert notes.splitlines()[1:] == ["slkv: the pod has not started: FailedMount: x", "slkv: warning: kept all"]


async def test_the_result_of_a_deleted_job_comes_from_the_status(back_up, capfd):
    await back_up(lastSuccess={"location": "s3://b/1", "revision": 1})
    assert json.loads(capfd.readouterr().out) == {"location": "s3://b/1", "revision": 1}
    with pytest.raises(CommandFailed, match="failed: denied"):
        await back_up(lastFailure={"message": "denied"})
    with pytest.raises(CommandFailed, match="was deleted"):
        await back_up()
