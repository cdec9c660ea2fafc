"""The step that each consistency level requires before a read is answered."""

import pytest

from sharedlogkv_replica.core.reads.read_consistency import (
    AnswerNow,
    AskLogEnd,
    AskReadIndex,
    ConsistencyLevel,
    Decision,
    ForeignToken,
    NoReadIndex,
    ReadContext,
    WaitFor,
    decide,
)
from sharedlogkv_replica.core.reads.token import Token
from sharedlogkv_replica.core.records import Revision

AT_7 = Token("here", Revision(7))


def replica_at(
    revision: int, *, staleness_ms: int | None = None, is_latest: bool = False, can_append: bool = True
) -> ReadContext:
    """State of a replica whose map has `revision`."""
    return ReadContext(
        "here", Revision(revision), staleness_ms=staleness_ms, is_latest=is_latest, can_append=can_append
    )


@pytest.mark.parametrize(
    ("level", "token", "revision", "expected"),
    [
        (ConsistencyLevel.EVENTUAL, None, 0, AnswerNow()),
        (ConsistencyLevel.EVENTUAL, AT_7, 7, AnswerNow()),
        (ConsistencyLevel.EVENTUAL, AT_7, 6, WaitFor(Revision(7))),
        (ConsistencyLevel.BOUNDED, None, 100, AskLogEnd(None)),
        (ConsistencyLevel.BOUNDED, AT_7, 7, AskLogEnd(None)),
        (ConsistencyLevel.BOUNDED, AT_7, 6, AskLogEnd(Revision(7))),
        (ConsistencyLevel.LINEARIZABLE, None, 100, AskReadIndex(None)),
        (ConsistencyLevel.LINEARIZABLE, AT_7, 7, AskReadIndex(None)),
        (ConsistencyLevel.LINEARIZABLE, AT_7, 6, AskReadIndex(Revision(7))),
    ],
)
def test_a_read_waits_for_what_its_level_and_token_ask(
    level: ConsistencyLevel, token: Token | None, revision: int, expected: Decision
) -> None:
    assert decide(level, token, context=replica_at(revision), max_lag_ms=1000) == expected


@pytest.mark.parametrize(
    ("staleness_ms", "token", "expected"),
    [
        (0, None, AnswerNow()),
        (1000, None, AnswerNow()),
        (1001, None, AskLogEnd(None)),
        (1000, AT_7, WaitFor(Revision(7))),
        (1001, AT_7, AskLogEnd(Revision(7))),
    ],
)
def test_a_bounded_read_asks_for_the_log_s_end_only_where_the_map_may_be_too_old(
    staleness_ms: int, token: Token | None, expected: Decision
) -> None:
    here = replica_at(6, staleness_ms=staleness_ms)
    assert decide(ConsistencyLevel.BOUNDED, token, context=here, max_lag_ms=1000) == expected


@pytest.mark.parametrize(
    ("token", "revision", "expected"),
    [(None, 6, AnswerNow()), (AT_7, 7, AnswerNow()), (AT_7, 6, WaitFor(Revision(7)))],
)
def test_a_leader_under_its_lease_reads_linearizably_without_asking_anyone(
    token: Token | None, revision: int, expected: Decision
) -> None:
    here = replica_at(revision, is_latest=True)
    assert decide(ConsistencyLevel.LINEARIZABLE, token, context=here, max_lag_ms=0) == expected


def test_a_lease_matters_to_linearizable_reads_alone() -> None:
    here = replica_at(6, is_latest=True)
    assert decide(ConsistencyLevel.BOUNDED, None, context=here, max_lag_ms=1000) == AskLogEnd(None)


@pytest.mark.parametrize("level", list(ConsistencyLevel))
def test_a_token_of_another_log_is_refused_at_every_level(level: ConsistencyLevel) -> None:
    token = Token("there", Revision(0))
    assert decide(level, token, context=replica_at(9, can_append=False), max_lag_ms=0) == ForeignToken(token)


def test_a_linearizable_read_is_refused_where_nothing_can_be_appended() -> None:
    here = replica_at(9, can_append=False)
    assert decide(ConsistencyLevel.LINEARIZABLE, None, context=here, max_lag_ms=0) == NoReadIndex()
