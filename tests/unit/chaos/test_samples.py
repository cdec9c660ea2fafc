"""The comparison of replicas at one revision, on listings written by hand."""

import json

import pytest

from tests.chaos.final_state import Map
from tests.chaos.http_client import Answer
from tests.chaos.samples import KEPT_STATES, Samples

ITEMS = {"k0.1": (5, "a")}


def listing(revision: int, items: Map) -> Answer:
    page = {"items": [{"key": key, "version": version, "value": value} for key, (version, value) in items.items()]}
    return Answer(200, {}, json.dumps({"revision": revision, **page}).encode())


@pytest.mark.parametrize("other", [{"k0.1": (5, "b")}, {"k0.1": (6, "a")}, {}], ids=["value", "version", "missing"])
def test_a_difference_at_one_revision_is_found(other: Map) -> None:
    samples = Samples()
    samples.add("one", "k0.", listing(7, ITEMS))
    samples.add("one", "k0.", listing(8, other))
    samples.add("two", "k0.", listing(7, other))
    assert samples.differences == [f"at revision 7, k0.1 is (5, 'a') at one and {other.get('k0.1')} at two"]


def test_repeated_and_empty_listings_do_not_count_as_comparisons() -> None:
    samples = Samples()
    for replica in ["one", "two", "three"] * 2:
        samples.add(replica, "k0.", listing(7, ITEMS))
        samples.add(replica, "k1.", listing(7, {}))
    assert (samples.comparisons, samples.differences) == (2, [])


def test_other_revisions_other_prefixes_and_refusals_are_not_compared() -> None:
    samples = Samples()
    samples.add("one", "k0.", listing(7, ITEMS))
    samples.add("two", "k0.", listing(8, {}))
    samples.add("two", "k1.", listing(7, {}))
    samples.add("two", "k0.", Answer(503, {}, b"{}"))
    assert (samples.comparisons, samples.differences) == (0, [])


def test_only_the_newest_states_are_kept() -> None:
    samples = Samples()
    for revision in range(KEPT_STATES + 1):
        samples.add("one", "k0.", listing(revision, ITEMS))
    for revision in (1, 0):
        samples.add("two", "k0.", listing(revision, ITEMS))
        assert samples.comparisons == 1
