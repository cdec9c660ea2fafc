"""A tenant that uses up its share of the memory for transfers holds back only its own requests."""

import pytest

from sharedlogkv_replica.ports.transfers import Room
from tests.support.eventually import eventually
from tests.support.replica.http import request
from tests.support.replica.scripted_connection import bodies
from tests.support.replica.transfers import has_long_work
from tests.support.replica.transport import RecordingTransport
from tests.unit.http_api.test_transfers import MIB, PAGE, RESULT, Client, Port

pytestmark = pytest.mark.asyncio

UPLOAD = request("PUT", "/now", body=bytes(MIB))


async def send(port: Port, tenant: str, data: bytes, *, count: int = 1, is_stalled: bool = False) -> list[Client]:
    """Send `data` on new connections of a tenant, and wait until the port has done all that it can."""
    clients = []
    for _ in range(count):
        connection = port.server.connect()
        clients.append(Client(connection, RecordingTransport(connection)))
        clients[-1].transport.is_stalled, connection.session.tenant = is_stalled, tenant
        connection.data_received(data)
    await eventually(lambda: not has_long_work(port.transfers))
    return clients


async def test_unread_responses_hold_back_and_end_only_the_connections_of_their_tenant() -> None:
    port = Port(32 * MIB)
    [slow] = await send(port, "quiet", PAGE, is_stalled=True)
    flood = await send(port, "flood", PAGE, count=40, is_stalled=True)
    assert 26 <= sum(bool(client.transport.buffered_bytes) for client in flood) <= 28
    [refused] = await send(port, "flood", UPLOAD[:-1])
    assert b"the user 'flood' has used up its share" in refused.transport.output
    assert [(await send(port, "other", data))[0].status for data in (PAGE, UPLOAD)] == [b"200", b"200"]
    port.end_slow_holders()
    assert flood[0].transport.closed
    slow.transport.release()
    await eventually(lambda: slow.transport.output.endswith(bytes(MIB)))


async def test_input_that_overdraws_the_budget_ends_its_own_tenants_connections() -> None:
    port = Port(32 * MIB)
    [slow] = await send(port, "quiet", PAGE, is_stalled=True)
    head, body = UPLOAD[:-MIB], UPLOAD[-MIB:]
    flood = await send(port, "flood", request("GET", "/later") + head, count=50)
    for client in flood:
        client.connection.data_received(body)
    assert not slow.transport.closed
    assert port.budget.transfer_bytes <= 41 * MIB
    [page] = await send(port, "other", PAGE)
    assert bodies(page.transport.output) == [bytes(MIB)]


async def test_a_reservation_of_any_size_holds_back_only_its_tenant() -> None:
    port = Port(32 * MIB)
    port.transfers.reserve(1000 * MIB, "flood")
    await send(port, "flood", RESULT)
    assert not port.handler.pending
    await send(port, "other", RESULT)
    assert len(port.handler.pending) == 1
    assert port.transfers.has_room(Room.RESERVATION, "")


async def test_tenants_take_turns_at_long_work() -> None:
    port, done = Port(), []
    for tenant in ["flood"] * 100 + ["quiet"]:
        port.transfers.add(lambda tenant=tenant: done.append(tenant), Room.TRANSFER, tenant)
    await eventually(lambda: len(done) == 101)
    assert done.index("quiet") == 1


async def test_the_memory_of_a_connection_moves_to_the_tenant_of_its_latest_request() -> None:
    port = Port(32 * MIB)
    clients = await send(port, "flood", PAGE, count=40, is_stalled=True)
    for client in clients:
        client.connection.session.tenant = "other"
        client.transport.release()
    await eventually(lambda: all(client.status == b"200" for client in clients) and not port.budget.transfer_bytes)
    assert (port.transfers._held.total, port.transfers._claimed.total) == (0, 0)
