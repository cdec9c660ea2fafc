"""The choices of a start from a peer. `tests/simulation/scenarios/test_start_from_peer.py` has whole starts."""

from collections import Counter

import pytest

from sharedlogkv_replica.core.digests import Donor
from sharedlogkv_replica.replication.start.donor_list import MAX_FOLLOWERS, DonorList
from sharedlogkv_replica.replication.start.peer_start import order_donors
from sharedlogkv_replica.replication.start.receiver import is_too_slow

DONORS = tuple(Donor(name, f"{name}:8081") for name in ("first", "second", "third", "leader"))
MB = 1_000_000


def test_new_replicas_spread_over_the_followers_and_ask_the_leader_last():
    orders = [order_donors(DONORS, Donor(f"store-{number}", "new:8081")) for number in range(90)]
    assert {order[-1].name for order in orders} == {"leader"}
    assert min(Counter(order[0] for order in orders)[follower] for follower in DONORS[:3]) >= 15


def test_a_replica_does_not_ask_its_own_name_or_address():
    assert order_donors(DONORS, Donor("first", "second:8081")) == list(DONORS[2:])


def test_the_leader_names_the_last_followers_that_can_donate_and_then_itself():
    donors = DonorList("leader", lambda: "leader:8081")
    for donor in (Donor("oldest", "oldest:8081"), *DONORS[:MAX_FOLLOWERS]):
        donors.note(*donor)
    assert donors.list() == DONORS
    donors.note("second", "")
    assert [donor.name for donor in donors.list()] == ["first", "third", "leader"]


@pytest.mark.parametrize(
    ("received_bytes", "waited_seconds", "expected"),
    [
        pytest.param(0, 2, False, id="a short pause"),
        pytest.param(4 * MB, 4, True, id="a trickle"),
        pytest.param(80 * MB, 4, False, id="faster than a replay"),
        pytest.param(95 * MB, 95, False, id="slow, but nearly done"),
    ],
)
def test_a_snapshot_is_given_up_only_if_a_replay_would_end_earlier(received_bytes, waited_seconds, expected):
    assert is_too_slow(size_bytes=100 * MB, received_bytes=received_bytes, waited_seconds=waited_seconds) is expected
