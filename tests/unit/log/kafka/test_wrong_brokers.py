"""A whole log among brokers that are behind, swapped or restored from an old disk, in virtual time."""

import itertools
from asyncio import get_running_loop, sleep
from dataclasses import replace

import pytest
from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.confirmation import CONFIRMATION_SECONDS
from sharedlogkv.kafka.cluster.metadata import NO_TOPIC_ID
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.errors import LogRefused, LogReplaced, LogTruncated, LogUnavailable
from sharedlogkv_replica.log.kafka.coordinator import Coordinator
from tests.support.log.fetched_cluster import NEAR_ID
from tests.support.log.record_batches import build_stored, seal
from tests.support.log.routed_clusters import BOOTSTRAP, RoutedClusters, follow
from tests.support.log.virtual_cluster import ADDRESSES, FIRST, SECOND, THIRD, now
from tests.support.replica.app import build_replica
from tests.support.virtual_time import in_virtual_time

UNKNOWN = KafkaError.UNKNOWN_TOPIC_OR_PART
EVERYWHERE = [BOOTSTRAP, *ADDRESSES]
LOSSES = [({"topic_code": UNKNOWN}, None), ({"topic_id": "new"}, "new")]


@pytest.fixture
def world(monkeypatch):
    return RoutedClusters(monkeypatch)


def append(log):
    return log.append([Entry(b"k", b"v")], timeout_seconds=30)


def change_brokers(cluster, **faults):
    for broker in cluster.brokers:
        vars(broker).update(faults)


class TestAddresses:
    """Addresses that lead to the wrong broker."""

    @pytest.mark.parametrize(
        "other", [{}, {"cluster_id": "ours"}, {"topic_code": UNKNOWN}, {"topic_id": NO_TOPIC_ID}], ids=str
    )
    @pytest.mark.parametrize(("addresses", "seconds"), [([BOOTSTRAP, FIRST], 10), (EVERYWHERE, 3)])
    @in_virtual_time
    async def test_another_cluster_gets_no_record_and_is_not_believed(self, world, addresses, seconds, other):
        vars(world.other).update(other)
        async with world.open_log() as log, follow(log) as seen:
            world.divert(addresses, world.other)
            get_running_loop().call_later(seconds, world.repair)
            assert await append(log) == 3
            await sleep(2)
        assert (seen.position, seen.error, seen.ids, max(seen.ends)) == (4, None, {"ours"}, 4)
        assert (world.other.uses, world.other.brokers[0].fetches) == (0, 0)
        assert len(world.other.connections) < 5 * seconds + 10

    @in_virtual_time
    async def test_the_settings_come_from_a_broker_that_shows_the_topic(self, world):
        async with world.open_log() as log:
            world.divert([BOOTSTRAP, FIRST], world.other)
            world.ours.config_codes = [UNKNOWN]
            assert (await log.describe()).tombstone_seconds == 86400

    @in_virtual_time
    async def test_the_nearest_broker_must_show_the_topic(self, world):
        world.divert([THIRD], world.other, NEAR_ID)
        async with world.open_log(zone="a") as log, follow(log) as seen:
            await sleep(3)
        assert (seen.position, world.other.brokers[NEAR_ID].fetches) == (3, 0)

    @pytest.mark.parametrize(("cluster", "broker_id"), [("other", 1), ("ours", 2)])
    @in_virtual_time
    async def test_only_the_real_coordinator_raises_the_epoch(self, world, cluster, broker_id):
        async with world.open_log(writes=False) as log:
            world.divert([SECOND], getattr(world, cluster), broker_id)
            get_running_loop().call_later(3, world.repair)
            await log._new_delivery().raise_epoch(Coordinator(log._partition, "id"), now() + 5)
        assert (world.ours.uses, world.other.uses) == (1, 0)

    @pytest.mark.parametrize("fault", [{"fetch_code": KafkaError.NOT_LEADER_FOR_PARTITION}, {"end": 3}], ids=str)
    @in_virtual_time
    async def test_connections_to_another_broker_of_the_cluster_are_replaced(self, world, fault):
        vars(world.ours.brokers[2]).update(fault)
        async with world.open_log() as log, follow(log) as seen:
            world.divert([FIRST], world.ours, 2)
            get_running_loop().call_later(3, world.repair)
            await append(log)
            await sleep(2.5)
        assert (seen.position, max(seen.ends)) == (4, 4)

    @in_virtual_time
    async def test_a_service_without_a_steady_cluster_id_causes_no_wait(self, world):
        ids = itertools.count()
        world.ours.edit = lambda metadata: replace(metadata, cluster_id=str(next(ids)))
        async with world.open_log() as log, follow(log) as seen:
            world.ours.addresses = ADDRESSES[:2]
            world.ours.cut_connections()
            assert (await append(log), await log.identify(), seen.position >= 3) == (3, "ours", True)
        assert now() < 1.2

    @pytest.mark.parametrize(("code", "found_id"), [(0, "other"), (UNKNOWN, None)])
    @in_virtual_time
    async def test_a_rebuilt_cluster_is_believed_late_and_the_old_one_may_return(self, world, code, found_id):
        world.other.topic_code = code
        async with world.open_log() as log:
            async with follow(log) as seen:
                world.divert(EVERYWHERE, world.other)
                await sleep(2 * CONFIRMATION_SECONDS - 0.1)
                assert (seen.ids, seen.error) == ({"ours"}, None)
                await sleep(20)
                assert seen.ids == {"ours", found_id}
                with pytest.raises(LogRefused if code else LogReplaced):
                    await log.open()
                world.repair()
                await sleep(5)
            await log.open()
            await append(log)
            async with follow(log, 3) as seen:
                assert (seen.position, seen.ids, world.other.uses) == (4, {"ours"}, 0)


class TestAnswers:
    """Brokers that are wrong for a while."""

    @pytest.mark.parametrize("stale", [[0], [0, 2]], ids=str)
    @in_virtual_time
    async def test_a_leader_without_its_controller_is_left_for_good(self, world, stale):
        async with world.open_log() as log, follow(log) as seen:
            for broker_id in stale:
                vars(world.ours.brokers[broker_id]).update(stale_view=(0, 0), end=3)
            world.ours.elect(1)
            world.ours.append()
            await sleep(5)
            assert seen.position == 4
            seen.ends.clear()
            await sleep(40)
        assert (seen.ends, seen.error) == ({4}, None)

    @pytest.mark.parametrize("fault", ["is_killed", "is_frozen"])
    @in_virtual_time
    async def test_a_former_leader_is_never_believed_while_its_successor_is_unreachable(self, world, fault):
        async with world.open_log() as log, follow(log) as seen:
            vars(world.ours.brokers[0]).update(stale_view=(0, 0), end=3)
            world.ours.elect(1)
            world.ours.append(2)
            await sleep(5)
            seen.ends.clear()
            for is_lost in (True, False):
                for broker in world.ours.brokers[1:]:
                    setattr(broker, fault, is_lost)
                world.ours.cut_connections()
                await sleep(60)
        assert (seen.position, seen.ends, seen.error) == (5, {5}, None)

    @pytest.mark.parametrize(("fault", "found_id"), LOSSES)
    @in_virtual_time
    async def test_a_topic_is_gone_only_if_the_answers_last(self, world, fault, found_id):
        async with world.open_log() as log, follow(log) as seen:
            for _ in range(3):
                vars(world.ours).update(fault)
                await sleep(3.5)
                world.ours.topic_code, world.ours.topic_id = 0, "ours"
                await sleep(1)
            assert (seen.ids, seen.error) == ({"ours"}, None)
            vars(world.ours).update(fault)
            assert await log.identify() == found_id

    @in_virtual_time
    async def test_an_outage_between_two_wrong_answers_confirms_nothing(self, world):
        async with world.open_log() as log, follow(log) as seen:
            world.ours.topic_code = UNKNOWN
            for is_killed, seconds in [(False, 1), (True, 6), (False, 2)]:
                change_brokers(world.ours, is_killed=is_killed)
                await sleep(seconds)
        assert (seen.ids, seen.error) == ({"ours"}, None)

    @in_virtual_time
    async def test_an_open_connection_writes_nothing_while_the_topic_is_in_doubt(self, world):
        async with world.open_log() as log, follow(log):
            await append(log)
            world.ours.topic_id = "new"
            await sleep(1.1)
            with pytest.raises(LogUnavailable, match="created again"):
                await append(log)
        assert world.ours.end == 4

    @in_virtual_time
    async def test_only_an_expected_topic_is_awaited(self, world):
        world.ours.topic_code = UNKNOWN
        get_running_loop().call_later(0.1, setattr, world.ours, "topic_code", 0)
        with pytest.raises(LogRefused, match="there is no topic"):
            async with world.open_log():
                pass
        async with world.open_log(expected_id="ours"):
            assert now() > 0.1

    @pytest.mark.parametrize(("boundary", "offset"), [("beginning", 0), ("end", 3)])
    @in_virtual_time
    async def test_a_shorter_log_counts_only_if_it_lasts(self, world, boundary, offset):
        async with world.open_log() as log:
            ask = getattr(log, boundary)
            await ask()
            for _ in range(3):
                setattr(world.ours, boundary, 2)
                get_running_loop().call_later(0.8, setattr, world.ours, boundary, offset)
                assert await ask() == offset
            setattr(world.ours, boundary, 2)
            assert await ask() == 2

    @in_virtual_time
    async def test_one_answer_does_not_bring_a_lost_beginning_back(self, world):
        world.ours.beginning = 2
        async with world.open_log() as log:
            assert await log.beginning() == 2
            world.ours.beginning = 0
            get_running_loop().call_later(0.8, setattr, world.ours, "beginning", 2)
            assert await log.beginning() == 2

    @pytest.mark.parametrize("code", [KafkaError.INVALID_MSG, KafkaError.OFFSET_OUT_OF_RANGE, UNKNOWN])
    @in_virtual_time
    async def test_an_error_code_never_moves_the_position(self, world, code):
        async with world.open_log() as log, follow(log) as seen:
            world.ours.brokers[0].fetch_code = code
            world.ours.append(5)
            await sleep(7)
            assert (seen.position, log.counters.read_outages) == (3, 1)
            world.ours.brokers[0].fetch_code = 0
            await sleep(1)
        assert (seen.error, log.counters.read_records) == (None, 8)

    @in_virtual_time
    async def test_a_gap_at_the_end_is_named_and_not_skipped(self, world):
        async with world.open_log() as log, follow(log) as seen:
            await sleep(6)
            world.ours.end += 1
            await sleep(4)
            assert not log.read_problem
            await sleep(20)
            assert (seen.position, "no record from offset 3 on" in log.read_problem) == (3, True)
            assert log.read_problem in build_replica(log).readiness.message
            world.ours.append()
            await sleep(1)
            assert (seen.position, log.read_problem) == (5, "")

    @in_virtual_time
    async def test_slow_storage_does_not_make_fetches_smaller(self, world):
        for _ in range(29):
            world.ours.append(1, bytes(100_000))
        world.ours.fetch_seconds = 2.2
        async with world.ours.read(known_end=lambda: 0) as reading:
            await sleep(7)
        assert reading.position == 32

    @in_virtual_time
    async def test_a_narrow_link_makes_fetches_smaller(self, world):
        for _ in range(29):
            world.ours.append(1, bytes(100_000))
        world.ours.bytes_per_second = 300_000
        async with world.ours.read() as reading:
            await sleep(6)
        assert reading.position == 3 + 10 + 5


class TestOldDisk:
    """A cluster that starts again from an earlier state."""

    @pytest.mark.parametrize("start", [0, 6], ids=["has read", "has only waited"])
    @pytest.mark.parametrize("epoch", [0, 1, 2])
    @pytest.mark.parametrize("at", [42, 50], ids=["another time", "another producer"])
    @in_virtual_time
    async def test_a_log_that_has_grown_again_is_truncated_until_it_is_opened(self, world, start, epoch, at):
        ours = world.ours
        ours.elect(0)
        ours.append(3)
        async with world.open_log() as log:
            async with follow(log, start) as seen:
                ours.cut_connections()
                ours.end, ours.stored, ours.epoch = 3, ours.stored[:1], min(epoch, 1)
                ours.append(3)
                data = bytearray(ours.stored[1].data)
                data[at] ^= 1
                ours.stored[1], ours.epoch = ours.stored[1]._replace(data=seal(data)), epoch
                ours.append(3)
                await sleep(2 * CONFIRMATION_SECONDS + 1)
            assert (type(seen.error), seen.position) == (LogTruncated, 6)
            async with follow(log, 6) as seen:
                assert type(seen.error) is LogTruncated
            await log.open()
            async with follow(log, 6) as seen:
                assert (seen.error, seen.position) == (None, 9)

    @in_virtual_time
    async def test_a_restart_between_two_fetches_is_noticed(self, world):
        async with world.ours.read(apply_seconds=2) as reading:
            await sleep(1)
            world.ours.cut_connections()
            world.ours.end, world.ours.stored = 0, []
            world.ours.append(5)
            await sleep(2)
        assert (type(reading.error), reading.position) == (LogTruncated, 3)

    @pytest.mark.parametrize("in_sync", [(0, 1, 2), (0, 1)], ids=["all brokers", "one stays down"])
    @in_virtual_time
    async def test_a_lower_epoch_with_all_records_is_followed(self, world, in_sync):
        world.ours.elect(1)
        async with world.open_log() as log, follow(log) as seen:
            world.ours.in_sync, world.ours.brokers[2].is_killed = in_sync, 2 not in in_sync
            world.ours.leader_id = world.ours.epoch = 0
            await append(log)
            await sleep(1)
        assert (seen.error, seen.position, now() < 11) == (None, 4, True)

    @pytest.mark.parametrize("kept", [[], [build_stored(0, 3, [(0, b"0", b"v")])]], ids=["removed", "thinned"])
    @in_virtual_time
    async def test_a_compacted_last_batch_is_no_loss(self, world, kept):
        async with world.open_log() as log, follow(log) as seen:
            world.ours.cut_connections()
            world.ours.stored = list(kept)
            world.ours.append()
            await sleep(1)
        assert (seen.error, seen.position) == (None, 4)


class TestPauses:
    """The number of new connections."""

    @pytest.mark.parametrize(("fault", "seconds"), [("is_killed", 1.6), ("is_frozen", 4)])
    @in_virtual_time
    async def test_an_outage_costs_five_attempts_a_second_and_its_end_is_noticed_soon(self, world, fault, seconds):
        async with world.open_log() as log, follow(log):
            change_brokers(world.ours, **{fault: True})
            world.ours.cut_connections()
            with pytest.raises(LogUnavailable):
                await append(log)
            assert sum(time > now() - 20 for time in world.attempt_times) <= 5 * 20
            change_brokers(world.ours, **{fault: False})
            await log.append([Entry(b"k", b"v")], timeout_seconds=seconds)

    @in_virtual_time
    async def test_a_broker_that_hangs_up_after_each_login_gets_pauses(self, world):
        async with world.open_log() as log, follow(log):
            for _ in range(1500):
                world.ours.cut_connections()
                await sleep(0.01)
        assert sum(time > now() - 5 for time in world.attempt_times) <= 40

    @in_virtual_time
    async def test_refused_batches_open_one_connection_a_second(self, world):
        async with world.open_log() as log, follow(log):
            world.ours.produce_code = KafkaError.TOPIC_AUTHORIZATION_FAILED
            world.attempt_times.clear()
            while now() < 6:
                with pytest.raises(LogRefused, match="ACL Write"):
                    await append(log)
                await sleep(0.05)
        assert 4 <= len(world.attempt_times) <= 6
