"""The choice of the connections that a replica ends."""

from sharedlogkv.api.moves import MoveRequest
from sharedlogkv_replica.core.moves import choose_by_count, choose_by_load


def ask(share, *, max_share=1.0, limit=1000):
    return MoveRequest(share, is_by_count=False, max_share=max_share, limit=limit, bounces=0)


def test_few_connections_make_up_the_share():
    shares = {"heavy": 0.4, **dict.fromkeys(range(12), 0.05)}
    assert choose_by_load(shares, ask(0.5)) == ["heavy", 0, 1]
    assert choose_by_load(shares, ask(0.15)) == [0, 1, 2]
    assert choose_by_load(shares, ask(0)) == []


def test_a_connection_that_would_overload_its_next_replica_stays_and_its_neighbours_move():
    assert choose_by_load({"heavy": 0.8, "a": 0.1, "b": 0.1}, ask(0.5, max_share=0.75)) == ["a", "b"]


def test_quiet_connections_stay_beside_a_heavy_one():
    assert choose_by_load({"heavy": 0.99, **dict.fromkeys(range(1000), 1e-5)}, ask(0.5, max_share=0.75)) == []


def test_the_limit_bounds_the_handshakes():
    shares = dict.fromkeys(range(1000), 0.001)
    assert len(choose_by_load(shares, ask(0.5, limit=20))) == 20
    assert len(choose_by_count(shares, ask(0.5, limit=20), open_count=1000)) == 20


def test_a_full_replica_gives_up_its_quietest_connections():
    assert choose_by_count({"busy": 0.9, "quiet": 0.0, "slow": 0.1}, ask(0.5), open_count=4) == ["quiet", "slow"]
