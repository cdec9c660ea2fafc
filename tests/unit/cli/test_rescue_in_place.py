"""A rescue in place, up to its switch. tests/e2e/test_rescue.py also restores the file."""

import pytest
from msgspec import structs

from sharedlogkv.api.names import RESCUE_ANNOTATION
from sharedlogkv.api.rescue import RescueRequest
from tests.support.rescue_cluster import ScriptedStore, build_pod
from tests.support.rescue_states import replica

MOVE = ("--in-place", "--topic=shop.next")


@pytest.fixture
def store(monkeypatch, tmp_path):
    return ScriptedStore(monkeypatch, tmp_path)


def list_targets(store):
    requests = (RescueRequest.parse(patch["metadata"]["annotations"]) for patch in store.patches if has_request(patch))
    return [request.to for request in requests if request.to]


def has_request(patch):
    return patch["metadata"]["annotations"][RESCUE_ANNOTATION] is not None


def use_old_replicas(store):
    store.statuses["a"] = replica(features=["rescue"], writes="Accepted")


def use_old_crd(store):
    store.refuse = lambda patch: 'unknown field "spec.topic.moveFrom"' if "moveFrom" in str(patch) else None


def begin_with_old_plugin(store):
    store.resource["metadata"]["annotations"][RESCUE_ANNOTATION] = RescueRequest("old", "run").encode()


@pytest.mark.parametrize("cause", [use_old_replicas, use_old_crd, begin_with_old_plugin])
def test_it_is_chosen_where_no_move_works_and_a_timeout_withdraws_the_switch(store, cause):
    cause(store)
    assert "its writes are stopped" in store.run("--topic=shop.next", steps=[store.hold])
    assert (list_targets(store), store.spec["topic"]) == (["old:9092/shop.next"], {})
    assert "to" not in store.annotations[RESCUE_ANNOTATION]
    assert (store.run("--cancel"), store.annotations, store.statuses["a"].writes) == ("0", {}, "Accepted")


def test_it_takes_over_a_stuck_move_of_the_manifest_and_ignores_its_pods(store):
    store.edit(kafka={"bootstrapServers": "new:9092"}, topic={"moveFrom": "old"})
    store.report_move("Preparing", problem="exceeded quota")
    store.pods.insert(0, build_pod("standby", topic_id="new", servers="new:9092", is_moving_in=True))
    store.run("--in-place", steps=[store.hold])
    assert (list_targets(store), store.posts) == (["new:9092/shop.orders"], [("a", "/writes/stop")])
    assert (store.run("--cancel"), store.statuses["a"].writes) == ("0", "Accepted")


def test_it_takes_over_the_target_of_the_commands_own_stuck_move(store):
    store.run("--topic=shop.next", steps=[lambda: store.report_move("Preparing", problem="exceeded quota")])
    store.run("--in-place", steps=[store.hold])
    assert (list_targets(store), list(store.annotations)) == (["old:9092/shop.next"], [RESCUE_ANNOTATION])


def test_a_refused_patch_stops_no_writes(store):
    store.refuse = lambda patch: "denied by a policy" if "shop.next" in str(patch["spec"]) else None
    assert (store.run(*MOVE, steps=[store.hold]), store.posts) == ("5 denied by a policy", [])


def test_a_pod_that_starts_during_the_saving_prevents_the_switch_until_it_is_saved(store):
    def start_pod():
        store.pods.append(build_pod("b"))
        store.statuses["b"] = replica(8, writes="Accepted")
        store.on_connect = lambda: None

    store.on_connect = start_pod
    store.run(*MOVE, steps=[store.hold])
    assert list_targets(store) == ["old:9092/shop.next"]
    assert "revision 8" in store.annotations[RESCUE_ANNOTATION]["content"]
    assert len([*store.folder.iterdir()]) == 1


def test_a_replica_that_has_restarted_with_less_data_is_not_saved(store):
    store.on_connect = lambda: store.statuses.update(a=replica(6))
    assert "has lost data a moment ago" in store.run(*MOVE, steps=[store.hold])
    assert [*store.folder.iterdir()] == []


@pytest.mark.parametrize(
    ("other", "words", "writes"), [("x", "taken this", "Stopped"), (None, "cancelled", "Accepted")]
)
def test_a_command_that_no_longer_owns_the_rescue_requests_no_switch(store, other, words, writes):
    def interfere():
        annotations = store.resource["metadata"]["annotations"]
        request = RescueRequest.parse({RESCUE_ANNOTATION: annotations.pop(RESCUE_ANNOTATION)})
        annotations |= {RESCUE_ANNOTATION: structs.replace(request, run=other).encode()} if other else {}

    store.on_connect = interfere
    assert words in store.run(*MOVE, steps=[store.hold])
    assert (list_targets(store), store.statuses["a"].writes) == ([], writes)


def test_only_the_file_that_has_caused_the_switch_is_restored(store):
    def switch_with_another_file():
        request = RescueRequest("old", "other", "/other", "store s at revision 8 with 0 keys")
        store.resource["metadata"]["annotations"][RESCUE_ANNOTATION] = request.encode()
        store.report(topic={"id": "new", "name": "shop.next"}, rescue={"topicId": "old", "state": "Restoring"})

    assert "with the file /other" in store.run(*MOVE, "--file=own", steps=[store.hold, switch_with_another_file])
    assert "name the one of store s at revision 8" in store.run("--file=own")
    assert "which was saved as /other; name it with --file" in store.run()
    assert "too late" in store.run("--cancel")
