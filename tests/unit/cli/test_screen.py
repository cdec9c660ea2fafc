"""The screen of `kubectl slkv status`, for healthy and broken stores."""

import json
import re
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

import pytest

from sharedlogkv.api.reasons import Reason
from sharedlogkv.cli.plugin.advice import STEPS
from sharedlogkv.cli.plugin.next_steps import choose_next_steps
from sharedlogkv.cli.plugin.report import Report, build_report
from sharedlogkv.cli.plugin.screen import build_document, format_screen
from tests.support.markdown import list_anchors
from tests.support.operator.objects import Manifest
from tests.support.operator.statuses import parse_replica_status
from tests.support.replica.cli import RUNBOOK, list_examples
from tools.project import REPOSITORY

NOW = datetime(2026, 1, 1, 15, tzinfo=UTC)
CREATED = "2026-01-01T12:00:00Z"
LEADER, FOLLOWER = "settings-75d8cdb6-ztmnq", "settings-75d8cdb6-vvmjn"
TOPIC_ID = "EfQHAgM9RDyAw0pwGCLSgg"
HEALTHY = {
    "Ready": ("True", "Serving", "2 replicas serve"),
    "Available": ("True", "Serving", "the store serves reads and writes"),
    "LeaderElected": ("True", "Elected", f"{LEADER} leads, term 6"),
    "TopicReady": ("True", "TopicBound", f"bound to topic default.settings, id {TOPIC_ID}"),
    "Reconciling": ("False", "Settled", ""),
    "Stalled": ("False", "NotStalled", ""),
}


def build_store(**conditions: tuple[str, str, str]) -> Manifest:
    """Return a healthy store. The arguments replace the status, the reason and the message of conditions."""
    common = {"lastTransitionTime": CREATED, "observedGeneration": 1}
    return {
        "metadata": {"name": "settings", "namespace": "default", "creationTimestamp": CREATED, "generation": 1},
        "spec": {"kafka": {"bootstrapServers": "kafka.kafka.svc:9092"}},
        "status": {
            "endpoint": "https://settings.default.svc",
            "replicaSummary": "2/2",
            "leader": {"name": LEADER, "term": 6},
            "topic": {"id": TOPIC_ID, "origin": "Created"},
            "conditions": [
                {"type": type_, "status": status, "reason": reason, "message": message, **common}
                for type_, (status, reason, message) in (HEALTHY | conditions).items()
            ],
        },
    }


def build_pod(name: str, **container: object) -> Manifest:
    """Return a ready pod, or with arguments a pod whose container has this status."""
    limits = {"limits": {"memory": "512Mi"}}
    return {
        "metadata": {"name": name, "creationTimestamp": CREATED},
        "spec": {"nodeName": "node1", "containers": [{"name": "sidecar"}, {"name": "replica", "resources": limits}]},
        "status": {
            "phase": "Running",
            "conditions": [{"type": "Ready", "status": str(not container)}],
            "containerStatuses": [{"name": "replica", "restartCount": 0, "state": {"running": {}}, **container}],
        },
    }


def build_status(role: str, *, leader: str | None = LEADER, term: int = 6) -> Manifest:
    """Return the `/status` of a replica that serves."""
    return {
        "ready": True,
        "reason": "Serving",
        "message": "serving",
        "log": {"lagSeconds": 0.0, "unavailableSeconds": 0.0},
        "leader": {"role": role, "name": leader, "term": term, "leaseHolds": role == "leader"},
        "load": {"memoryBytes": 61 << 20},
        "store": {"revision": 2, "keys": 1, "sizeBytes": 313, "maxBytes": 256 << 20},
        "start": build_start(seconds=1.43) if role == "leader" else build_start(source="peer", donor=LEADER),
        "digest": {"state": "matches"},
    }


def build_start(**fields: object) -> Manifest:
    done = {"source": "log", "donor": None, "phase": "done", "progress": 1.0, "seconds": 1.2, "fallbackReason": None}
    return done | fields


def build_event(message: str, time: str = "2026-01-01T14:40:00Z") -> Manifest:
    return {"type": "Normal", "reason": "Elected", "message": message, "lastTimestamp": time, "involvedObject": {}}


def report_on(store: Manifest, **changes: Any) -> Report:
    """Return the report on a store with two healthy replicas. Keyword arguments go to `build_report`."""
    healthy = {
        "pods": [build_pod(LEADER), build_pod(FOLLOWER)],
        "statuses": {LEADER: build_status("leader"), FOLLOWER: build_status("follower")},
        "events": [build_event(f"{LEADER} leads, term 6")],
        "gaps": [],
    }
    parts = healthy | changes
    statuses = {pod: parse_replica_status(document) for pod, document in parts.pop("statuses").items()}
    return build_report(store, statuses=statuses, **parts)


def show(report: Report, options: Sequence[str] = ()) -> str:
    steps = choose_next_steps(report, options=options)
    return "".join(f"{line}\n" for line in format_screen(report, steps, now=NOW, columns=120))


def list_runbook_sections(report: Report) -> list[str]:
    return [str(step.runbook).partition("#")[2] for step in choose_next_steps(report)]


def test_a_healthy_store_looks_as_in_the_document() -> None:
    assert show(report_on(build_store())) == list_examples(RUNBOOK, of_plugin=True)[0][1]


def test_the_endpoint_of_etcd_s_api_is_shown_if_the_store_has_one() -> None:
    store = build_store()
    store["status"]["etcdEndpoint"] = "https://settings.default.svc:2379"
    assert "\netcd API   https://settings.default.svc:2379\n" in show(report_on(store))
    assert build_document(report_on(store), [])["etcdEndpoint"] == "https://settings.default.svc:2379"


def test_json_has_camel_case_names_and_times_as_in_kubernetes() -> None:
    document = json.loads(json.dumps(build_document(report_on(build_store()), [])))
    assert (document["writeMode"], document["created"], document["nextSteps"]) == ("Leader", CREATED, [])
    assert document["replicas"][0]["memoryBytes"] == 61 << 20


def test_a_store_without_a_status_points_to_the_operator() -> None:
    store = build_store()
    del store["status"]
    screen = show(report_on(store, pods=[], statuses={}, events=[]))
    assert "Not reconciled: the operator has not seen this store yet" in screen
    assert "default.settings (not bound yet)" in screen
    assert "app.kubernetes.io/name=sharedlogkv-operator" in screen


def test_conditions_of_an_earlier_spec_do_not_count_as_ready() -> None:
    store = build_store()
    store["metadata"]["generation"] = store["status"]["observedGeneration"] = 2
    assert "Not reconciled: the conditions describe an earlier spec" in show(report_on(store))
    assert list_runbook_sections(report_on(store)) == ["progressing"]


def test_the_command_for_a_suspended_store_names_the_same_cluster() -> None:
    store = build_store(Ready=("True", "Suspended", "no replica runs"), Available=("False", "Suspended", ""))
    store["spec"]["suspend"] = True
    screen = show(report_on(store, pods=[], statuses={}), options=["--context=my prod"])
    assert screen.count("Run: ") == 1
    assert "Run: kubectl slkv resume settings '--context=my prod' -n default" in screen


def test_a_stalled_store_has_its_whole_message_once_and_one_step() -> None:
    lost = ("False", "TopicLost", "the topic is gone; " * 10 + "run: kubectl annotate")
    store = build_store(
        Ready=lost, TopicReady=lost, Stalled=("True", *lost[1:]), Available=("False", "ReplicasNotReady", "")
    )
    report = report_on(store, statuses={})
    assert show(report).count(lost[2]) == 1
    assert list_runbook_sections(report) == ["topiclost"]


@pytest.mark.parametrize(
    ("condition", "section"),
    [
        ({"TopicReady": ("True", "ForeignRecords", "")}, "foreignrecords"),
        ({"Available": ("Unknown", "LeaderUnknown", "")}, "leaderunknown"),
        ({"Paused": ("True", "Planning", "")}, "paused-planning"),
        ({"ScalingLimited": ("True", "AtMaximum", "")}, "when-replicas-are-scaled"),
    ],
)
def test_a_warning_of_a_ready_store_has_a_step(condition: dict[str, tuple[str, str, str]], section: str) -> None:
    assert list_runbook_sections(report_on(build_store(**condition))) == [section]


def test_a_pod_without_enough_memory_is_not_told_to_wait() -> None:
    pod = build_pod(
        FOLLOWER, state={"waiting": {"reason": "CrashLoopBackOff"}}, lastState={"terminated": {"reason": "OOMKilled"}}
    )
    report = report_on(build_store(Ready=("False", "ReplicasNotReady", "")), pods=[pod], statuses={})
    assert re.search(rf"{FOLLOWER} +no +OOMKilled +- +- +- +-/512Mi", show(report))
    assert [step.text for step in choose_next_steps(report)] == [
        "A replica ran out of memory. Raise spec.resources.limits.memory."
    ]


def test_the_replicas_overrule_an_outdated_resource() -> None:
    statuses = {LEADER: build_status("leader"), FOLLOWER: build_status("leader", leader=FOLLOWER, term=9)}
    assert f"Leader     {FOLLOWER}, term 9" in show(report_on(build_store(), statuses=statuses))
    leaderless = report_on(build_store(), statuses={LEADER: build_status("follower", leader=None)})
    assert "Leader     none" in show(leaderless)
    assert list_runbook_sections(leaderless) == ["the-operator"]
    assert list_runbook_sections(report_on(build_store(), pods=[build_pod(LEADER)])) == ["the-operator"]


def test_a_leader_whose_lease_has_lapsed_is_not_named() -> None:
    lapsed = build_status("leader")
    lapsed["leader"]["leaseHolds"] = False
    assert "Leader     none" in show(
        report_on(build_store(), statuses={LEADER: lapsed, FOLLOWER: build_status("follower")})
    )


def report_on_follower(status: Manifest, **conditions: tuple[str, str, str]) -> Report:
    return report_on(build_store(**conditions), statuses={LEADER: build_status("leader"), FOLLOWER: status})


def test_a_running_start_shows_its_progress_and_the_reason_of_its_fallback() -> None:
    start = build_start(phase="replaying", progress=0.427, seconds=12, fallbackReason="no donor \x1banswers")
    report = report_on_follower(build_status("follower") | {"start": start, "digest": {"state": "unchecked"}})
    assert re.search(rf"{FOLLOWER} +log +replaying 42% +12.0s +unchecked\n", show(report))
    assert f"\n  {FOLLOWER}: fell back: no donor \\x1banswers\n" in show(report)
    assert build_document(report, [])["replicas"][0]["start"] == start


def test_a_replica_of_an_earlier_release_has_no_start() -> None:
    status = {name: value for name, value in build_status("follower").items() if name not in ("start", "digest")}
    assert FOLLOWER not in show(report_on_follower(status)).partition("\nStarts\n")[2]
    assert "Starts" not in show(report_on(build_store(), statuses={FOLLOWER: status}))


@pytest.mark.parametrize("conditions", [{}, {"TopicReady": ("True", "MapDiffers", "")}])
def test_a_map_that_differs_has_one_step_whether_or_not_the_operator_has_seen_it(conditions) -> None:
    report = report_on_follower(build_status("follower") | {"digest": {"state": "differs"}}, **conditions)
    assert re.search(rf"{FOLLOWER} .* differs\n", show(report))
    assert list_runbook_sections(report) == ["mapdiffers"]


def test_parts_that_could_not_be_read_are_named_and_not_shown_as_empty() -> None:
    screen = show(report_on(build_store(), pods=None, statuses={}, events=None, gaps=["Replicas: forbidden"]))
    assert re.findall(r"\n\n(.*)", screen) == ["Conditions", "Not shown", "What to do next"]
    assert f"Leader     {LEADER}, term 6" in screen


def test_the_last_five_events_are_shown_in_order_and_escaped() -> None:
    events = [build_event(f"\x1b[2J{minute}", f"2026-01-01T14:0{minute}:00Z") for minute in (3, 6, 1, 5, 0, 4, 2)]
    screen = show(report_on(build_store(Ready=("True", "Serving", "\x1b[2J")), events=events))
    assert re.findall(r"\\x1b\[2J(\d)", screen) == list("23456")
    assert "\x1b" not in screen


def test_every_problem_that_the_operator_reports_has_a_step_and_a_section_in_the_runbook() -> None:
    problems = set(Reason) - {Reason.BACKUP_SUCCEEDED, Reason.BACKUP_PENDING}
    assert set(STEPS) == {reason.value for reason in problems} - {reason for _, reason, _ in HEALTHY.values()}
    for reason in STEPS:
        [step] = choose_next_steps(report_on(build_store(Ready=("False", reason, ""))))
        page, _, section = str(step.runbook).partition("#")
        assert section in list_anchors(REPOSITORY / page)


def test_the_screen_shows_the_last_backup_and_the_advice_for_a_failed_one() -> None:
    store = build_store(BackedUp=("False", "BackupFailed", "Job settings-1: access denied"))

    def show() -> str:
        report = report_on(store)
        return "\n".join(format_screen(report, choose_next_steps(report), now=NOW, columns=200))

    assert re.search(r"^Backup +none yet$", show(), re.MULTILINE)
    last = {"completionTime": CREATED, "location": "s3://b/f/1.slkv.gz", "revision": 7, "sizeBytes": 2048}
    store["status"]["backup"] = {"lastSuccess": last}
    assert re.search(r"^Backup +3h ago, 2Ki, revision 7, s3://b/f/1.slkv.gz$", show(), re.MULTILINE)
    assert "Run: kubectl slkv backup settings -n default" in show()


def test_a_good_backup_with_a_warning_gets_a_step() -> None:
    store = build_store(BackedUp=("True", "BackupSucceeded", "warning: nothing was deleted"))
    store["status"]["backup"] = {"lastSuccess": {"completionTime": CREATED, "warnings": ["nothing was deleted"]}}
    [step] = choose_next_steps(report_on(store))
    assert str(step.runbook).partition("#")[2] in list_anchors(REPOSITORY / "docs/operations.md")


def test_a_failed_restore_gets_no_advice_to_wait() -> None:
    store = build_store(Ready=("False", "RestoreFailed", ""), Available=("False", "Restoring", ""))
    assert [step.runbook for step in choose_next_steps(report_on(store))] == ["docs/operations.md#restorefailed"]


@pytest.mark.parametrize("page", ["operations.md", "backup.md", "moving.md"])
def test_each_page_to_which_a_released_plugin_links_for_a_take_over_keeps_its_anchor(page) -> None:
    assert "take-over-a-topic" in list_anchors(REPOSITORY / "docs" / page)


@pytest.mark.parametrize("reason", ["RollingOut", "ReplicasNotReady", "RolloutStalled"])
@pytest.mark.parametrize(
    ("error", "words"),
    [
        ("is forbidden: exceeded quota: q, requested: pods=1", "maxSurge 0"),
        ("is invalid: must be less than or equal to memory limit of 200Mi", "LimitRange"),
        ("is forbidden: maximum memory usage per Container is 200Mi", "LimitRange"),
        ('is forbidden: violates PodSecurity "restricted:latest"', "the policy in the message"),
    ],
)
def test_pods_that_cannot_be_created_get_a_remedy_instead_of_the_advice_to_wait(reason, error, words):
    store = build_store(Ready=("False", reason, f'0 of 1 replicas serve; FailedCreate: pods "s" {error}'))
    [step] = choose_next_steps(report_on(store))
    assert words in step.text


@pytest.mark.parametrize(
    ("type_", "reason", "words"),
    [
        ("MemoryLimited", "AtMaxMemory", "Raise `autoscaling.maxMemory`"),
        ("UpgradeHalted", "UpgradeFailed", "helm rollback"),
        ("ReplicaWarning", "QuotasNotEnforced", "kubectl slkv promote settings POD"),
        ("Open", "AccessOpen", "- Every client may read and write all keys. If this is not intended, turn access"),
        ("OfALaterRelease", "NewRisk", "Read the message of NewRisk"),
    ],
)
def test_a_notice_of_a_ready_store_has_a_step_in_plain_text(type_, reason, words):
    assert words in show(report_on(build_store(**{type_: ("True", reason, "details")})))


@pytest.mark.parametrize("field", ["warnings", "refusals"])
@pytest.mark.parametrize("reason", ["Overloaded", "OfALaterRelease"])
def test_a_report_of_a_replica_is_shown_before_the_operator_has_seen_it(field, reason):
    status = build_status("leader") | {field: [{"reason": reason, "message": "the cause"}]}
    screen = show(report_on(build_store(), statuses={LEADER: status, FOLLOWER: build_status("follower")}))
    assert f"{LEADER}: {reason}: the cause" in screen
    assert "Nothing" not in screen


def test_a_larger_pod_without_room_gets_no_advice_to_change_the_rollout():
    ready = ("False", "RollingOut", 'FailedCreate: pods "s" is forbidden: exceeded quota: q')
    [step] = choose_next_steps(report_on(build_store(Ready=ready, MemoryLimited=("True", "MemoryUnavailable", ""))))
    assert "room for the larger pod" in step.text


def test_grown_memory_is_shown_with_its_ceiling():
    store = build_store()
    store["spec"]["autoscaling"] = {"maxMemory": "2Gi"}
    store["status"]["memory"] = {"request": "1Gi", "limit": "1Gi"}
    assert "\nMemory     grown to 1Gi for each replica, at most 2Gi\n" in show(report_on(store))


def test_a_running_move_is_shown_and_its_new_pods_do_not_speak_for_the_store():
    store, standby = build_store(), build_pod("standby")
    move = {"step": "Copying", "fromTopicId": TOPIC_ID, "topic": "next", "bootstrapServers": "new:9092"}
    store["spec"]["topic"] = {"name": "next"}
    store["status"]["topic"]["name"] = "default.settings"
    store["status"]["move"] = move | {"keys": 2000, "copiedKeys": 1000}
    standby["metadata"]["labels"] = {"sharedlog.dev/move": "hash"}
    statuses = {LEADER: build_status("leader"), "standby": build_status("leader", leader="standby", term=9)}
    report = report_on(store, pods=[build_pod(LEADER), standby], statuses=statuses)
    assert re.search("Move +Copying: to next at new:9092, 1,000 of 2,000 keys copied", show(report))
    assert (report.leader.name, report.topic.name, len(report.replicas)) == (LEADER, "default.settings", 2)
    store["status"]["move"]["step"] = "Done"
    assert "Move " not in show(report_on(store))


def test_the_rescue_of_the_last_copy_is_the_first_step():
    store = build_store(Ready=("False", "TopicLost", ""), LastCopy=("True", "TopicLost", ""))
    assert choose_next_steps(report_on(store))[0].command.startswith("kubectl slkv rescue ")


def test_the_keys_are_shown_and_the_return_of_a_key_comes_before_a_rescue():
    store = build_store(Ready=("False", "EncryptionKeyMissing", ""), LastCopy=("True", "EncryptionKeyMissing", ""))
    store["status"]["encryption"] = {"secretName": "keys", "key": "b", "neededKeys": [{"name": "a", "id": "01"}]}
    assert "key b of the Secret keys; needed keys: a (id 01)\n" in show(report_on(store))
    assert choose_next_steps(report_on(store))[0].text.startswith("Put the key into the Secret")


def report_on_quotas(*quotas: Manifest, count: int) -> Report:
    status = build_status("leader") | {"quotas": list(quotas), "quotaCount": count}
    return report_on(build_store(), statuses={LEADER: status, FOLLOWER: build_status("follower")})


def test_the_ten_fullest_quotas_are_shown_and_a_nearly_full_one_needs_a_step() -> None:
    quotas = [{"prefix": f"t{number}/", "usedBytes": number << 20, "maxBytes": 100 << 20} for number in range(100)]
    report = report_on_quotas(*quotas, count=1000)
    lines = show(report).partition("\nQuotas\n")[2].partition("\n\n")[0].splitlines()
    assert [line.split() for line in lines[:2]] == [
        ["PREFIX", "USED", "LIMIT", "USED%"],
        ["t99/", "99Mi", "100Mi", "99%"],
    ]
    assert (len(lines), lines[-1].split()[:3]) == (12, ["and", "990", "more;"])
    (section,) = list_runbook_sections(report)
    assert section in list_anchors(REPOSITORY / "docs/operations.md")
    document = build_document(report, [])
    assert (len(document["quotas"]), document["quotaCount"], document["quotas"][0]["usedBytes"]) == (
        100,
        1000,
        99 << 20,
    )


def test_a_quota_with_room_needs_no_step_and_may_be_a_range_or_all_keys() -> None:
    use = {"usedBytes": 799, "maxBytes": 1000}
    screen = show(report_on_quotas({"prefix": "", **use}, {"prefix": "a\x1b", "rangeEnd": "c", **use}, count=2))
    assert re.search(r'\n  "" .* 79%\n  \[a\\\S+, c\) .* 79%\n\n', screen), screen
    assert "Nothing: the store is ready." in screen
