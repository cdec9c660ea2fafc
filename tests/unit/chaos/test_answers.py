"""The checks of single answers, on histories written by hand."""

from collections.abc import Callable

import pytest

from tests.chaos.answers import OUTDATED_END_BEGINS, OUTDATED_END_IS_OVER, check_answers
from tests.chaos.histories import Script
from tests.chaos.history import operations


def breaches(story: Callable[[Script], None]) -> list[str]:
    script = Script()
    story(script)
    return check_answers(operations(script.events), script.events)


def test_a_session_that_sees_what_it_wrote_passes() -> None:
    def story(script: Script) -> None:
        script.put(1, "k", "a", 1)
        script.get(1, "k", 1, "a", level="eventual", sent=1, token=4)
        script.delete(1, "k", 5)
        script.get(1, "k", None, level="eventual", sent=5, token=5)
        script.get(2, "k", 1, "a", level="eventual", token=3)
        script.get(2, "k", None, level="eventual", token=0)

    assert breaches(story) == []


def test_a_deletion_with_an_unknown_outcome_may_have_happened() -> None:
    def story(script: Script) -> None:
        script.put(1, "k", "a", 1)
        script.lose(script.begin(2, "delete", "k"))
        script.get(1, "k", None, level="eventual", sent=1, token=9)

    assert breaches(story) == []


def test_a_bounded_read_may_lack_only_writes_younger_than_its_bound() -> None:
    def story(script: Script) -> None:
        script.put(1, "k", "a", 1)
        script.wait(seconds=2)
        script.put(1, "k", "b", 2)
        young = script.begin(2, "get", "k", level="bounded", max_lag_ms=200)
        script.ok(young, 1, "a")
        script.wait(seconds=2)
        old = script.begin(2, "get", "k", level="bounded", max_lag_ms=200)
        script.ok(old, 1, "a")

    found = breaches(story)
    assert len(found) == 1
    assert "lacks 2" in found[0]


def test_an_outdated_end_excuses_only_bounded_reads_and_only_the_writes_of_its_time() -> None:
    def story(script: Script) -> None:
        script.put(1, "k", "a", 1)
        script.put(1, "k", "b", 2)
        script.wait(seconds=2)
        script.note(OUTDATED_END_BEGINS)
        script.put(1, "k", "c", 3)
        script.wait(seconds=2)
        script.get(2, "k", 2, "b", level="bounded")
        script.get(3, "k", 1, "a", level="bounded")
        script.get(4, "k", 2, "b", level="linearizable")
        script.note(OUTDATED_END_IS_OVER)
        script.get(5, "k", 2, "b", level="bounded")

    assert [breach.partition("by client ")[2][0] for breach in breaches(story)] == ["3", "4", "5"]


def old_token(script: Script) -> None:
    script.put(1, "k", "a", 1)
    script.put(1, "k", "b", 5)
    script.get(1, "k", 1, "a", level="eventual", sent=5, token=4)


def content_older_than_the_token(script: Script) -> None:
    script.put(1, "k", "a", 1)
    script.put(1, "k", "b", 5)
    script.get(2, "k", 1, "a", level="eventual", token=6)


def content_newer_than_the_token(script: Script) -> None:
    script.put(1, "k", "a", 5)
    script.get(2, "k", 5, "a", level="eventual", token=4)


def a_missing_key_without_a_deletion(script: Script) -> None:
    script.put(1, "k", "a", 1)
    script.get(2, "k", None, level="eventual", token=3)


def a_deleted_key_that_came_back(script: Script) -> None:
    script.put(1, "k", "a", 1)
    script.delete(1, "k", 2)
    script.get(2, "k", 1, "a", level="eventual", token=3, sent=2)


def a_value_that_was_never_written(script: Script) -> None:
    script.put(1, "k", "a", 1)
    script.get(2, "k", 2, "b", level="eventual")


def a_value_of_a_refused_write(script: Script) -> None:
    script.put(1, "k", "a", 1)
    script.ok(script.begin(1, "put", "k", "b", condition="absent"), 1, held=False)
    script.get(2, "k", 3, "b", level="eventual")


def a_value_written_twice(script: Script) -> None:
    script.put(1, "k", "a", 1)
    script.get(2, "k", 7, "a", level="eventual")


def a_version_of_two_values(script: Script) -> None:
    script.put(1, "k", "a", 1)
    script.put(2, "k", "b", 1)


def a_linearizable_read_that_lacks_a_write_to_another_key(script: Script) -> None:
    script.put(1, "other", "a", 9)
    script.get(2, "k", None, token=8)


@pytest.mark.parametrize(
    ("story", "word"),
    [
        (old_token, "older than the one sent"),
        (content_older_than_the_token, "lost state"),
        (content_newer_than_the_token, "newer than its token"),
        (a_missing_key_without_a_deletion, "no client has deleted it"),
        (a_deleted_key_that_came_back, "lost state"),
        (a_value_that_was_never_written, "no client has written"),
        (a_value_of_a_refused_write, "was not written"),
        (a_value_written_twice, "written twice"),
        (a_version_of_two_values, "version 1 is"),
        (a_linearizable_read_that_lacks_a_write_to_another_key, "lacks 9"),
    ],
)
def test_a_breach_is_caught(story: Callable[[Script], None], word: str) -> None:
    found = breaches(story)
    assert found
    assert any(word in breach for breach in found), found
