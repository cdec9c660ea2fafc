"""An undo of some changes, against a model that replays the history without them."""

from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv.cli.undo.trails import follow
from sharedlogkv.client import Change, Event, Item

values = st.sampled_from([None, b"", b"1", b"2"])
histories = st.lists(st.tuples(st.sampled_from(["ada", "bob", None]), values), max_size=7)


def undo_ada(first, history):
    """Return the key's value after the undo, and whether it is named as left out."""

    def build_item(value, revision):
        return None if value is None else Item("k", value, revision)

    changes = [
        Change(revision, (Event("k", build_item(value, revision)),), user=user)
        for revision, (user, value) in enumerate(history, 2)
    ]
    trail = follow(build_item(first, 1), changes, lambda change: change.user == "ada")
    present = history[-1][1] if history else first
    if trail is None or trail.later.count:
        return present, trail is not None
    assert trail.present == changes[-1].events[0].item
    assert list(trail.authors.users) == ["ada"]
    return trail.wanted and trail.wanted.value, False


@given(values, histories)
def test_the_result_is_the_state_as_if_the_user_had_never_written(first, history):
    others = [value for user, value in history if user != "ada"]
    assert undo_ada(first, history)[0] == [first, *others][-1]


@given(values, histories, values, histories.map(lambda rows: [("bob", value) for _, value in rows]), values)
def test_a_change_that_another_user_has_followed_is_named_unless_it_is_gone(first, earlier, hers, later, last):
    before = earlier[-1][1] if earlier else first
    history = [*earlier, ("bob", before), ("ada", hers), *later, ("bob", last)]
    assert undo_ada(first, history) == (last, before not in (hers, last))


@given(values, histories, st.sampled_from(["ada", "admin"]))
def test_a_repetition_changes_nothing_whoever_has_carried_out_the_undo(first, history, user):
    result, _ = undo_ada(first, history)
    if history and result != history[-1][1]:
        assert undo_ada(first, [*history, (user, result)]) == (result, False)
