"""`kubectl slkv rescue` saves its file, sets the fields, and follows the operator's move."""

import copy
import json
from functools import partial

import pytest

from sharedlogkv.api.names import RESCUE_ANNOTATION
from sharedlogkv.api.rescue import RescueRequest
from sharedlogkv.cli.errors import CommandFailed
from tests.support.rescue_cluster import ScriptedStore, build_pod
from tests.support.rescue_states import replica

NEXT = "--topic=shop.next"
FIELDS = {"topic": {"name": "shop.next", "moveFrom": "old"}}
TAKEN_BACK = {"topic": {"moveFrom": None}}
KEPT = {"name": "shop.next"}


@pytest.fixture
def store(monkeypatch, tmp_path):
    return ScriptedStore(monkeypatch, tmp_path)


def end(store):
    """The second report answers the removal of `moveFrom`."""
    return [partial(store.report_move, "Done")] * 2


def finish(store):
    return [
        partial(store.report_move, "Preparing"),
        partial(store.report_move, "Copying", keys=3, copiedKeys=1),
        partial(store.report_move, "Replacing", copiedKeys=3),
        *end(store),
    ]


def get_stuck(store, *words):
    return store.run(NEXT, *words, steps=[partial(store.report_move, "Preparing", problem="too few brokers.")])


def test_a_move_takes_one_patch_stops_no_writes_and_shows_its_progress(store, capfd):
    store.edit(writeMode="Leaderless")
    assert store.run(NEXT, steps=finish(store)) == "0"
    assert ([patch["spec"] for patch in store.patches], store.posts, store.annotations) == (
        [FIELDS, TAKEN_BACK],
        [],
        {},
    )
    output, notes = capfd.readouterr()
    (file,) = store.folder.iterdir()
    assert json.loads(output).items() >= {"result": "Rescued", "file": str(file), "keys": 3, "leases": 0}.items()
    assert "Copying: to shop.next at old:9092, 1 of 3 keys copied" in notes
    assert json.loads(notes.partition("your manifest too: ")[2].splitlines()[0]) == FIELDS
    assert store.run(NEXT) == "0"
    assert json.loads(capfd.readouterr().out) == {"result": "NotNeeded"}


def test_another_pod_is_saved_if_a_rollout_ends_the_first(store):
    def replace_pod():
        store.pods, store.statuses = [build_pod("b")], {"b": replica(writes="Accepted")}
        store.on_connect = lambda: None
        raise CommandFailed("the pod is not running")

    store.on_connect = replace_pod
    assert store.run(NEXT, steps=finish(store)) == "0"
    assert len([*store.folder.iterdir()]) == 1


def test_a_dry_run_changes_and_saves_nothing(store, capfd):
    assert store.run(NEXT, "--dry-run") == "0"
    assert (json.loads(capfd.readouterr().out)["changes"], store.patches, [*store.folder.iterdir()]) == (FIELDS, [], [])


def test_the_file_is_saved_without_an_operator_and_without_the_right_to_patch(store):
    store.lose_topic()
    store.refuse = lambda patch: "forbidden"
    assert store.run("--file=first") == "5 forbidden"
    store.refuse = lambda patch: None
    assert "check that the operator runs" in store.run("--file=second")
    assert sorted(path.name for path in store.folder.iterdir()) == ["first", "second"]
    assert store.spec["topic"] == {"moveFrom": "old"}


def test_a_mistake_in_the_patch_leaves_no_file(store):
    store.refuse = lambda patch: "unknown field" if "copies" in str(patch) else None
    assert store.run(NEXT, '--patch={"topic":{"copies":9}}') == "2 unknown field"
    assert (store.patches, [*store.folder.iterdir()]) == ([], [])


def test_a_refused_risk_names_the_command_that_saves_the_data(store):
    store.lose_topic()
    store.pods.append(build_pod("silent"))
    assert store.run().endswith("--consistency eventual` saves the data anyway")


def test_a_lasting_problem_ends_the_command_and_a_repetition_only_follows(store):
    result = get_stuck(store)
    assert result.startswith("6 the store keeps its pods and its topic: too few brokers. The operator keeps trying")
    store.on_connect = pytest.fail
    assert store.run(NEXT, steps=finish(store)) == "0"
    assert [patch["spec"] for patch in store.patches] == [FIELDS, TAKEN_BACK]


def test_a_move_may_last_longer_than_the_wait_while_it_advances(store):
    copying = [partial(store.report_move, "Copying", keys=9, copiedKeys=number) for number in range(9)]
    assert store.run(NEXT, "--wait=8s", steps=[*copying, *end(store)]) == "0"


@pytest.mark.parametrize("topic", [FIELDS["topic"], {"onLoss": "Rescue"}])
def test_a_move_of_the_manifest_is_followed_and_only_git_cancels_it(store, topic, capfd):
    store.edit(topic=topic)
    store.report(topic={"lastCopy": {"reason": "TopicLost"}})
    store.report_move("Copying")
    assert "revert that in git" in store.run("--cancel")
    assert store.run(steps=finish(store)[1:-1]) == "0"
    assert (store.spec["topic"], store.posts) == (topic, [])
    assert json.loads(capfd.readouterr().out).items() >= {"topic": "shop.next", "keys": 3, "file": None}.items()


@pytest.mark.parametrize("before", [{}, {"allowDataLoss": False}, {"allowDataLoss": True}])
def test_the_permission_to_lose_data_ends_with_the_move(store, before):
    store.edit(topic=before)
    get_stuck(store)
    during = []
    steps = [lambda: during.append(store.spec["topic"]["allowDataLoss"]), *finish(store)]
    assert store.run("--allow-data-loss", steps=steps) == "0"
    assert (during, store.spec["topic"]) == ([True], before | KEPT)


def test_the_next_command_takes_the_permission_back_after_an_interruption(store):
    get_stuck(store, "--allow-data-loss")
    store.report_move("Done")
    assert (store.run(), store.spec["topic"], store.annotations) == ("0", KEPT, {})


def test_a_field_that_git_reverts_cancels_the_whole_move(store):
    revert = partial(store.edit, kafka={"bootstrapServers": "old:9092"})
    assert "the change belongs in git" in store.run(NEXT, "--bootstrap-servers=new:9092", steps=[revert])
    assert (store.spec["topic"], store.annotations) == ({}, {})


def test_a_cancellation_takes_the_fields_back_and_resumes_the_writes_without_an_operator(store):
    before = copy.deepcopy(store.spec)
    get_stuck(store, "--allow-data-loss", '--patch={"kafka":{"tls":{}}}')
    store.report_move("Copying")
    store.statuses["a"] = replica(writes="Stopped")
    assert store.run("--cancel") == "0"
    assert (store.spec, store.annotations, store.statuses["a"].writes) == (before, {}, "Accepted")


@pytest.mark.parametrize("step", ["Switching", "Switched", "Replacing"])
def test_after_the_switch_a_move_can_only_be_followed(store, step):
    get_stuck(store)
    store.report_move(step)
    assert "too late" in store.run("--cancel")
    assert "first follow that" in store.run("--topic=other")
    assert store.run("--in-place", steps=end(store)) == "0"
    assert store.spec["topic"] == KEPT


@pytest.mark.parametrize("has_cancelled", [True, False])
def test_no_cancellation_locks_the_rescue_of_a_lost_topic_out(store, has_cancelled):
    """The plugin of 0.4.0 leaves its marker if it fails."""
    store.lose_topic()
    store.statuses["a"] = replica(detached=True, writes="Stopped")
    store.resource["metadata"]["annotations"][RESCUE_ANNOTATION] = RescueRequest("old", is_cancelling=True).encode()
    if has_cancelled:
        assert store.run("--cancel") == "0"
    assert store.run(steps=finish(store)) == "0"
    assert store.annotations == {}


def test_a_plan_for_another_kafka_is_not_carried_out(store):
    store.on_connect = partial(store.edit, kafka={"bootstrapServers": "typo:9092"})
    assert (store.run(NEXT), store.patches) == ("4 the store has changed since the plan; repeat this", [])


@pytest.mark.parametrize("decrypted", ["never", "earlier", "now"])
def test_the_result_warns_if_a_plain_topic_has_replaced_an_encrypted_one(store, capfd, decrypted):
    is_decrypted = decrypted == "now"
    if decrypted == "earlier":
        store.resource["status"]["decrypted"] = True

    def report_end():
        store.report_move("Done")
        seen = {"observedGeneration": store.resource["metadata"]["generation"]}
        if decrypted != "never":
            store.resource["status"]["conditions"].append({"type": "Decrypted", "status": "True", **seen})

    assert store.run(NEXT, steps=[report_end] * 2) == "0"
    output, notes = capfd.readouterr()
    warning = "the former topic is encrypted, but its data is not encrypted in the new one"
    assert (json.loads(output).get("warnings") == [warning], warning in notes) == (is_decrypted, is_decrypted)
