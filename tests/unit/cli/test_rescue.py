"""The plan of a rescue, and its choice of a copy and of a file. tests/e2e/test_rescue.py carries plans out."""

from dataclasses import replace

import pytest
from msgspec import structs

from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.backup.file_format import open_writer
from sharedlogkv.cli.backup.header import AccountSummary
from sharedlogkv.cli.backup.replicas import MapState
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.plugin.rescue.encryption import STAYS_PLAIN
from sharedlogkv.cli.plugin.rescue.files import find_file
from sharedlogkv.cli.plugin.rescue.observation import list_gaps, refuse_risks
from sharedlogkv.cli.plugin.rescue.patches import apply_patch
from sharedlogkv.cli.plugin.rescue.plan import needs_rescue
from sharedlogkv.cli.plugin.rescue.progress import Progress
from sharedlogkv.cli.plugin.rescue.screen import format_plan
from tests.support.rescue_states import HEADER, MOVE, NEW_FILE, REQUEST, SAVED, build_progress, observe, plan, replica

SUCCESSOR = {"topic": "shop.next", "topicId": "new", "bootstrapServers": "old:9092"}


@pytest.mark.parametrize("is_in_place", [True, False])
@pytest.mark.parametrize(
    ("progress", "changes", "destination"),
    [
        (build_progress(reason="TopicLost"), {}, "old:9092/shop.orders"),
        (build_progress(reason="TopicReplaced"), {"topic": {"name": "shop.orders"}}, "old:9092/shop.orders"),
        (build_progress(), {}, "old:9092/shop.orders-rescued-1"),
        (build_progress(topic={"name": "outdated", "moveFrom": "former"}), {}, "old:9092/shop.orders-rescued-1"),
        (build_progress(topic={"name": "shop.next", "moveFrom": "old"}), {}, "old:9092/shop.next"),
        (build_progress(name="shop.orders-rescued-9"), {}, "old:9092/shop.orders-rescued-10"),
        (build_progress(name="x" * 249), {}, f"old:9092/{'x' * 239}-rescued-1"),
        (build_progress(), MOVE, "old:9092/shop.next"),
        (build_progress(), {"kafka": {"bootstrapServers": "new:9092"}}, "new:9092/shop.orders"),
    ],
)
def test_the_new_topic_keeps_the_name_if_it_is_free(progress, changes, destination, is_in_place):
    planned = plan(progress, observe(replica(detached=True)), changes, is_in_place=is_in_place)
    assert "/".join(planned.destination) == destination


@pytest.mark.parametrize(("is_in_place", "topic"), [(False, "shop.orders"), (True, "shop.orders-rescued-1")])
def test_only_the_operator_decides_whether_a_replaced_topic_can_be_used(is_in_place, topic):
    planned = plan(build_progress(reason="TopicReplaced"), observe(replica(detached=True)), {}, is_in_place=is_in_place)
    assert planned.destination.topic == topic


@pytest.mark.parametrize("changes", [{}, MOVE])
def test_the_repetition_of_a_finished_rescue_does_nothing(changes):
    finished = build_progress(structs.replace(REQUEST, topic_id="former"), name="shop.next")
    assert not needs_rescue(finished, observe(replica(writes="Accepted")), changes, STAYS_PLAIN)


@pytest.mark.parametrize(("reason", "is_finished"), [("StoreFull", True), ("RollingOut", False)])
def test_the_rescue_of_a_full_store_ends(reason, is_finished):
    ready = {"type": "Ready", "status": "False", "reason": reason, "observedGeneration": 2}
    assert Progress({"metadata": {"generation": 2}, "status": {"conditions": [ready]}}).is_finished is is_finished


def test_the_source_is_complete_and_then_has_the_most_records():
    found = observe(replica(9, complete=False), replica(6), replica(7, position=1), replica(7, position=2))
    planned = plan(build_progress(), found)
    assert (planned.source.pod, planned.risks) == ("d", [])


def test_a_backup_prefers_a_complete_map_and_a_last_copy_to_a_higher_revision():
    last = MapState("log", 7, is_complete=True, is_last_copy=True)
    for other in (
        replace(last, position=-1),
        replace(last, revision=9, is_complete=False),
        MapState("new", 9, True, is_last_copy=False),
    ):
        assert (last.is_better_than(other), other.is_better_than(last)) == (True, False)


@pytest.mark.parametrize(
    ("found", "words"),
    [
        (observe(replica(complete=False)), "no complete copy"),
        (observe(replica(lost=True), z="timeout"), "z does not answer"),
        (observe(replica(detached=True), replica(9, complete=False)), "b is incomplete, but has later writes"),
    ],
)
def test_a_possible_loss_is_shown_and_needs_its_own_option(found, words):
    planned = plan(build_progress(), found)
    assert words in format_plan(planned, found)[-1]
    refuse_risks(planned.risks, allows_data_loss=True)
    with pytest.raises(CommandFailed, match=f"{words}.*--allow-data-loss"):
        refuse_risks(planned.risks, allows_data_loss=False)


@pytest.mark.parametrize(
    ("progress", "found", "file", "words"),
    [
        (build_progress(writeMode="ReadOnly"), observe(replica()), NEW_FILE, "ReadOnly"),
        (build_progress(), observe(replica(features=[])), NEW_FILE, "earlier release"),
        (build_progress(), observe(replica()), NEW_FILE, "resume them with --cancel"),
        (build_progress(reason="TopicLost"), observe(replica()), NEW_FILE, "check kafka.bootstrapServers"),
        (build_progress(), observe(), NEW_FILE, "no running replica has data"),
        (build_progress(), observe(replica(restore={"state": "Running"})), NEW_FILE, "no running replica has data"),
        (build_progress(), observe(replica(successor=SUCCESSOR)), NEW_FILE, "no running replica has data"),
        (build_progress(), observe(replica(unavailable_seconds=9)), NEW_FILE, "an outage"),
    ],
)
def test_a_rescue_that_cannot_work_is_refused_before_any_change(progress, found, file, words):
    with pytest.raises(CommandFailed, match=words):
        plan(progress, found, file=file)


def test_an_interrupted_rescue_keeps_its_changes_and_can_take_them_back():
    before = build_progress(writeMode="Leaderless", kafka={"bootstrapServers": "old:9092", "sasl": {"user": "a"}})
    words = ["rescue", "orders", "--bootstrap-servers=new:9092", '--patch={"kafka":{"sasl":null,"tls":{}}}']
    first = plan(before, observe(replica()), parse_arguments(words, {}, is_plugin=True).changes)
    spec = apply_patch(before.manifest["spec"], first.patch)
    assert spec == {"writeMode": "Leader", "topic": {}, "kafka": {"bootstrapServers": "new:9092", "tls": {}}}
    interrupted = build_progress(first.request, **spec)
    again = plan(interrupted, observe(replica()))
    assert structs.replace(again.request, run=first.request.run) == first.request
    assert interrupted.own_spec == before.manifest["spec"]


@pytest.mark.parametrize("found", [observe(), observe(replica(6)), observe(replica(complete=False))])
def test_a_saved_file_is_not_replaced_by_a_worse_replica(found):
    assert plan(build_progress(REQUEST), found, file=SAVED).source == HEADER
    with pytest.raises(CommandFailed, match="to restore it, add --in-place"):
        plan(build_progress(REQUEST), found, file=SAVED, is_in_place=False)


def test_a_file_that_no_command_has_verified_is_a_risk_without_a_replica():
    interrupted = build_progress(structs.replace(REQUEST, content=""))
    with pytest.raises(CommandFailed, match=r"no replica confirms .* wait for a Ready pod"):
        refuse_risks(plan(interrupted, observe(), file=SAVED).risks, allows_data_loss=False)
    assert plan(interrupted, observe(replica(8)), file=SAVED).risks == []
    assert plan(build_progress(REQUEST), observe(), file=SAVED).risks == []


def test_the_file_of_a_switched_store_is_verified_also_without_the_annotation():
    progress, awaiting = build_progress(has_switched=True), observe(replica(0, restore={"state": "Awaited"}))
    again = plan(progress, awaiting, {"topic": {"name": "shop.third"}}, SAVED)
    assert (again.switches, again.source, again.risks) == (True, HEADER, [])


@pytest.mark.parametrize(
    ("content", "found", "kept"),
    [
        ("", observe(replica(7)), ""),
        (REQUEST.content, observe(), REQUEST.content),
        (REQUEST.content, observe(replica(7)), REQUEST.content),
        (REQUEST.content, observe(replica(8)), ""),
    ],
)
def test_a_takeover_keeps_a_verification_unless_a_replica_is_ahead_of_the_file(content, found, kept):
    progress = build_progress(structs.replace(REQUEST, content=content))
    assert plan(progress, found, file=SAVED).request.content == kept


def test_after_the_switch_the_same_file_goes_into_the_new_topic_or_into_another_one():
    progress, awaiting = build_progress(REQUEST, has_switched=True), observe(replica(0, restore={"state": "Awaited"}))
    renamed = SAVED._replace(path="/copy")
    assert not plan(progress, awaiting, MOVE, renamed).switches
    again = plan(progress, awaiting, {"topic": {"name": "shop.third"}}, renamed)
    assert (again.switches, again.source, again.risks) == (True, HEADER, [])


@pytest.mark.parametrize("other", [replica(8), replica(writes="Accepted")])
def test_a_write_after_the_file_prevents_the_switch(other):
    observe(replica(), replica(6)).require_unchanged(HEADER)
    with pytest.raises(CommandFailed, match="b may have writes"):
        observe(replica(), other).require_unchanged(HEADER)


def test_a_file_with_less_than_the_plan_or_without_the_users_is_a_risk():
    without_users = replace(HEADER, accounts=AccountSummary(1, 1, is_auth_enabled=True, missing_because="no admin"))
    files = [HEADER, replace(HEADER, revision=6), without_users]
    assert [len(list_gaps(each, planned=HEADER)) for each in files] == [0, 1, 1]


def test_the_file_must_be_a_new_regular_file(tmp_path):
    (tmp_path / "notes").write_text("not a backup")
    assert find_file(build_progress(), str(tmp_path), STAYS_PLAIN).path.startswith(f"{tmp_path}/shop.orders-rescue-")
    with (
        (tmp_path / "backup").open("wb") as file,
        open_writer(file.write, replace(HEADER, expected_keys=0), ()) as writer,
    ):
        writer.finish()
    refusals = {"/dev/null": "no regular file", "notes": "not a backup", "notes/file": "can't write"}
    for path, words in (refusals | {"backup": "not the file of this rescue"}).items():
        with pytest.raises(CommandFailed, match=words):
            find_file(build_progress(), str(tmp_path / path), STAYS_PLAIN)


def test_a_write_in_doubt_delays_a_rescue_without_kafka_only_until_it_has_timed_out():
    cases = [("Stopping", 0), ("Stopping", 59), ("Stopping", 61), ("Accepted", 61)]
    found = observe(*(replica(writes=state, unavailable_seconds=seconds) for state, seconds in cases))
    assert found.list_pods_without(writes="Stopped") == ["a", "b", "d"]


def test_a_patch_after_the_switch_is_refused_instead_of_ignored():
    with pytest.raises(CommandFailed, match="without --patch"):
        plan(build_progress(REQUEST, has_switched=True), observe(), {"topic": {"replicationFactor": 1}}, SAVED)
