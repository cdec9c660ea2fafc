"""The checks of transactions, lists, watches and leases, on a history written by hand and on damaged copies of it."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest

from tests.chaos.robustness import validator
from tests.chaos.robustness.judge import Judgement, judge
from tests.chaos.robustness.observations import (
    NEW_LEASE,
    DeleteStep,
    HistoryRefusal,
    Item,
    KeyEvent,
    Keys,
    LeaseRequest,
    Observations,
    PutStep,
    RecordedWatch,
    Snapshot,
    Txn,
    TxnAnswer,
    WatchLine,
)
from tests.chaos.robustness.topic import LEASE_KEY_PREFIX, TopicHistory

GROUP = Keys("t.", is_prefix=True)
LEASE, OTHER_LEASE = "f0000000000000a1", "00000000000000b2"
A1, B1, A2 = Item("t.a", "a1", 11), Item("t.b", "b1", 11), Item("t.a", "a2", 13)
C1, D1, E1 = Item("t.c", "c1", 14, LEASE), Item("t.d", "d1", 14, LEASE), Item("t.e", "e1", 15, OTHER_LEASE)

Records = Mapping[str, tuple[str | None, str]]
"""The records of a batch: the value and the header `slkv-rev` of each key.

The header is `REVISION [CREATED WRITES [LEASE]]`. The record of a lease has the lease's id as key, and an empty header.
"""


def ns(seconds: float) -> int:
    return int(seconds * 1e9)


@dataclass
class RecordedRun:
    """The input of the checks.

    Attributes:
        seen: the requests and answers of the clients.
        batches: revision and records of each batch in the topic, by the time in seconds at which it was read.
    """

    seen: Observations
    batches: dict[float, tuple[int, Records]]

    def judge(self, folder: Path) -> Judgement:
        topic = TopicHistory()
        for second, (revision, records) in sorted(self.batches.items()):
            topic.add_batch_header(revision)
            for key, (value, rev) in records.items():
                if rev:
                    topic.add_record(0, key, value, rev.encode(), read_at=ns(second))
                else:
                    topic.add_lease_record(
                        LEASE_KEY_PREFIX + key.encode(), b'{"ttl":2}' if value else None, read_at=ns(second)
                    )
        return judge(self.seen, topic, folder, replicas=["one", "two"], has_leader=True)


def answered(second: float, revision: int, results: Any, *, succeeded: bool = True, **request: Any) -> Txn:
    answer = TxnAnswer(answered_at=ns(second + 0.1), succeeded=succeeded, revision=revision, results=results)
    return Txn(client=2, sent_at=ns(second), answer=answer, **request)


def listed(second: float, revision: int, items: list[Item], **others: Any) -> Snapshot:
    times = {"sent_at": ns(second), "answered_at": ns(second + 0.1)}
    defaults: dict[str, Any] = {"client": 1, "keys": GROUP, "is_linearizable": True, "token": revision, **times}
    return Snapshot(revision=revision, items=items, **(defaults | others))


def watched(replica: str, after: int, lines: Mapping[int, list[KeyEvent]], *, second: float = 20) -> RecordedWatch:
    sent = [WatchLine(ns(second), revision, events) for revision, events in lines.items()]
    return RecordedWatch(
        client=7, replica=replica, keys=GROUP, has_previous=True, after=after, is_moved=replica == "two", lines=sent
    )


def lease_request(kind: Any, second: float, outcome: Any = "confirmed") -> LeaseRequest:
    at = ns(second)
    return LeaseRequest(kind=kind, lease=LEASE, ttl_seconds=3, sent_at=at, answered_at=at + 1, outcome=outcome)


def deleted(item: Item) -> KeyEvent:
    return KeyEvent(item.key, None, replace(item, lease=None))


def valid_run() -> RecordedRun:
    """Return a history in which revision 12 belongs to another group, and the answer of revision 15 was lost."""
    seen = Observations(listed(0.5, 10, [], client=0))
    seen.transactions = [
        answered(1, 11, [None, None], conditions={"t.a": 0}, then=[PutStep("t.a", "a1"), PutStep("t.b", "b1")]),
        answered(3, 13, [None, 1, [A2]], conditions={"t.b": 11}, then=[PutStep("t.a", "a2"), DeleteStep("t.b"), GROUP]),
        answered(4, 13, [], succeeded=False, conditions={"t.a": 11}, then=[PutStep("t.b", "refused")]),
        answered(6, 14, None, then=[PutStep("t.c", "c1", LEASE), PutStep("t.d", "d1", LEASE)]),
        Txn(client=3, sent_at=ns(6.2), then=[PutStep("t.e", "e1", NEW_LEASE)]),
        Txn(client=4, sent_at=ns(6.2), then=[PutStep("t.a", "lost"), DeleteStep("t.b")]),
    ]
    seen.snapshots = [
        listed(2.5, 12, [A1, B1]),
        listed(8, 12, [A1, B1], is_past=True, token=15),
        listed(8.5, 14, [A2, C1, D1], is_linearizable=False),
        listed(12, 17, [A2]),
    ]
    seen.lease_requests = [lease_request("grant", 5), lease_request("keepalive", 7)]
    first = {11: [KeyEvent("t.a", A1), KeyEvent("t.b", B1)], 12: [], 13: [KeyEvent("t.a", A2, A1), deleted(B1)]}
    second = {14: [KeyEvent("t.c", C1), KeyEvent("t.d", D1)], 15: [KeyEvent("t.e", E1)], 16: [deleted(E1)]}
    seen.watches = [watched("one", 10, first), watched("two", 13, {**second, 17: [deleted(D1), deleted(C1)]})]
    seen.refusals = [HistoryRefusal("two", 10, 13)]
    batches: dict[float, tuple[int, Records]] = {
        1.1: (11, {"t.a": ("a1", "11"), "t.b": ("b1", "11")}),
        2.1: (12, {"k.a": ("other", "12")}),
        3.1: (13, {"t.a": ("a2", "13 11 2"), "t.b": (None, "13 11 1")}),
        5.1: (13, {LEASE: ("{}", "")}),
        6.1: (14, {"t.c": ("c1", f"14 14 1 {LEASE}"), "t.d": ("d1", f"14 14 1 {LEASE}")}),
        6.3: (15, {OTHER_LEASE: ("{}", ""), "t.e": ("e1", f"15 15 1 {OTHER_LEASE}")}),
        9.5: (16, {"t.e": (None, "16 15 1"), OTHER_LEASE: (None, "")}),
        10.1: (17, {"t.d": (None, "17 14 1"), "t.c": (None, "17 14 1"), LEASE: (None, "")}),
    }
    return RecordedRun(seen, batches)


@pytest.fixture(scope="session", autouse=True)
def program() -> None:
    """Build the validator."""
    validator.build()


def test_a_valid_history_passes_and_gives_every_check_some_input(tmp_path: Path) -> None:
    judgement = valid_run().judge(tmp_path)
    assert (judgement.breaches, judgement.omissions) == ([], [])
    assert judgement.counts["watch events in etcd's validator"] == 10


def test_a_run_without_requests_reports_each_check_without_input(tmp_path: Path) -> None:
    judgement = RecordedRun(Observations(listed(0.5, 10, [])), {}).judge(tmp_path)
    assert len(judgement.omissions) == len(judgement.counts) - 1  # The count of 410 answers may be zero.


def a_dropped_event(run: RecordedRun) -> None:
    del run.seen.watches[1].lines[1]


def a_dropped_event_after_a_move(run: RecordedRun) -> None:
    del run.seen.watches[1].lines[0]


def a_progress_line_instead_of_the_last_event(run: RecordedRun) -> None:
    run.seen.watches[1].lines[-1] = WatchLine(ns(20), 17)


def a_changed_range_that_is_resumed_as_quiet(run: RecordedRun) -> None:
    run.seen.watches[1].lines[:] = [WatchLine(ns(20), 17)]


def a_progress_line_before_its_event(run: RecordedRun) -> None:
    run.seen.watches[0].lines[1] = WatchLine(ns(20), 13)


def an_event_that_is_repeated_after_a_move(run: RecordedRun) -> None:
    run.seen.watches[1].lines.insert(0, run.seen.watches[0].lines[-1])


def an_event_outside_of_the_watched_keys(run: RecordedRun) -> None:
    run.seen.watches[0].lines[1] = WatchLine(ns(20), 12, [KeyEvent("k.a", Item("k.a", "other", 12))])


def a_transaction_in_two_lines(run: RecordedRun) -> None:
    lines = run.seen.watches[0].lines
    lines[:1] = [replace(lines[0], events=[event]) for event in lines[0].events]


def a_transaction_with_two_revisions(run: RecordedRun) -> None:
    run.batches[1.1] = (12, {"t.a": ("a1", "11"), "t.b": ("b1", "12")})
    del run.batches[2.1]


def a_transaction_in_two_batches(run: RecordedRun) -> None:
    run.batches |= {1.1: (11, {"t.a": ("a1", "11")}), 1.2: (11, {"t.b": ("b1", "11")})}


def a_list_with_half_a_transaction(run: RecordedRun) -> None:
    run.seen.snapshots.append(listed(3, 13, [A2, B1], client=8))


def a_wrong_previous_value(run: RecordedRun) -> None:
    run.seen.watches[0].lines[2] = WatchLine(ns(20), 13, [KeyEvent("t.a", A2, replace(A1, value="x")), deleted(B1)])


def a_put_without_its_previous_value(run: RecordedRun) -> None:
    run.seen.watches[0].lines[2] = WatchLine(ns(20), 13, [KeyEvent("t.a", A2), deleted(B1)])


def a_deletion_without_its_previous_value(run: RecordedRun) -> None:
    run.seen.watches[1].lines[2] = WatchLine(ns(20), 16, [KeyEvent("t.e", None)])


def an_event_without_its_lease(run: RecordedRun) -> None:
    run.seen.watches[1].lines[1] = WatchLine(ns(20), 15, [KeyEvent("t.e", replace(E1, lease=None))])


def add_two_transactions(run: RecordedRun, second_condition_key: str) -> None:
    """Add two concurrent transactions.

    The first writes t.y if t.x is missing. The second writes t.x if `second_condition_key` is missing.
    """
    first = answered(13, 18, [None], conditions={"t.x": 0}, then=[PutStep("t.y", "y")])
    second = answered(13, 19, [None], conditions={second_condition_key: 0}, then=[PutStep("t.x", "x")])
    run.seen.transactions += [first, replace(second, client=3)]
    run.batches[13.1] = (19, {"t.y": ("y", "18"), "t.x": ("x", "19")})


def write_skew(run: RecordedRun) -> None:
    add_two_transactions(run, second_condition_key="t.y")


def a_write_that_no_client_has_sent(run: RecordedRun) -> None:
    del run.seen.transactions[4]


def a_version_of_another_group(run: RecordedRun) -> None:
    run.seen.snapshots[0] = listed(2.5, 12, [A1, replace(B1, version=12)])


def a_stale_linearizable_list(run: RecordedRun) -> None:
    run.seen.snapshots[0] = listed(3.5, 12, [A1, B1])


def a_past_read_that_shows_the_present_items(run: RecordedRun) -> None:
    run.seen.snapshots[1] = replace(run.seen.snapshots[1], items=[A2, C1, D1, E1])


def an_eventual_list_with_pages_of_two_revisions(run: RecordedRun) -> None:
    run.seen.snapshots[2] = replace(run.seen.snapshots[2], items=[A2, C1, D1, E1])


def a_refusal_of_a_revision_in_the_history(run: RecordedRun) -> None:
    run.seen.refusals.append(HistoryRefusal("two", 13, 13))


def a_revision_without_a_change(run: RecordedRun) -> None:
    run.batches[13.1] = (18, {})
    run.batches[14.1] = (19, {"k.a": ("next", "19 12 2")})


def an_expiry_that_ignores_a_keepalive(run: RecordedRun) -> None:
    run.seen.lease_requests.append(lease_request("keepalive", 7.2))


def an_early_expiry_that_only_a_watcher_shows(run: RecordedRun) -> None:
    lines = run.seen.watches[1].lines
    lines[-1] = replace(lines[-1], at=ns(9.9))


def an_early_404_for_a_keepalive(run: RecordedRun) -> None:
    run.seen.lease_requests.append(lease_request("keepalive", 9, "not-found"))


def an_expiry_in_two_revisions(run: RecordedRun) -> None:
    run.batches[10.1] = (18, {"t.d": (None, "17 14 1"), "t.c": (None, "18 14 1"), LEASE: (None, "")})


def a_key_that_outlasts_its_lease(run: RecordedRun) -> None:
    run.batches[9.4] = (15, {OTHER_LEASE: (None, "")})


def a_lease_that_never_ends(run: RecordedRun) -> None:
    run.batches[11.1] = (17, {"00000000000000c3": ("{}", "")})


FAULTS: Mapping[Callable[[RecordedRun], None], str] = {
    a_dropped_event: "watch: Failure: broke Reliable",
    a_dropped_event_after_a_move: "watch: Failure: broke Resumable",
    a_progress_line_instead_of_the_last_event: "watch: Failure: broke Reliable",
    a_changed_range_that_is_resumed_as_quiet: "watch: Failure: broke Reliable",
    a_progress_line_before_its_event: "watch: Failure: broke Bookmarkable",
    an_event_that_is_repeated_after_a_move: "watch: Failure: broke Resumable",
    an_event_outside_of_the_watched_keys: "watch: Failure: event not matching watch filter",
    a_transaction_in_two_lines: "watch: Failure: broke Atomic",
    a_transaction_with_two_revisions: "linearization: Failure",
    a_transaction_in_two_batches: "revision 11 follows revision 11",
    a_list_with_half_a_transaction: "linearization: Failure",
    a_wrong_previous_value: "watch: Failure: incorrect event prevValue",
    a_put_without_its_previous_value: "watch: Failure: incorrect event IsCreate",
    a_deletion_without_its_previous_value: "watch: Failure: incorrect event prevValue",
    an_event_without_its_lease: "two sent KeyEvent(key='t.e'",
    write_skew: "linearization: Failure",
    a_write_that_no_client_has_sent: "linearization: Failure",
    a_version_of_another_group: "linearization: Failure",
    a_stale_linearizable_list: "linearization: Failure",
    a_past_read_that_shows_the_present_items: "serializable: Failure",
    an_eventual_list_with_pages_of_two_revisions: "a read of t. at revision 14 shows",
    a_refusal_of_a_revision_in_the_history: "two refused revision 13 as gone",
    a_revision_without_a_change: "revision 19 follows revision 17",
    an_expiry_that_ignores_a_keepalive: "ended early: 2.900 s after a confirmed keepalive",
    an_early_expiry_that_only_a_watcher_shows: "ended early: 2.900 s after a confirmed keepalive",
    an_early_404_for_a_keepalive: "ended early: 2.000 s after a confirmed keepalive",
    an_expiry_in_two_revisions: f"revision 17 deletes keys of lease {LEASE}, but not ['t.c']",
    a_key_that_outlasts_its_lease: "t.e outlasts its lease",
    a_lease_that_never_ends: "lease 00000000000000c3 has not ended",
}


@pytest.mark.parametrize("damage", FAULTS)
def test_a_fault_is_found(damage: Callable[[RecordedRun], None], tmp_path: Path) -> None:
    run = valid_run()
    damage(run)
    breaches = run.judge(tmp_path).breaches
    assert any(FAULTS[damage] in breach for breach in breaches), breaches


def test_concurrent_transactions_with_a_serial_order_pass(tmp_path: Path) -> None:
    run = valid_run()
    add_two_transactions(run, second_condition_key="t.z")
    assert run.judge(tmp_path).breaches == []


def test_a_lease_may_end_early_after_a_revocation(tmp_path: Path) -> None:
    run = valid_run()
    run.seen.lease_requests += [lease_request("keepalive", 9), lease_request("revoke", 10, "unknown")]
    assert run.judge(tmp_path).breaches == []


def test_a_keepalive_without_an_answer_promises_nothing(tmp_path: Path) -> None:
    run = valid_run()
    run.seen.lease_requests.append(lease_request("keepalive", 9, "unknown"))
    assert run.judge(tmp_path).breaches == []


@pytest.mark.parametrize("is_dropped", [False, True])
def test_watches_of_a_store_without_a_leader_are_judged(is_dropped: bool, tmp_path: Path) -> None:
    topic = TopicHistory()
    for offset, value in {10: "a1", 12: "a2", 13: None, 14: None}.items():
        topic.add_record(offset, "t.a", value, None, read_at=ns(offset))
    lines = {11: [KeyEvent("t.a", A1)], 13: [KeyEvent("t.a", A2, A1)], 14: [deleted(A2)], 15: [KeyEvent("t.a", None)]}
    if is_dropped:
        del lines[14]
    seen = Observations(listed(0.5, 0, []), watches=[watched("one", 0, lines)])
    breaches = judge(seen, topic, tmp_path, replicas=["one"], has_leader=False).breaches
    assert ["broke Reliable" in breach for breach in breaches] == ([True] if is_dropped else [])
