"""Rules, balancer and clients together, in short runs of the autoscaler's simulation."""

import pytest

from sharedlogkv_operator.core.autoscaler.decision import Rule
from sharedlogkv_operator.core.autoscaler.policy import Policy
from tests.autoscaler.clients import ZONES, Clients
from tests.autoscaler.scalers import TARGET_LAG_SECONDS, Ours
from tests.autoscaler.scenarios import Scenario, play
from tests.autoscaler.world import pulse, steady

pytestmark = pytest.mark.parametrize("seed", [1, 2, 3])


def run(appends, reads, *, seed, policy=None, seconds=1_200, **fields):
    scenario = Scenario("", steady(appends), reads, seconds=seconds, sticky=True, writes=steady(20), **fields)
    return play(scenario, Ours(policy), seed=seed)


@pytest.mark.parametrize("is_routing_automatic", [True, False])
@pytest.mark.parametrize(("zones", "are_bounced"), [(ZONES, True), (ZONES[:1], True), (ZONES[:1], False)])
def test_tripled_reads_on_few_lasting_connections_are_served_and_spread(zones, are_bounced, is_routing_automatic, seed):
    reads = pulse(1_800 * len(zones), 5_400 * len(zones), start=100, seconds=900)
    policy = Policy(is_routing_automatic=is_routing_automatic)
    clients = Clients((1.0,) * 24, zones, are_bounced=are_bounced)
    result = run(1_000, reads, seed=seed, policy=policy, seconds=200, clients=clients)
    assert max(result.lags[190:]) <= TARGET_LAG_SECONDS
    counts = [len(replica.connections) for replica in result.world.replicas if replica.connections]
    assert len(counts) > len(zones)
    assert max(counts) <= 1.3 * 24 / len(counts)
    assert result.world.service.moved <= 3 * 24


@pytest.mark.parametrize("appends", [6_500, 7_500, 8_500])
def test_reads_beside_many_writes_get_enough_replicas_and_keep_them(appends, seed, monkeypatch):
    monkeypatch.setattr("tests.autoscaler.world.NOISE", 0.05)
    result = run(appends, steady(5_000), seed=seed, seconds=1_500)
    assert max(result.lags[-300:]) <= TARGET_LAG_SECONDS
    assert result.reversals <= 1


def test_busy_nodes_get_more_replicas_and_the_brokers_no_blame(seed):
    result = run(2_000, steady(4_500), seed=seed, node_cpu=steady(0.5), seconds=600)
    assert result.lags[-1] <= TARGET_LAG_SECONDS
    assert Rule.FETCH_BOUND not in result.scaler.rules


def test_a_peak_within_the_scale_up_window_adds_no_replica(seed):
    reads = pulse(3_000, 12_000, start=700, seconds=120)
    assert run(2_000, reads, seed=seed, policy=Policy(scale_up_window_seconds=600)).peak == 2


def test_a_steady_store_changes_nothing_and_moves_nobody(seed):
    result = run(2_000, steady(9_000), seed=seed, replicas=4)
    assert (set(result.counts), result.world.service.moved) == ({4}, 0)


def test_one_heavy_client_gets_a_replica_to_itself_and_then_stays(seed):
    clients = Clients((40.0, *[1.0] * 23), ZONES[:1])
    result = run(500, steady(7_000), seed=seed, clients=clients)
    (host,) = (replica for replica in result.world.replicas if 0 in replica.connections)
    assert len(host.connections) <= 6
    assert (result.peak <= 3, result.world.service.moved <= 3 * 24) == (True, True)
    assert max(result.scaler.rules, key=result.scaler.rules.get) is Rule.HEAVY_CONNECTION


@pytest.mark.parametrize("replicas", [2, 6])
def test_all_watchers_find_room(replicas, seed):
    result = run(10, steady(0), seed=seed, replicas=replicas, clients=Clients((0.0,) * 125, ZONES[:1], limit=50))
    assert (result.world.service.waiting, result.reversals <= 1) == ([], True)
    assert max(len(replica.connections) for replica in result.world.replicas) < 50


def test_clients_that_come_back_to_their_pod_cause_no_flapping(seed):
    result = run(2_000, steady(8_000), seed=seed, clients=Clients(have_affinity=True))
    assert (result.peak <= 4, result.reversals <= 1) == (True, True)
    assert max(result.scaler.rules, key=result.scaler.rules.get) is Rule.INEFFECTIVE


def test_pinned_clients_get_no_replicas_and_no_moves(seed):
    result = run(2_000, steady(8_000), seed=seed, clients=Clients(pinned=96))
    assert (result.peak, result.world.service.moved) == (2, 0)
    assert max(result.scaler.rules, key=result.scaler.rules.get) is Rule.PINNED_LOAD


def test_no_scale_down_ends_a_pinned_client(seed):
    result = run(10, steady(10), seed=seed, replicas=4, clients=Clients(pinned=96))
    assert set(result.counts) == {4}
