"""`FreedRoom` agrees with a list of all sizes that the map has had."""

from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.changes.freed_room import KEEP_SECONDS, FreedRoom

SIZES = st.integers(0, 10)


@given(SIZES, st.lists(st.tuples(st.sampled_from([0, 1, KEEP_SECONDS / 2, KEEP_SECONDS]), SIZES), max_size=30))
def test_the_room_is_the_largest_recent_size_without_the_present_one(size, changes):
    room, now, ended = FreedRoom(size), 0.0, []
    for seconds, new_size in changes:
        now += seconds
        ended.append((size, now))
        size = new_size
        peak, ended_at = max([(size, now), *[each for each in ended if each[1] + KEEP_SECONDS > now]])
        assert room.measure(size, now) == peak - size
        assert peak == size or room.shrinks_at == ended_at + KEEP_SECONDS
