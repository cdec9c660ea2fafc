"""Which replicas the balancer asks to move clients."""

import pytest

from sharedlogkv_operator.core.autoscaler.balancer import Balance, plan
from sharedlogkv_operator.core.autoscaler.policy import Policy
from tests.support.operator.fleet import Fleet


def list_rounds(*, syncs=12, policy=None, **columns):
    """Returns the rounds of moves for replicas whose load does not change."""
    fleet, balance, rounds = Fleet(len(columns["served"]), policy=policy), Balance(), []
    fleet.set_each(**columns)
    for _ in range(syncs):
        moves, balance = plan(fleet.observe(), fleet.policy, balance, now=fleet.now)
        rounds += [moves] if moves else []
    return rounds


def test_busy_replicas_give_up_their_excess_and_average_ones_only_bounce():
    moves = list_rounds(served=[3_800.0, 1_900.0, 0.0])[0]
    assert {pod: round(move.share, 1) for pod, move in moves.items()} == {"store-1": 0.5, "store-2": 0.0}
    assert moves["store-2"].bounces > 0


@pytest.mark.parametrize(
    "columns",
    [
        pytest.param({"served": [3_900.0, 3_200.0]}, id="balanced"),
        pytest.param({"served": [1_300.0, 0.0]}, id="lightly loaded"),
        pytest.param({"served": [3_900.0, 0.0], "zone": ["a", "b"]}, id="out of reach"),
        pytest.param({"served": [3_900.0, 0.0], "is_ready": [True, False]}, id="not ready"),
        pytest.param({"served": [3_000.0, 0.0], "lag": [0.0, 60.0]}, id="behind"),
        pytest.param({"served": [3_900.0, 0.0], "occupancy": [0.8, 0.9]}, id="no room for connections"),
        pytest.param({"served": [3_900.0, 0.0], "user_occupancy": [1.0, 1.0]}, id="a user at its limit"),
        pytest.param({"served": [3_900.0, 0.0], "heaviest_share": [0.95, 0.0]}, id="one heavy connection"),
        pytest.param(
            {"served": [3_900.0] * 6 + [1_600.0, 0.0], "heaviest_share": [1.0] * 6 + [0.0] * 2}, id="below the mean"
        ),
        pytest.param({"served": [3_900.0, 0.0], "pinned_share": [0.95, 0.0]}, id="pinned"),
        pytest.param({"served": [3_900.0, 0.0], "connections": [0, 0]}, id="an earlier release"),
        pytest.param({"served": [0.0, 0.0], "write_cpu": [0.8, 0.0], "is_leader": [True, False]}, id="leading"),
        pytest.param({"served": [3_900.0, 0.0], "policy": Policy(moves_clients=False)}, id="turned off"),
    ],
)
def test_no_client_moves(columns):
    assert list_rounds(**columns) == []


def test_a_busy_leader_gives_its_readers_to_the_followers():
    moves = list_rounds(served=[1_000.0] * 3, write_cpu=[0.55, 0.0, 0.0], is_leader=[True, False, False])[0]
    assert {pod: move.share for pod, move in moves.items()} == {"store-1": 1.0}


def test_a_replica_with_one_heavy_pinned_client_gives_up_all_others():
    moves = list_rounds(served=[3_900.0, 0.0], pinned_share=[0.7, 0.0], heaviest_share=[0.7, 0.0])[0]
    assert moves["store-1"].share == pytest.approx(0.3)


def test_a_full_replica_gives_up_connections_without_any_read():
    (move,) = list_rounds(served=[0.0, 0.0], occupancy=[1.0, 0.0])[0].values()
    assert (move.is_by_count, move.share) == (True, 0.5)


def test_a_round_has_no_more_handshakes_than_the_receiver_can_afford():
    moves = list_rounds(served=[900.0, 900.0, 0.0], limit=[0.2] * 3, apply_cpu=[0.0] * 3, connections=[5_000] * 3)[0]
    assert sum(move.limit for move in moves.values()) == 40


def test_clients_that_always_come_back_are_moved_ever_more_rarely():
    assert [len(list_rounds(syncs=hours * 720, served=[3_900.0, 0.0])) for hours in (1, 2)] == [10, 14]


def test_another_user_at_its_limit_does_not_stop_a_move():
    assert list(list_rounds(served=[3_900.0, 0.0], user_occupancy=[0.0, 1.0])[0]) == ["store-1"]
