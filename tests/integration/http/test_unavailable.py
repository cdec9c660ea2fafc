"""Responses of a replica that is not ready, is read-only, or cannot reach the log."""

import asyncio

import pytest

from sharedlogkv_replica.core.health.readiness import Readiness, Reason
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.replication.follow import open_transaction
from tests.support.eventually import eventually
from tests.support.log.memory import Fault
from tests.support.replica.http import serving

pytestmark = pytest.mark.asyncio
LINEARIZABLE = "?consistency=linearizable"


async def test_every_data_request_gets_503_while_the_replica_is_not_ready() -> None:
    async with serving(ready=False) as service:
        for method, target in [("GET", "/v1/kv/a"), ("PUT", "/v1/kv/a"), ("DELETE", "/v1/kv/a"), ("GET", "/v1/kv")]:
            reply = await service.ask(method, target, body=b"1" if method == "PUT" else None)
            assert (reply.problem, reply.header("retry-after")) == ("not-ready", "1")
            assert service.replica.readiness.message in str(reply.json["detail"])
        assert (await service.ask("GET", "/v1/openapi.yaml")).status == 200
        assert (await service.ask("GET", "/v1/kv/%00A")).problem == "key-reserved"


async def test_a_map_that_is_not_complete_is_not_read() -> None:
    async with serving() as service:
        await service.put("a", b"1")
        client = await service.connect()
        assert (await client.ask("GET", "/v1/kv/a")).status == 200
        service.replica.state.readiness = Readiness(False, Reason.REPLAYING, "as in a replay")
        assert (await client.ask("GET", "/v1/kv/a")).problem == "not-ready"


async def test_waiting_reads_get_not_ready_when_the_log_is_replaced() -> None:
    async with serving(read_timeout_seconds=20) as service:
        await service.put("a", b"1")
        client = await service.connect()
        asking = asyncio.create_task(client.ask("GET", "/v1/kv/a", slkv_token=service.next_token(ahead=5)))
        await eventually(lambda: service.rules.counters.read_waits == 1)
        service.broker.recreate()
        assert (await asking).problem == "not-ready"
        assert (await client.ask("GET", "/v1/kv/a")).body == b"1"


async def test_a_read_only_replica_takes_no_write() -> None:
    async with serving(write_mode=WriteMode.READ_ONLY) as service:
        for method in ("PUT", "DELETE"):
            assert (await service.ask(method, "/v1/kv/a", body=b"1")).problem == "read-only"
        await service.put("a", b"1")
        assert (await service.ask("GET", "/v1/kv/a")).body == b"1"


@pytest.mark.parametrize(
    ("fault", "problem"),
    [
        (Fault.UNREACHABLE, "log-unavailable"),
        (Fault.REQUEST_LOST, "outcome-unknown"),
        (Fault.RESPONSE_LOST, "outcome-unknown"),
        (Fault.WRITE_REFUSED, "log-unavailable"),
    ],
)
@pytest.mark.idle_time
async def test_a_write_that_fails_says_whether_it_may_have_happened(fault: Fault, problem: str) -> None:
    async with serving(write_timeout_seconds=3) as service:  # the log's error has a tenth of this time to arrive
        await service.put("a", b"1")
        client = await service.connect()
        service.broker.fault = fault
        reply = await client.ask("PUT", "/v1/kv/a", body=b"2")
        assert reply.problem == problem
        assert reply.header("retry-after") == ("1" if problem == "log-unavailable" else None)
        assert (await client.ask("GET", "/v1/kv/missing")).problem == "key-not-found"
        service.broker.fault = None
        assert (await client.ask("PUT", "/v1/kv/a", body=b"3")).status == 204
        assert (await client.ask("GET", "/v1/kv/a" + LINEARIZABLE)).body == b"3"


@pytest.mark.idle_time
async def test_a_linearizable_read_without_the_log_fails_in_time() -> None:
    async with serving(read_timeout_seconds=0.2, write_timeout_seconds=0.4) as service:
        await service.put("a", b"1")
        client = await service.connect()
        service.broker.fault = Fault.UNREACHABLE
        assert (await client.ask("GET", "/v1/kv/a" + LINEARIZABLE)).problem in ("read-timeout", "log-unavailable")
        assert (await client.ask("GET", "/v1/kv/a")).body == b"1"


@pytest.mark.idle_time
async def test_requests_that_wait_for_a_transaction_of_another_program_say_so(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(open_transaction, "STALL_SECONDS", 0.0)
    async with serving(write_mode=WriteMode.LEADER, read_timeout_seconds=0.2, write_timeout_seconds=0.2) as service:
        service.broker.begin_transaction([Entry(b"foreign", b"1")])
        assert (await service.ask("PUT", "/v1/kv/a", body=b"1")).status == 204
        await eventually(lambda: service.replica.follower.open_transaction.seconds)
        write = await service.ask("PUT", "/v1/kv/a", body=b"2")
        read = await service.ask("GET", "/v1/kv/a" + LINEARIZABLE)
        assert (write.problem, read.problem) == ("log-unavailable", "read-timeout")
        for reply in (write, read):
            assert "another program has an open transaction" in str(reply.json["detail"])
        assert "open transaction" in service.replica.readiness.message
        service.broker.end_transaction(commit=False)
        assert (await service.ask("PUT", "/v1/kv/a", body=b"3")).status == 204
