"""Token and lag in the header of a response."""

import asyncio
import re
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from sharedlogkv_replica.aio.completion import CompletionQueue
from sharedlogkv_replica.core.access.access_policy import ANONYMOUS
from sharedlogkv_replica.core.records import Entry, Position, Revision
from sharedlogkv_replica.http_api.state_headers import lag_header, later, state_headers
from sharedlogkv_replica.http_api.writes import WriteEndpoints
from sharedlogkv_replica.http_server.messages import Request, Response
from sharedlogkv_replica.log.memory import MemoryLog
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.service.clock import CoarseClock
from sharedlogkv_replica.service.read_waits import ReadOptions
from sharedlogkv_replica.service.service import Service
from sharedlogkv_replica.service.state import StoreState
from tests.support.eventually import eventually
from tests.support.log.memory import Fault, MemoryBroker
from tests.support.replica.access import open_guard
from tests.support.replica.app import build_replica
from tests.support.replica.transactions import put, written

pytestmark = pytest.mark.asyncio


@pytest_asyncio.fixture
async def broker() -> MemoryBroker:
    return MemoryBroker()


@pytest_asyncio.fixture
async def replica(broker: MemoryBroker) -> AsyncIterator[Replica]:
    """A replica that follows a log without records."""
    log = MemoryLog(broker)
    replica = build_replica(log, name="r", value_limit_bytes=1024)
    task = asyncio.create_task(replica.run())
    await eventually(lambda: replica.readiness.ready, what="Ready")
    yield replica
    task.cancel()
    await asyncio.wait([task])
    await log.close()


@pytest.mark.parametrize(
    ("sent", "revision"),
    [
        (None, 5),
        (b"log:4", 5),
        (b"log:5", 5),
        (b"log:6", 6),
        (b"gol:6", 5),
        (b"log:6, log:7", 5),
        (b"log:0:6", 5),
        (b"log", 5),
        (b"\xff", 5),
        (b"", 5),
    ],
)
async def test_the_higher_of_two_revisions_of_the_same_log_counts(sent: bytes | None, revision: int) -> None:
    assert later(Revision(5), sent, "log") == revision


async def test_the_token_is_the_later_one_of_the_map_and_the_request(replica: Replica, broker: MemoryBroker) -> None:
    broker.append([Entry(b"k", b"v")] * 3)
    await eventually(lambda: replica.position == 3)
    prefix = f"{broker.log_id}:"
    for sent, revision in ((None, 3), (f"{prefix}2", 3), (f"{prefix}7", 7), ("other:7", 3)):
        lines = state_headers(StoreState(replica), None if sent is None else sent.encode())
        assert lines == f"SLKV-Token: {prefix}{revision}\r\nSLKV-Lag-Ms: 0\r\n".encode()


async def test_the_token_of_an_empty_log_has_revision_0(replica: Replica) -> None:
    assert state_headers(StoreState(replica)) == f"SLKV-Token: {replica.log_id}:0\r\nSLKV-Lag-Ms: 0\r\n".encode()


async def test_a_replica_without_a_map_has_no_state(replica: Replica, broker: MemoryBroker) -> None:
    broker.append([Entry(b"k", b"v")])
    await eventually(lambda: replica.position == 1)
    broker.fault = Fault.UNREACHABLE
    replica.follower.drop_map("the test says so")
    await eventually(lambda: not replica.readiness.ready)
    assert state_headers(StoreState(replica)) == lag_header(StoreState(replica)) == b""


async def test_the_lag_in_the_response_to_a_write_is_at_most_one_tick_old(
    replica: Replica, monkeypatch: pytest.MonkeyPatch
) -> None:
    done = PendingWrite(put(b"k", b""), 0.0, CompletionQueue())
    done.set_result(written(99))
    monkeypatch.setattr(replica, "write", lambda _: done)
    replica.state.parts.lag.observe_end(Position(100), asked_at_ms=0)
    clock = CoarseClock()
    writes = WriteEndpoints(Service(replica, guard=open_guard(clock), read_defaults=ReadOptions(1.0)))

    def write() -> int:
        request = Request(b"PUT", b"/v1/kv/k")
        request.caller = ANONYMOUS
        pending = writes.route(request, b"", b"k")()
        response = pending.finish(request, pending)
        assert isinstance(response, Response)
        found = re.search(rb"SLKV-Lag-Ms: (\d+)", response.headers)
        assert found is not None
        return int(found[1])

    def write_after_a_tick() -> int:
        clock.tick()
        return write()

    first = write()
    assert first > 0
    await eventually(lambda: write_after_a_tick() > first)
