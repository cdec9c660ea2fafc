"""An intact log never counts as a loss, whichever replicas answer. A lost end counts, also after the log has grown."""

from dataclasses import dataclass, field

from hypothesis import assume, given, seed, settings
from hypothesis import strategies as st

from sharedlogkv.api.status import LogStatus, ReplicaStatus, StoreStatus
from sharedlogkv_operator.core.model.log_progress import (
    Progress,
    choose_recorded_progress,
    compare_progress,
    find_writer,
    may_end_early,
    read_progress,
    recall_progress,
)
from tests.support.operator.statuses import build_replica_status, follows, leads

TOPIC = "id-1"
JUMP = 10**9
LEADER_RECORDS = ["heartbeat", "write", "claim", "take-over", "skip"]
RECORDS = st.lists(st.sampled_from([*LEADER_RECORDS, "leaderless write"]), max_size=5)


@dataclass
class Log:
    """A log as the state after each record: the term (None without a leader), the revision, and the last skip."""

    states: list[tuple[int | None, int, int]] = field(default_factory=lambda: [(None, 0, 0)])

    @property
    def end(self) -> int:
        return len(self.states) - 1

    def append(self, records: list[str]) -> None:
        for record in records:
            term, revision, skipped_to = self.states[-1]
            if record == "leaderless write":
                if revision <= self.end:  # Otherwise the replicas refuse it.
                    self.states.append((None, self.end + 1, skipped_to))
            elif record == "claim" or term is None:
                self.states.append((self.end, revision, skipped_to))
            else:
                revision += {"heartbeat": 0, "write": 1}.get(record, JUMP)
                self.states.append((term, revision, revision if record == "skip" else skipped_to))

    def report(self, position: int, *, is_writer: bool) -> ReplicaStatus:
        term, revision, skipped_to = self.states[position]
        return build_replica_status(
            write_mode="Leaderless" if is_writer and term is None else "Leader",
            log=LogStatus(id=TOPIC, position=position, lag_seconds=0),
            leader=leads("a", term) if is_writer and term is not None else follows(None),
            store=StoreStatus(revision=revision, skipped_to=skipped_to),
        )


@dataclass
class Operator:
    """Keeps the progress between passes, as the step does."""

    recorded: Progress | None = None
    seen: Progress | None = None

    def finds_loss(self, reports: list[ReplicaStatus]) -> bool:
        known, writer = recall_progress(self.recorded, self.seen, topic_id=TOPIC), find_writer(reports)
        self.seen, is_lost = (known, False) if writer is None else compare_progress(known, writer)
        self.recorded = choose_recorded_progress(self.recorded, self.seen)
        return is_lost


@seed(22)
@settings(max_examples=300)
@given(st.data())
def test_lag_deposed_leaders_other_write_modes_and_old_statuses_are_no_loss(data: st.DataObject) -> None:
    log, operator, statuses = Log(), Operator(), [None]
    leader_positions: dict[int | None, int] = {}
    for _ in range(data.draw(st.integers(1, 10))):
        log.append(data.draw(RECORDS))
        reports = []
        for position, is_writer in data.draw(st.lists(st.tuples(st.integers(0, log.end), st.booleans()), max_size=3)):
            term = log.states[position][0]
            if is_writer and term is not None:  # The only constraint: a leader never moves back.
                leader_positions[term] = max(position, leader_positions.get(term, 0))
                reports.append(log.report(leader_positions[term], is_writer=True))
            else:
                reports.append(log.report(position, is_writer=is_writer))
        assert not operator.finds_loss(reports)
        assert operator.seen.position <= log.end
        statuses.append(operator.recorded)
        if data.draw(st.booleans()):  # a restart of the operator, with any earlier status
            operator = Operator(data.draw(st.sampled_from(statuses)))


@seed(22)
@settings(max_examples=300)
@given(RECORDS, RECORDS, st.lists(st.sampled_from(["heartbeat", "write"]), max_size=12), st.data())
def test_a_lost_end_is_noticed_once_however_far_the_next_leader_has_come(first, second, later, data) -> None:
    log, operator = Log(), Operator()
    log.append([*first, "claim", *second, "write"])
    assert not operator.finds_loss([log.report(log.end, is_writer=True)])
    known, kept = operator.seen, data.draw(st.integers(0, log.end - 1))
    del log.states[kept + 1 :]
    log.append(["claim", *later])
    leader = log.report(log.end, is_writer=True)
    # A claim at the very offset of the lost claim looks like that claim, once position and revision have caught up.
    assume(kept != known.term or log.end < known.position or read_progress(leader).revision < known.revision)

    if operator.finds_loss([leader]):
        assert not operator.finds_loss([leader])
    else:
        assert log.end < known.position
        assert may_end_early(operator.seen, [leader], is_replica_silent=False)
