"""Replicas and unauthenticated connections on real sockets, with secrets in files."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.core.writes.transactions import RequestId, Transaction
from sharedlogkv_replica.errors import NoLeader, OutcomeUnknown, PeerFault
from sharedlogkv_replica.peers.counters import PeerCounters
from sharedlogkv_replica.peers.handshake import IdentityProvider
from sharedlogkv_replica.peers.limits import PeerLimits
from sharedlogkv_replica.peers.messages import encode_frame, frame_limit_bytes
from sharedlogkv_replica.peers.remote_leader import PeerConnector
from sharedlogkv_replica.peers.server import PeerServer
from sharedlogkv_replica.peers.server_state import PeerServerState
from sharedlogkv_replica.replication.leadership.leader import PeerReport
from sharedlogkv_replica.replication.leadership.write_router import WriteRouter, WriteRouterLimits
from tests.support.eventually import eventually
from tests.support.replica import transactions
from tests.support.replica.peers import LOG, SECRET, VALUE_LIMIT_BYTES, ScriptedLeader, led_by
from tests.support.replica.transactions import is_written, key_of, repeated, written

pytestmark = pytest.mark.asyncio

PATIENT = PeerLimits(handshake_seconds=60, idle_ticks=60, last_backoff_seconds=0.1)
QUICK = PeerLimits(handshake_seconds=0.2, tick_seconds=0.05, idle_ticks=10, last_backoff_seconds=0.1)


@pytest.fixture
def secret_file(tmp_path: Path) -> Path:
    """The secret that all replicas share."""
    file = tmp_path / "secret"
    file.write_bytes(SECRET)
    return file


class Leader:
    """A replica that leads, on a port of this machine."""

    def __init__(self, secret_file: Path, *, limits: PeerLimits = PATIENT) -> None:
        self.service = ScriptedLeader()
        self._secret_file = secret_file
        self._limits = limits
        self.server: PeerServer
        self.port = 0

    async def start(self) -> None:
        """Listens; at the same port when it did before."""
        state = PeerServerState(
            self.service,
            on_report=self.service.note_peer,
            identify=IdentityProvider("leader", lambda: LOG, self._secret_file),
            frame_limit_bytes=frame_limit_bytes(VALUE_LIMIT_BYTES),
            limits=self._limits,
            counters=PeerCounters(),
        )
        self.server = PeerServer(state)
        await self.server.listen("127.0.0.1", self.port)
        self.port = self.server.port

    @property
    def address(self) -> str:
        """Where it listens."""
        return f"127.0.0.1:{self.port}"

    @property
    def failures(self) -> dict[PeerFault, int]:
        """Whom it refused."""
        return dict(self.server.state.counters.failures)


@asynccontextmanager
async def leading(secret_file: Path, *, limits: PeerLimits = PATIENT) -> AsyncIterator[Leader]:
    leader = Leader(secret_file, limits=limits)
    await leader.start()
    try:
        yield leader
    finally:
        await leader.server.stop(timeout_seconds=0)


@asynccontextmanager
async def follower(
    secret_file: Path, *, timeout_seconds: float = 10, log_id: str = LOG, limits: PeerLimits = PATIENT
) -> AsyncIterator[WriteRouter]:
    connector = PeerConnector(
        IdentityProvider("follower", lambda: log_id, secret_file),
        lambda: PeerReport(Position(7), is_eligible=True),
        limits=limits,
    )
    router = WriteRouter(ScriptedLeader(), WriteRouterLimits(timeout_seconds), connect=connector.connect_to)
    try:
        yield router
    finally:
        router.close()
        await connector.close()


def put(n: int, *, size: int = 10) -> Transaction:
    return transactions.put(b"key-%d" % n, bytes(size), request=RequestId(f"id-{n}", "print"))


async def ended(reader: asyncio.StreamReader) -> None:
    """Returns once the other end has closed or reset the connection."""
    try:
        async with asyncio.timeout(10):
            while await reader.read(1 << 16):
                pass
    except ConnectionError:
        pass


async def test_a_thousand_clients_at_each_of_two_followers_write_at_once(secret_file: Path) -> None:
    async with (
        leading(secret_file) as leader,
        follower(secret_file, timeout_seconds=30) as one,
        follower(secret_file, timeout_seconds=30) as two,
    ):
        for router in (one, two):
            router.set_leader(led_by(leader.address))
        writes = [router.write(put(n)) for n, router in enumerate([one, two] * 1_000)]
        results = await asyncio.gather(*writes)
        assert sorted(result.revision for result in results if is_written(result)) == list(range(1, 2_001))
        assert leader.server.state.counters.connections == 2


async def test_large_values_pass_both_ways_of_pressure(secret_file: Path) -> None:
    async with leading(secret_file) as leader, follower(secret_file, timeout_seconds=30) as router:
        router.set_leader(led_by(leader.address))
        results = await asyncio.gather(*(router.write(put(n, size=1 << 20)) for n in range(60)))
        assert len({result.revision for result in results if is_written(result)}) == 60
        assert set(leader.service.taken) == {put(n, size=1 << 20) for n in range(60)}


async def test_writes_that_need_several_frames_are_all_sent_without_a_tick(secret_file: Path) -> None:
    limits = PeerLimits(handshake_seconds=60, tick_seconds=3600)
    async with leading(secret_file, limits=limits) as leader, follower(secret_file, limits=limits) as router:
        router.set_leader(led_by(leader.address))
        assert await router.write(put(0)) == written(1)
        results = await asyncio.gather(*(router.write(put(n, size=1 << 20)) for n in (1, 2, 3)))
        assert results == [written(2), written(3), written(4)]


async def test_a_leader_that_comes_back_at_its_address_gets_what_waited(secret_file: Path) -> None:
    async with leading(secret_file) as leader, follower(secret_file) as router:
        router.set_leader(led_by(leader.address))
        assert await router.write(put(0)) == written(1)
        await leader.server.stop(timeout_seconds=0)
        write = router.write(put(1))
        await asyncio.sleep(0)
        await leader.start()
        assert await write == written(2)


async def test_a_connection_that_is_lost_under_way_costs_a_write_without_an_id_its_outcome(secret_file: Path) -> None:
    async with leading(secret_file) as leader, follower(secret_file) as router:
        leader.service.keeps = True
        router.set_leader(led_by(leader.address))
        with_id, without = router.write(put(0)), router.write(transactions.put(b"k", b"v"))
        await eventually(lambda: len(leader.service.kept) == 2)
        await leader.server.stop(timeout_seconds=0)
        leader.service.release()
        leader.service.keeps = False
        await leader.start()
        with pytest.raises(OutcomeUnknown):
            await without
        assert await with_id == repeated(1)


async def test_a_new_secret_is_taken_up_without_a_restart(secret_file: Path) -> None:
    async with leading(secret_file) as leader, follower(secret_file) as router:
        router.set_leader(led_by(leader.address))
        await router.write(put(0))
        await asyncio.to_thread(secret_file.write_bytes, b"the next secret, as good as the last one")
        await router.write(put(1))
        async with follower(secret_file) as late:
            late.set_leader(led_by(leader.address))
            assert await late.write(put(2)) == written(3)
        assert leader.failures == {}


async def test_a_follower_with_another_secret_writes_nothing_and_stands_in_nobody_s_way(
    secret_file: Path, tmp_path: Path
) -> None:
    other = tmp_path / "other"
    other.write_bytes(b"another secret, as good as the first one")
    async with (
        leading(secret_file) as leader,
        follower(other, timeout_seconds=0.5) as impostor,
        follower(secret_file) as honest,
    ):
        for router in (impostor, honest):
            router.set_leader(led_by(leader.address))
        refused = impostor.write(put(0))
        assert await honest.write(put(1)) == written(1)
        with pytest.raises(NoLeader):
            await refused
        assert leader.service.taken == [put(1)]


@pytest.mark.idle_time
async def test_a_follower_of_another_log_is_refused_and_counted(secret_file: Path) -> None:
    async with leading(secret_file) as leader, follower(secret_file, timeout_seconds=0.3, log_id="other") as lost:
        lost.set_leader(led_by(leader.address))
        with pytest.raises(NoLeader):
            await lost.write(put(0))
        assert set(leader.failures) == {PeerFault.LOG}
        assert leader.service.taken == []


@pytest.mark.parametrize(
    ("said", "fault"),
    [
        (b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", PeerFault.OVERSIZE),
        (bytes(64), PeerFault.MALFORMED),
        (encode_frame(bytes(1 << 20)), PeerFault.OVERSIZE),
        (b"", PeerFault.TIMEOUT),
    ],
    ids=["http", "zeros", "a large frame", "nothing"],
)
@pytest.mark.idle_time
async def test_an_unauthenticated_connection_is_refused(secret_file: Path, said: bytes, fault: PeerFault) -> None:
    async with leading(secret_file, limits=QUICK) as leader, follower(secret_file) as router:
        router.set_leader(led_by(leader.address))
        await router.write(put(0))
        reader, producer = await asyncio.open_connection("127.0.0.1", leader.port)
        producer.write(said)
        await ended(reader)
        producer.close()
        assert leader.failures == {fault: 1}
        assert await router.write(put(1)) == written(2)


async def test_what_was_recorded_of_a_connection_opens_no_other(secret_file: Path) -> None:
    recorded = bytearray()

    async def record(from_follower: asyncio.StreamReader, to_follower: asyncio.StreamWriter) -> None:
        """Stands in between, and passes everything on."""
        from_leader, to_leader = await asyncio.open_connection("127.0.0.1", leader.port)

        async def pass_on(source: asyncio.StreamReader, sink: asyncio.StreamWriter, copy: bytearray) -> None:
            while data := await source.read(1 << 16):
                copy += data
                sink.write(data)
            sink.close()

        async with asyncio.TaskGroup() as both:
            both.create_task(pass_on(from_follower, to_leader, recorded))
            both.create_task(pass_on(from_leader, to_follower, bytearray()))

    async with (
        leading(secret_file) as leader,
        await asyncio.start_server(record, "127.0.0.1", 0) as between,
        follower(secret_file) as router,
    ):
        router.set_leader(led_by(f"127.0.0.1:{between.sockets[0].getsockname()[1]}"))
        assert await router.write(put(0)) == written(1)
        reader, producer = await asyncio.open_connection("127.0.0.1", leader.port)
        producer.write(recorded)
        await ended(reader)
        producer.close()
        assert leader.failures == {PeerFault.SECRET: 1}
        assert leader.service.taken == [put(0)]


@pytest.mark.idle_time
async def test_a_peer_that_hangs_is_cut_and_the_others_go_on(secret_file: Path) -> None:
    async with leading(secret_file, limits=QUICK) as leader, follower(secret_file) as router:
        router.set_leader(led_by(leader.address))
        await router.write(put(0))
        silent = socket.create_connection(("127.0.0.1", leader.port))
        try:
            await eventually(lambda: leader.failures.get(PeerFault.TIMEOUT) == 1)
        finally:
            silent.close()
        assert await router.write(put(1)) == written(2)


@pytest.mark.idle_time
async def test_a_leader_that_answers_nothing_is_left_for_the_next_one(secret_file: Path) -> None:
    accepted: list[asyncio.StreamWriter] = []

    async def hang(reader: asyncio.StreamReader, producer: asyncio.StreamWriter) -> None:
        accepted.append(producer)
        await ended(reader)
        producer.close()

    async with (
        await asyncio.start_server(hang, "127.0.0.1", 0) as hung,
        leading(secret_file) as leader,
        follower(secret_file, limits=QUICK) as router,
    ):
        router.set_leader(led_by(f"127.0.0.1:{hung.sockets[0].getsockname()[1]}"))
        write = router.write(put(0))
        await eventually(lambda: len(accepted) >= 2)
        router.set_leader(led_by(leader.address, term=2))
        assert await write == written(1)


async def test_a_leader_that_stops_asks_its_followers_to_go_and_loses_none_of_their_writes(secret_file: Path) -> None:
    async with leading(secret_file) as old, leading(secret_file) as new, follower(secret_file) as router:
        router.set_leader(led_by(old.address))
        old.service.keeps = True
        writes = [router.write(transactions.put(b"key-%d" % n, b"v")) for n in range(100)]
        await eventually(lambda: len(old.service.kept) == 100)
        stopping = asyncio.create_task(old.server.stop(timeout_seconds=10))
        late = router.write(transactions.put(b"late", b"v"))
        await asyncio.sleep(0)
        old.service.release()
        await asyncio.gather(*writes)
        await stopping
        last = router.write(transactions.put(b"last", b"v"))
        await asyncio.sleep(0)
        assert not last.done()
        router.set_leader(led_by(new.address, term=2))
        assert is_written(await late)
        assert is_written(await last)
        taken = [key_of(write) for service in (old.service, new.service) for write in service.taken]
        assert taken.count(b"late") == 1, "by the old one if it left before the goodbye was read, else by the new"
        assert [key_of(write) for write in new.service.taken][-1] == b"last"
