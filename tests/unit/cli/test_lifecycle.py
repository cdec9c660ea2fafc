"""`kubectl slkv restart`, `suspend`, `resume` and `promote` on a scripted cluster, in virtual time."""

import asyncio
import copy
import json

import pytest

from sharedlogkv.api import names
from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.kubectl import Kubectl
from sharedlogkv.cli.plugin.lifecycle.command import run_operation
from sharedlogkv.cli.plugin.rescue.patches import apply_patch
from sharedlogkv.cli.plugin.shell_completion import show_completions
from tests.support import virtual_time

TIME = "2026-03-01T12:00:00Z"
VERBS = ("restart", "suspend", "promote")


def build_pod(name):
    containers = [{"name": "replica", "state": {"running": {}}}]
    status = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}], "containerStatuses": containers}
    return {"metadata": {"name": name, "creationTimestamp": TIME}, "spec": {"containers": []}, "status": status}


class ScriptedCluster:
    """An autoscaled store with three pods. Only the steps of `run` act for the operator and Kubernetes."""

    def __init__(self):
        metadata = {"name": "shop", "namespace": "a", "generation": 1, "resourceVersion": 1, "creationTimestamp": TIME}
        spec = {"kafka": {"bootstrapServers": "kafka"}, "replicas": 1}
        self.store = {"metadata": {**metadata, "uid": "1", "annotations": {}}, "spec": spec, "status": {}}
        spec = {"strategy": {"rollingUpdate": {"maxUnavailable": 0}}, "template": {"metadata": {}}}
        self.deployment = {"metadata": {**metadata, "ownerReferences": [{"uid": "1"}]}, "spec": spec}
        self.events, self.patched, self.errors, self.conditions = [], [], {}, {}
        self.serve("abc")

    def serve(self, letters):
        self.roll(letters)
        self.store["status"] = {"readyReplicas": len(letters)}
        if letters:
            self.elect(letters[0])
        self.report("Ready", "True", "Serving")

    def roll(self, letters):
        """Only the pods after `c` have the present template."""
        self.pods = [build_pod(f"shop-{letter}") for letter in letters]
        for letter, pod in zip(letters, self.pods, strict=True):
            pod["metadata"] |= self.deployment["spec"]["template"]["metadata"] if letter > "c" else {}
        self.deployment["spec"]["replicas"] = len(letters)
        generation = self.deployment["metadata"]["generation"]
        self.deployment["status"] = {"observedGeneration": generation, "updatedReplicas": len(letters)}

    def elect(self, letter):
        self.store["status"]["leader"] = {"name": f"shop-{letter}", "term": 7}
        self.store["metadata"]["annotations"].pop(names.TRANSFER_ANNOTATION, None)

    def report(self, type_, status, reason):
        self.conditions[type_] = {"type": type_, "status": status, "reason": reason}
        rest = {
            "message": "why",
            "lastTransitionTime": TIME,
            "observedGeneration": self.store["metadata"]["generation"],
        }
        self.store["status"]["conditions"] = [each | rest for each in self.conditions.values()]

    def stall(self, reason):
        self.report("Ready", "False", reason)
        self.report("Stalled", "True", reason)

    def suspend(self):
        self.store["spec"]["suspend"] = True
        self.serve("")

    async def get(self, name, *_):
        await asyncio.sleep(0.01)
        if name in self.errors:
            raise self.errors[name]
        if "/" in name:
            return copy.deepcopy(self.deployment if name == "deployment/shop" else self.store)
        return {"items": copy.deepcopy({"pods": self.pods, "events": self.events}.get(name, [self.store]))}

    async def patch(self, name, patch):
        await asyncio.sleep(0.1)
        target = self.deployment if name == "deployment/shop" else self.store
        if patch["metadata"]["resourceVersion"] != target["metadata"]["resourceVersion"]:
            return False
        target.update(apply_patch(target, patch))
        target["metadata"]["resourceVersion"] += 1
        target["metadata"]["generation"] += "spec" in patch
        self.patched.append(name)
        return True

    def run(self, *lines, steps=(), apart_seconds=0.001):
        """Return `STATUS MESSAGE` of each command. The steps are 5 s apart, and a command must wait for the last."""

        async def run_line(number, line):
            await asyncio.sleep(number * apart_seconds)
            command, *words = line.split()
            try:
                await run_operation(parse_arguments([command, "shop", *words], {}, is_plugin=True))
            except CommandFailed as error:
                return f"{error.status} {error}"
            return "0"

        async def run_all():
            commands = asyncio.gather(*(run_line(*each) for each in enumerate(lines)))
            for step in steps:
                await asyncio.sleep(5)
                assert not commands.done(), commands.result()
                step()
            return await commands

        return virtual_time.run(run_all())

    def refuse(self, line):
        (result,) = self.run(line)
        assert self.patched == []
        return result


@pytest.fixture
def cluster(monkeypatch):
    cluster = ScriptedCluster()
    monkeypatch.setattr(Kubectl, "get", cluster.get)
    monkeypatch.setattr(Kubectl, "patch", cluster.patch)
    return cluster


def test_two_restarts_share_one_rollout_and_need_no_operator(cluster, capfd):
    cluster.report("Ready", "True", "UpgradePending")
    steps = [lambda: cluster.roll("ade"), lambda: cluster.roll("defg")]
    assert cluster.run("restart", "restart", steps=steps) == ["0", "0"]
    assert cluster.patched == ["deployment/shop"]
    output, notes = capfd.readouterr()
    assert output == "shop is restarted, and has 4 ready replicas\n" * 2
    assert notes.count("2 of 3 new pods ready, 1 old left") == 2


def test_a_restart_that_joins_another_one_may_have_seen_its_first_pod(cluster):
    cluster.roll("abcd")
    assert cluster.run("restart", "restart", steps=[lambda: cluster.roll("def")]) == ["0", "0"]


def test_an_undone_restart_fails(cluster):
    (result,) = cluster.run("restart", steps=[lambda: cluster.deployment["spec"]["template"].update(metadata={})])
    assert result.startswith("4 the store shop was not restarted")


def test_a_restart_fails_with_its_own_stall_and_not_with_an_earlier_one(cluster):
    overdue = [{"reason": "ProgressDeadlineExceeded"}]
    cluster.stall("RolloutStalled")
    cluster.deployment["status"]["conditions"] = overdue
    steps = [lambda: cluster.roll("abc"), lambda: cluster.deployment["status"].update(conditions=overdue)]
    assert cluster.run("restart", steps=steps) == ["1 the store shop is stalled (RolloutStalled: why)"]


def test_a_restart_fails_at_once_if_a_stalled_store_gets_no_pods(cluster):
    cluster.serve("")
    cluster.stall("SpecInvalid")
    assert cluster.refuse("restart") == "1 the store shop is stalled (SpecInvalid: why)"


def test_a_foreign_or_paused_deployment_is_not_restarted(cluster):
    cluster.deployment["spec"]["paused"] = True
    assert "kubectl rollout resume" in cluster.refuse("restart")
    del cluster.deployment["metadata"]["ownerReferences"]
    assert "has no Deployment" in cluster.refuse("restart")


def test_a_suspension_waits_for_terminating_pods_and_not_for_evicted_ones(cluster):
    def scale_down():
        cluster.serve("")
        cluster.pods = [build_pod("evicted"), build_pod("terminating")]
        cluster.pods[0]["status"] = {"phase": "Failed"}
        cluster.pods[1]["metadata"]["deletionTimestamp"] = TIME

    assert cluster.run("suspend", "suspend", steps=[scale_down, lambda: cluster.pods.pop(1)]) == ["0", "0"]
    assert len(cluster.patched) == 1


def test_resume_waits_for_the_status_and_a_leader(cluster):
    cluster.suspend()
    steps = [lambda: cluster.roll("de"), lambda: (cluster.serve("de"), cluster.elect("a")), lambda: cluster.elect("d")]
    assert cluster.run("resume", "resume", steps=steps) == ["0", "0"]


@pytest.mark.parametrize(("reason", "count"), [("SpecInvalid", 0), ("TopicLost", 3)])
def test_resume_fails_if_the_replicas_can_not_start(cluster, reason, count):
    cluster.suspend()
    steps = [lambda: (cluster.stall(reason), cluster.deployment["spec"].update(replicas=count))]
    assert cluster.run("resume", steps=steps) == [f"1 the store shop is stalled ({reason}: why)"]


@pytest.mark.parametrize(
    ("first", "second", "pods"), [("suspend", "resume", "a"), ("restart", "suspend", ""), ("promote", "suspend", "")]
)
def test_an_overtaken_command_says_so(cluster, first, second, pods):
    results = cluster.run(first, second, apart_seconds=1, steps=[lambda: cluster.serve(pods)])
    assert [result[0] for result in results] == ["4", "0"]


def test_a_suspended_store_stays_suspended(cluster):
    cluster.suspend()
    assert [cluster.refuse(verb)[0] for verb in VERBS] == ["0", "0", "4"]


@pytest.mark.parametrize("line", ["restart", "resume", "promote"])
def test_an_unrelated_problem_is_only_a_warning(cluster, line, capfd):
    if line == "resume":
        cluster.suspend()
    cluster.stall("StoreFull")
    steps = [lambda: (cluster.serve("cab" if line == "promote" else "def"), cluster.stall("StoreFull"))]
    assert cluster.run(line, steps=steps) == ["0"]
    assert "warning: the store is not Ready (StoreFull: why)" in capfd.readouterr().err


def test_the_first_of_two_promotions_wins(cluster):
    results = cluster.run("promote b", "promote shop-c", "promote pod/shop-b", steps=[lambda: cluster.elect("b")])
    assert [result[0] for result in results] == ["0", "4", "0"]
    assert "is moving its leader to shop-b" in results[1]


def test_a_failed_promotion_has_the_cause_from_the_operator(cluster):
    message = f"{names.TRANSFER_ANNOTATION}=shop-b failed: it lags"
    cluster.events = [{"reason": "LeaderTransferFailed", "message": message, "lastTimestamp": TIME}]
    results = cluster.run("promote b", steps=[lambda: cluster.elect("a")])
    assert results == [f"4 shop-b does not lead; the leader is shop-a ({message})"]


def test_an_impossible_promotion_is_refused(cluster):
    assert "ready are: shop-a, shop-b, shop-c" in cluster.refuse("promote x")
    cluster.serve("a")
    assert "no ready follower" in cluster.refuse("promote")
    for mode in ("Leaderless", "readonly"):
        cluster.store["spec"]["writeMode"] = mode
        assert f"writeMode is {mode}" in cluster.refuse("promote")


@pytest.mark.parametrize("annotation", [names.PAUSED_ANNOTATION, names.PLAN_ANNOTATION])
def test_a_paused_store_is_not_changed(cluster, annotation):
    cluster.store["metadata"]["annotations"][annotation] = "true"
    assert all(annotation in cluster.refuse(verb) for verb in VERBS)
    cluster.suspend()
    assert annotation in cluster.refuse("resume")


@pytest.mark.parametrize("condition", ["LastCopy True LogDamaged", "TopicReady False TopicLost"])
def test_the_last_copy_stays(cluster, condition):
    cluster.report(*condition.split())
    assert all("must keep its pods" in cluster.refuse(verb) for verb in VERBS)


def test_a_rescue_is_not_disturbed(cluster):
    cluster.store["status"]["topic"] = {"id": "t"}
    cluster.store["metadata"]["annotations"][names.RESCUE_ANNOTATION] = '{"topicId":"t"}'
    assert all("is being rescued" in cluster.refuse(verb) for verb in VERBS)


@pytest.mark.parametrize("condition", ["TopicReady Unknown KafkaUnavailable", "Available False LogUnavailable"])
def test_no_replica_stops_without_a_successor_while_kafka_is_away(cluster, condition):
    cluster.report(*condition.split())
    cluster.deployment["spec"]["strategy"]["rollingUpdate"]["maxUnavailable"] = "50%"
    assert all("to stop them anyway" in cluster.refuse(verb) for verb in ("suspend", "restart"))


@pytest.mark.parametrize(("line", "seconds"), [("promote", 90), ("suspend --wait 5s", 5), ("suspend --timeout 7", 7)])
def test_the_wait_for_a_missing_operator_ends(cluster, line, seconds):
    (result,) = cluster.run(line)
    assert result.startswith((f"6 not done after {seconds} s", f"6 not done after {seconds + 1} s"))
    assert result.endswith("check that the operator runs")


@pytest.mark.parametrize("line", ["restart --wait 0", "suspend --wait=false", "promote --wait 0s b"])
def test_a_command_need_not_wait(cluster, line, capfd):
    assert cluster.run(f"{line} -o json") == ["0"]
    assert json.loads(capfd.readouterr().out).items() >= {"changed": True, "done": False}.items()


def test_a_missing_right_for_the_wait_changes_nothing(cluster):
    cluster.errors["pods"] = CommandFailed("cannot list pods", ExitStatus.ACCESS_DENIED)
    assert {cluster.refuse(verb) for verb in VERBS} == {"5 cannot list pods"}


def test_the_wait_outlasts_an_outage_and_ends_with_the_store(cluster):
    outage = CommandFailed("connection refused", ExitStatus.UNAVAILABLE)
    steps = [lambda: cluster.errors.update(pods=outage), lambda: cluster.store["metadata"].update(uid="2")]
    assert cluster.run("restart", steps=steps) == ["4 the store shop was deleted"]


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("resu", "resume :4"),
        ("-n a logs -f ", "shop :4"),
        ("promote slkv/shop --wait=1m ", "shop-a shop-b shop-c :4"),
        ("logs shop --ta", "--tail :4"),
        ("lease gr", "grant :4"),
        ("logs -o ", "text json :4"),
        ("restore shop ", ":0"),
    ],
)
def test_kubectl_completes_the_commands(cluster, line, expected, capfd):
    virtual_time.run(show_completions(line.split(" ")))
    assert capfd.readouterr().out.split() == expected.split()


@pytest.mark.parametrize("option", ["-n prod", "-nprod", "-n=prod", "--namespace=prod"])
def test_the_completion_asks_the_given_namespace(option, monkeypatch, capfd):
    async def get(kubectl, _):
        return {"items": [{"metadata": {"name": "shop"}}] if "--namespace=prod" in kubectl.options else []}

    monkeypatch.setattr(Kubectl, "get", get)
    virtual_time.run(show_completions(["logs", *option.split(), ""]))
    assert capfd.readouterr().out.split() == ["shop", ":4"]
