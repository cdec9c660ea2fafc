"""Replicas in any network between them: when the leadership moves, and that it comes to rest."""

from collections.abc import Collection
from itertools import permutations

from hypothesis import example, given
from hypothesis import strategies as st

from sharedlogkv_replica.core.control_records import Term, UnreachableReport
from sharedlogkv_replica.core.leadership.reachability import REPORT_VALID_SECONDS, SETTLED_SECONDS, Reachability

Cuts = Collection[tuple[str, ...]]
"""Pairs of a follower and a leader that it can't reach."""


class Group:
    """Replicas with one-letter names. The first one leads at the start, and sends a heartbeat each second."""

    def __init__(self, names: str, *, failing_claims: str = "") -> None:
        self.replicas = {name: Reachability(name) for name in names}
        self.leader = names[0]
        self._failing_claims = failing_claims
        self._now = 0.0
        self._term = Term(0)
        self._begin_term(self.leader)

    def _begin_term(self, leader: str) -> None:
        self.leader, self._term = leader, Term(self._term + 1)
        for replica in self.replicas.values():
            replica.begin_term(self._term, self._now)

    def run(self, cuts: Cuts, seconds: float = 2 * SETTLED_SECONDS) -> list[str]:
        """Let time pass, and return the successors that leaders have named."""
        successors = []
        for _ in range(int(seconds)):
            self._now += 1
            leader, peers = self.replicas[self.leader], self.replicas.keys() - {self.leader}
            connected = {name for name in peers if (name, self.leader) not in cuts}
            for name in peers:
                if report := self.replicas[name].note_heartbeat(self._now, has_failure=name not in connected):
                    leader.note_report(report, self._now)
            if successor := leader.choose_successor(connected, self._now):
                assert len(connected) < len(peers) / 2, "most peers reach this leader"
                successors.append(successor)
                self._begin_term(self.leader if successor in self._failing_claims else successor)
        return successors


@st.composite
def networks(draw: st.DrawFn) -> tuple[str, Cuts]:
    names = "abcdef"[: draw(st.integers(3, 6))]
    return names, {pair for pair in permutations(names, 2) if draw(st.integers(0, 2))}


@given(networks())
@example(("abc", set(permutations("abc", 2))))
def test_no_replica_leads_twice_in_a_network_that_does_not_change(network: tuple[str, Cuts]) -> None:
    names, cuts = network
    group = Group(names)
    leaders = ["a", *group.run(cuts)]
    assert len(leaders) == len(set(leaders))
    assert group.run(cuts) == []


@given(networks(), st.text("abcdef", max_size=3))
def test_the_leadership_comes_to_rest_if_successors_fail_to_claim(network: tuple[str, Cuts], failing: str) -> None:
    names, cuts = network
    group = Group(names, failing_claims=failing)
    group.run(cuts)
    assert group.run(cuts) == []


@given(networks())
def test_an_isolated_leader_hands_over_whatever_happened_long_before(network: tuple[str, Cuts]) -> None:
    names, cuts = network
    group = Group(names)
    group.run(cuts)
    group.run(())
    assert len(group.run({pair for pair in permutations(names, 2) if group.leader in pair}, seconds=7)) == 1


@given(st.integers(2, 6))
def test_one_isolated_follower_never_moves_the_leadership(size: int) -> None:
    group = Group("abcdef"[:size])
    assert group.run({("b", "a")}) == []
    assert [name for name, replica in group.replicas.items() if replica.is_leader_unreachable] == ["b"]


def test_short_failures_are_not_reported() -> None:
    group = Group("abc")
    for _ in range(5):
        assert group.run({("b", "a"), ("c", "a")}, seconds=4) == []
        assert not group.replicas["b"].is_leader_unreachable
        group.run((), seconds=1)


def test_reports_count_only_in_their_term_for_a_while_and_without_a_connection() -> None:
    def choose(*, term: int = 2, now: float = 0.0, connected: str = "") -> str | None:
        leader = Reachability("a")
        leader.begin_term(Term(2), 0.0)
        for name in "bc":
            leader.note_report(UnreachableReport(Term(term), name, is_candidate=True), 0.0)
        return leader.choose_successor(set(connected), now)

    assert choose() == "b"
    assert choose(term=1) is None
    assert choose(now=REPORT_VALID_SECONDS) is None
    assert choose(connected="c") is None
