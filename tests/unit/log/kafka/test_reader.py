"""The Kafka reader through faults, losses and far networks, in virtual time."""

import logging
from asyncio import sleep

import pytest
from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.confirmation import CONFIRMATION_SECONDS
from sharedlogkv.kafka.cluster.metadata import NO_TOPIC_ID
from sharedlogkv.network.steps import Step
from sharedlogkv_replica.errors import LogRefused, LogTruncated, LogUnavailable
from sharedlogkv_replica.log.kafka.log import KafkaLog, parse_location
from sharedlogkv_replica.log.kafka.security import KafkaSecurity
from sharedlogkv_replica.log.own_batches import OwnBatches
from sharedlogkv_replica.log.standby_pace import REST_SECONDS, SERIES_FETCHES, StandbyPace
from tests.support.log.fetched_cluster import NEAR_ID, FetchedCluster
from tests.support.log.record_batches import seal
from tests.support.virtual_time import in_virtual_time


def build_cluster(batches=3, records=3, value=b"v", **options):
    cluster = FetchedCluster(**options)
    for _ in range(batches):
        cluster.append(records, value)
    return cluster


@pytest.mark.asyncio
async def test_the_log_is_unavailable_if_the_credentials_are_unusable(tmp_path):
    ca = tmp_path / "ca.crt"
    ca.write_text("no certificate")
    log = KafkaLog(parse_location("kafka://127.0.0.1:1/topic"), security=KafkaSecurity(tls=True, ca_file=ca))
    for _ in range(2):
        with pytest.raises(LogUnavailable, match=f"{ca} has no certificate"):
            await anext(log.read(0))
    await log.close()


@in_virtual_time
async def test_a_bug_makes_the_log_unavailable(caplog):
    async with build_cluster().read(1, known_end=lambda: 1 // 0) as reading:
        await sleep(1)
    assert isinstance(reading.error, LogUnavailable)
    assert caplog.messages == ["reading failed"]


@pytest.mark.parametrize(("start", "sizes"), [(0, [2000, 100]), (700, [500, 200, 500, 200])])
@in_virtual_time
async def test_only_a_replay_has_large_batches(start, sizes):
    async with build_cluster(3, 700).read(start) as reading:
        await sleep(1)
    assert [len(batch.records) for batch in reading.batches] == sizes


@in_virtual_time
async def test_one_fetch_waits_for_a_slow_caller():
    cluster = build_cluster(9)
    cluster.limit_bytes = 1
    async with cluster.read(apply_seconds=100) as reading:
        await sleep(99)
        assert (reading.position, cluster.brokers[0].fetches, reading.counters.read_errors) == (3, 2, 0)


@pytest.mark.parametrize(("waits", "most"), [(True, 4), (False, 101)])
@in_virtual_time
async def test_an_idle_reader_fetches_rarely(waits, most):
    cluster = FetchedCluster()
    cluster.waits = waits
    async with cluster.read() as reading:
        await sleep(2)
    assert not reading.batches
    assert 0 < cluster.brokers[0].fetches <= most


@in_virtual_time
async def test_a_leader_fetches_its_own_batches_together_and_a_foreign_one_at_once():
    cluster, own = FetchedCluster(), OwnBatches()
    async with cluster.read(own_batches=own) as reading:
        for end in range(1, 101):
            own.announce(end)
            cluster.append()
            await sleep(0.002)
        assert cluster.brokers[0].fetches <= 2
        cluster.append()
        own.withdraw()
        await sleep(0.003)
    assert reading.offsets == list(range(101))


@pytest.mark.parametrize(("batches", "most_unread"), [(10, 0), (400, 130)], ids=["the writes end", "they go on"])
@in_virtual_time
async def test_a_leader_s_rest_ends_without_a_sign(batches, most_unread):
    cluster, own = FetchedCluster(), OwnBatches()
    async with cluster.read(own_batches=own) as reading:
        for end in range(1, batches + 1):
            own.announce(end)
            cluster.append()
            await sleep(0.002)
        await sleep(0 if most_unread else 0.1)
        assert batches - reading.position <= most_unread


async def count_unread(cluster, reading, *, batches, seconds=0.004):
    """Append batches at intervals. Return the most that were unread at the end of an interval."""
    unread = []
    for _ in range(batches):
        cluster.append()
        await sleep(seconds)
        unread.append(len(cluster.stored) - reading.position)
    return max(unread)


@in_virtual_time
async def test_a_standby_rests_in_a_long_series_until_a_client_comes():
    cluster, pace = FetchedCluster(), StandbyPace()
    pace.is_watched = lambda: False
    async with cluster.read(standby_pace=pace) as reading:
        await sleep(1)
        assert await count_unread(cluster, reading, batches=SERIES_FETCHES) == 0
        assert 0 < await count_unread(cluster, reading, batches=50) <= REST_SECONDS / 0.004
        pace.wake()
        assert await count_unread(cluster, reading, batches=50) == 0


@pytest.mark.parametrize(("is_watched", "seconds"), [(True, 0.004), (False, 0.03)], ids=["watched", "rare batches"])
@in_virtual_time
async def test_other_followers_never_rest(is_watched, seconds):
    cluster, pace = FetchedCluster(), StandbyPace()
    pace.is_watched = lambda: is_watched
    async with cluster.read(standby_pace=pace) as reading:
        await sleep(1)
        await count_unread(cluster, reading, batches=2 * SERIES_FETCHES, seconds=seconds)
        assert await count_unread(cluster, reading, batches=10) == 0


@in_virtual_time
async def test_the_pause_of_a_quota_is_kept_and_is_no_fault(caplog):
    cluster = build_cluster()
    cluster.pause_ms = 20_000
    async with cluster.read() as reading:
        await sleep(19)
        cluster.pause_ms = 0
        await sleep(2)
    assert (reading.position, reading.counters.quota_throttled_reads, reading.counters.read_errors) == (9, 1, 0)
    assert not caplog.messages


class TestDamage:
    """Batches that are damaged on their way, or on the broker's disk."""

    @pytest.mark.parametrize("at", [0, 8, 11, 16, 17, 24, 26, 70], ids="byte {}".format)
    @pytest.mark.parametrize("index", [1, 2], ids=["middle", "last"])
    @in_virtual_time
    async def test_lasting_damage_costs_only_its_batch(self, index, at, caplog):
        cluster = build_cluster()
        data = bytearray(cluster.stored[index].data)
        data[at] ^= 4
        cluster.stored[index] = cluster.stored[index]._replace(data=bytes(data))
        async with cluster.read() as reading:
            await sleep(4.9)
            assert reading.position == 3 * index
            await sleep(1)
        assert reading.offsets == [offset for offset in range(9) if offset // 3 != index]
        assert (reading.position, reading.counters.undecodable_records) == (9, 3)
        assert all(batch.ends_with_damage == (not batch.records) for batch in reading.batches)
        assert set(caplog.messages) == {"a record can't be decoded and is left out"}

    @in_virtual_time
    async def test_passing_damage_is_read_again_over_new_connections(self):
        cluster = build_cluster()
        cluster.damage = lambda data: data.replace(b"v", b"w")
        async with cluster.read() as reading:
            await sleep(4)
            cluster.damage = bytes
            await sleep(1)
        assert reading.offsets == list(range(9))
        assert 1 < reading.counters.read_errors < len(cluster.connections)

    @in_virtual_time
    async def test_the_rest_of_a_malformed_batch_is_counted(self):
        cluster = build_cluster()
        cluster.stored[1] = cluster.stored[1]._replace(data=seal(cluster.stored[1].data[:-3]))
        async with cluster.read() as reading:
            await sleep(1)
        assert (reading.offsets, reading.counters.undecodable_records) == ([0, 1, 2, 3, 4, 6, 7, 8], 1)

    @pytest.mark.parametrize("sends_whole_batch", [True, False])
    @in_virtual_time
    async def test_a_batch_that_is_larger_than_a_fetch_is_no_damage(self, sends_whole_batch):
        cluster = build_cluster(1, 3, bytes(1 << 19))
        cluster.sends_whole_batch = sends_whole_batch
        async with cluster.read() as reading:
            await sleep(1)
        assert (reading.offsets, reading.counters.read_errors) == ([0, 1, 2], 0)


class TestLosses:
    """Logs that lack the position, or only seem to."""

    @pytest.mark.parametrize("beginning", [3, 4, 9])
    @in_virtual_time
    async def test_start_is_the_beginning_of_the_log(self, beginning):
        cluster = build_cluster()
        cluster.beginning = beginning
        async with cluster.read() as reading:
            await sleep(1.1)
        assert (reading.offsets, reading.position) == (list(range(beginning, 9)), 9)

    @pytest.mark.parametrize(("start", "reason"), [(2, "it begins at offset 3"), (10, "it ends at offset 9")])
    @pytest.mark.parametrize("zone", ["", "a"])
    @in_virtual_time
    async def test_a_position_outside_the_log_is_a_loss(self, start, reason, zone):
        cluster = build_cluster()
        cluster.beginning = 3
        async with cluster.read(start, zone=zone) as reading:
            await sleep(1.1)
        assert isinstance(reading.error, LogTruncated)
        assert reason in str(reading.error)

    @pytest.mark.parametrize("zone", ["", "a"])
    @pytest.mark.parametrize("end", [6, 9], ids=["records", "marker"])
    @in_virtual_time
    async def test_a_new_leader_that_has_overwritten_the_last_batch_is_noticed(self, zone, end):
        cluster = build_cluster()
        cluster.end_transaction(1, commits=True)
        async with cluster.read(zone=zone) as reading:
            await sleep(1)
            cluster.elect(1, end=end)
            cluster.append(9)
            await sleep(1)
        assert isinstance(reading.error, LogTruncated)
        assert reading.position == 10

    @pytest.mark.parametrize(("start", "is_lost"), [(0, False), (6, False), (7, True), (9, True), (10, False)])
    @in_virtual_time
    async def test_the_next_reader_notices_an_overwritten_batch(self, start, is_lost):
        cluster = build_cluster()
        async with cluster.read() as earlier:
            await sleep(1)
        cluster.elect(1, end=6)
        cluster.append(9)
        async with cluster.read(start, after=earlier) as reading:
            await sleep(1)
        assert (isinstance(reading.error, LogTruncated), reading.position) == (is_lost, start if is_lost else 15)

    @pytest.mark.parametrize("is_fresh", [True, False], ids=["fresh leader", "former leader"])
    @in_virtual_time
    async def test_a_leader_that_is_behind_proves_no_loss(self, is_fresh):
        cluster = build_cluster()
        broker = cluster.brokers[0]
        broker.end = 3
        if is_fresh:
            broker.offsets_code = KafkaError.LEADER_NOT_AVAILABLE
        else:
            broker.stale_view = (0, 0)
            cluster.elect(1)
        async with cluster.read(6) as reading:
            await sleep(1)
            broker.end = 9
            await sleep(1)
        assert broker.fetches
        assert (reading.error, reading.offsets) == (None, [6, 7, 8])

    @in_virtual_time
    async def test_an_earlier_epoch_is_a_loss_only_if_it_lasts(self):
        cluster = FetchedCluster(round_trip_seconds=0.1)
        cluster.elect(1)
        cluster.append()
        async with cluster.read() as reading:
            await sleep(3)
            cluster.epoch, cluster.end, cluster.stored = 0, 0, []
            cluster.append()
            await sleep(2 * CONFIRMATION_SECONDS)
            assert reading.error is None
            await sleep(5)
        assert isinstance(reading.error, LogTruncated)

    @in_virtual_time
    async def test_another_topic_of_the_same_name_is_not_read(self):
        cluster = build_cluster()
        async with cluster.read() as reading:
            await sleep(1)
            cluster.topic_id = "second"
            cluster.cut_connections()
            cluster.append()
            await sleep(CONFIRMATION_SECONDS + 1)
        assert (type(reading.error), reading.position) == (LogTruncated, 9)

    @in_virtual_time
    async def test_a_broker_that_names_no_topic_id_proves_no_loss(self):
        cluster = build_cluster()
        async with cluster.read() as reading:
            await sleep(1)
            cluster.topic_id = NO_TOPIC_ID
            cluster.cut_connections()
            cluster.append()
            await sleep(1)
        assert (reading.error, reading.position) == (None, 10)


class TestOutages:
    """Faults of the partition's leader, and of the way to it."""

    @in_virtual_time
    async def test_a_silent_connection_is_replaced_soon_if_the_log_has_grown(self, caplog):
        cluster = build_cluster()
        async with cluster.read() as reading:
            await sleep(1.1)
            next(each for each in cluster.connections if each.has_fetched).is_forgotten = True
            cluster.append()
            await sleep(1.3)
        assert (reading.position, caplog.messages) == (10, ["reading has stalled; connecting again"])

    @in_virtual_time
    async def test_a_broker_with_slow_storage_gets_more_time(self):
        cluster = FetchedCluster()
        cluster.fetch_seconds = 5
        async with cluster.read() as reading:
            for _ in range(30):
                cluster.append()
                await sleep(1)
        assert reading.position >= 24
        assert reading.counters.read_errors <= 3

    @pytest.mark.parametrize(
        ("fault", "reason"),
        [
            ({"topic_code": KafkaError.UNKNOWN_TOPIC_OR_PART}, "does not exist"),
            ({"topic_code": KafkaError.TOPIC_AUTHORIZATION_FAILED}, "needs the ACL Read"),
            ({"version": 3}, "no version of the request Fetch"),
        ],
    )
    @in_virtual_time
    async def test_a_refusal_ends_the_reading(self, fault, reason):
        cluster = build_cluster()
        vars(cluster).update(fault)
        async with cluster.read() as reading:
            await sleep(CONFIRMATION_SECONDS + 1)
        assert isinstance(reading.error, LogRefused)
        assert reason in str(reading.error)

    @pytest.mark.parametrize(
        ("fault", "known_end", "seconds"),
        [
            ({"is_killed": True}, 0, 0.2),
            ({"is_frozen": True}, 0, 0.2),
            ({"stale_view": (0, 0), "end": 9}, 10, 1.1),
        ],
    )
    @in_virtual_time
    async def test_the_successor_of_a_lost_leader_is_found(self, fault, known_end, seconds):
        cluster = build_cluster()
        async with cluster.read(known_end=lambda: min(known_end, cluster.end)) as reading:
            await sleep(1)
            vars(cluster.brokers[0]).update(fault)
            await sleep(2)
            cluster.elect(1)
            cluster.append()
            await sleep(seconds)
        assert reading.offsets == list(range(10))

    @pytest.mark.parametrize("step", [Step.DNS, Step.TLS, Step.LOGIN])
    @in_virtual_time
    async def test_an_outage_is_logged_once_with_its_step(self, step, caplog):
        caplog.set_level(logging.INFO)
        cluster = build_cluster()
        async with cluster.read() as reading:
            await sleep(1)
            cluster.silent_step = step
            cluster.cut_connections()
            cluster.append()
            await sleep(55)
            cluster.silent_step = None
            await sleep(15)
        assert (reading.position, reading.counters.read_outages) == (10, 1)
        assert caplog.messages == ["the log is unreachable; reading waits", "the log is reachable again"]
        assert step.value in caplog.records[0].detail


class TestZones:
    """Reading from the nearest broker."""

    @pytest.mark.parametrize("is_frozen", [False, True])
    @in_virtual_time
    async def test_a_leader_may_name_a_broker_without_a_zone(self, is_frozen):
        cluster = build_cluster()
        cluster.ignores_zone, cluster.brokers[NEAR_ID].is_frozen = True, is_frozen
        async with cluster.read() as reading:
            await sleep(1)
        assert (reading.position, cluster.brokers[NEAR_ID].fetches == 0) == (9, is_frozen)

    @pytest.mark.parametrize(
        "fault",
        [{"is_killed": True}, {"is_frozen": True}, {"end": 9}, {"end": 3}, {"fetch_code": KafkaError.INVALID_MSG}],
        ids=str,
    )
    @in_virtual_time
    async def test_the_leader_is_read_only_while_the_nearest_broker_fails(self, fault):
        cluster = build_cluster()
        leader, near = cluster.brokers[0], cluster.brokers[NEAR_ID]
        async with cluster.read(zone="a") as reading:
            await sleep(2)
            healthy = dict(vars(near))
            assert near.fetches
            vars(near).update(fault)
            for _ in range(4):
                cluster.append()
                await sleep(1.6)
                assert reading.position == cluster.end
            vars(near).update(healthy)
            await sleep(20)
            leader.fetches = 0
            cluster.append()
            await sleep(1)
        assert (reading.offsets, leader.fetches) == (list(range(14)), 0)

    @in_virtual_time
    async def test_an_open_transaction_is_no_stall(self, caplog):
        cluster = build_cluster()
        cluster.append(producer=1)
        async with cluster.read(zone="a") as reading:
            await sleep(10)
        assert (reading.position, caplog.messages) == (9, [])


@pytest.mark.parametrize("zone", ["", "a"])
class TestDistance:
    """Long round trips and narrow links."""

    @pytest.mark.parametrize("round_trip_seconds", [0.15, 0.6])
    @in_virtual_time
    async def test_a_far_reader_keeps_up_with_a_busy_log(self, zone, round_trip_seconds, caplog):
        cluster = FetchedCluster(round_trip_seconds=round_trip_seconds)
        async with cluster.read(zone=zone) as reading:
            await sleep(30 * round_trip_seconds)
            caplog.clear()
            for _ in range(40):
                cluster.append(1, bytes(100_000))
                await sleep(round_trip_seconds / 4)
                assert cluster.end - reading.position <= 8
        assert (reading.counters.read_errors, caplog.messages) == (0, [])

    @in_virtual_time
    async def test_a_far_replay_needs_few_round_trips(self, zone):
        cluster = build_cluster(100, 1, bytes(100_000), round_trip_seconds=0.15)
        async with cluster.read(zone=zone) as reading:
            await sleep(0.15 * (14 + 5.5))  # 14 to find the leader, to connect, and to see the topic's id
        assert reading.position == 100

    @in_virtual_time
    async def test_a_slow_download_is_no_silence(self, zone, caplog):
        cluster = build_cluster(2, 1, bytes(1_000_000))
        cluster.bytes_per_second = 150_000
        async with cluster.read(zone=zone) as reading:
            await sleep(14)
        assert (reading.position, reading.counters.read_errors, caplog.messages) == (2, 0, [])
