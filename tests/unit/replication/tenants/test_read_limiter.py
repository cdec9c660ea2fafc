"""`readBytesPerSecond` bounds the bytes that a tenant gets. The tests run in virtual time."""

import asyncio

import pytest

from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES, MemoryBudget
from sharedlogkv_replica.ports.transfers import Room, Transfers

pytestmark = pytest.mark.asyncio

RATE = 10 * LARGE_BYTES


def build_transfers() -> Transfers:
    transfers = Transfers(MemoryBudget())
    transfers.read_limiter.find_limit = {"shop": RATE, "blog": RATE, "loader": 0}.get
    return transfers


async def send(transfers, tenant, *, pieces, piece_bytes=LARGE_BYTES, room=Room.PIECE) -> float:
    """Send pieces as a connection does, and return the time that this took."""
    began_at = asyncio.get_running_loop().time()
    for _ in range(pieces):
        turn = asyncio.Event()
        transfers.add(turn.set, room, tenant)
        await turn.wait()
        transfers.read_limiter.count(piece_bytes, tenant)
    return asyncio.get_running_loop().time() - began_at


@pytest.mark.parametrize("piece_bytes", [LARGE_BYTES, LARGE_BYTES // 4], ids=["large", "small"])
async def test_each_tenant_gets_its_own_rate(piece_bytes):
    transfers, pieces = build_transfers(), 5 * RATE // piece_bytes
    tenants = ("shop", "blog", "loader")
    seconds = await asyncio.gather(*[send(transfers, each, pieces=pieces, piece_bytes=piece_bytes) for each in tenants])
    assert seconds == pytest.approx([4.75, 4.75, 0], abs=0.15)


async def test_a_pause_saves_up_no_bytes():
    transfers = build_transfers()
    await send(transfers, "shop", pieces=1)
    await asyncio.sleep(100)
    assert await send(transfers, "shop", pieces=50) == pytest.approx(4.75, abs=0.15)


async def test_short_answers_can_not_stop_other_work_for_long():
    transfers = build_transfers()
    for _ in range(100_000):
        transfers.read_limiter.count(1000, "shop")
    assert 0 < await send(transfers, "shop", pieces=1) < 0.2


@pytest.mark.parametrize("busy_room", [Room.PIECE, Room.STREAM, Room.TRANSFER])
async def test_endless_work_of_one_kind_leaves_turns_to_the_other_kinds(busy_room):
    transfers = build_transfers()
    busy = asyncio.ensure_future(send(transfers, "shop", pieces=1000, piece_bytes=RATE, room=busy_room))
    await asyncio.sleep(0.1)
    for room in (Room.PIECE, Room.STREAM, Room.TRANSFER):
        assert await send(transfers, "shop", pieces=1, piece_bytes=1, room=room) < len(Room) + 1
    busy.cancel()


async def test_a_short_answer_at_the_end_of_a_wait_begins_no_new_wait():
    transfers = build_transfers()
    transfers.read_limiter.count(RATE, "shop")
    await send(transfers, "shop", pieces=1, piece_bytes=1000)
    assert not transfers.read_limiter.must_wait("shop")


async def test_a_refusal_after_a_long_wait_names_the_limit():
    transfers = build_transfers()
    transfers.read_limiter.count(RATE, "shop")
    assert "readBytesPerSecond" in transfers.explain_wait("shop")
    assert "readBytesPerSecond" not in transfers.explain_wait("blog")
