"""The look-up of `historyStarts` agrees with a comparison of all prefixes."""

from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.storage.store import prefix_end
from sharedlogkv_replica.core.tenants.history_starts import HistoryStarts

KEYS = st.lists(st.sampled_from(b"\x00ab\xff"), max_size=3).map(bytes)
ABOVE_ALL = b"\xff" * 4


@given(st.dictionaries(KEYS, st.integers(1, 99)), st.sets(KEYS | st.just(ABOVE_ALL), min_size=2, max_size=2))
def test_a_range_has_the_highest_start_of_the_prefixes_that_it_overlaps(by_prefix, bounds):
    start, end = sorted(bounds)
    overlapping = [by_prefix[each] for each in by_prefix if each < end and start < (prefix_end(each) or ABOVE_ALL)]
    found = HistoryStarts(by_prefix).find_for_range(start, None if end == ABOVE_ALL else end)
    assert found == max(overlapping, default=0)
