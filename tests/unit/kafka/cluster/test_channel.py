"""The framing of a connection, and its timeout, in virtual time."""

import asyncio

import pytest

from sharedlogkv.kafka.cluster.channel import SILENCE_SECONDS
from tests.support.log.virtual_cluster import Wire, frame, now
from tests.support.virtual_time import in_virtual_time


def build_answer(wire, body=b"answer", number=-1):
    return frame(wire.requests[number][8:12] + body)


@pytest.mark.parametrize("part_bytes", [1, 3, 20, 1000])
@in_virtual_time
async def test_answers_may_arrive_in_parts_and_a_cancelled_request_keeps_its_place(part_bytes):
    wire = Wire()
    sent = [wire.channel.send(0, 0, b"") for _ in range(3)]
    sent[1].cancel()
    data = b"".join(build_answer(wire, b"%d" % number, number) for number in range(3))
    for begin in range(0, len(data), part_bytes):
        wire.channel.data_received(data[begin : begin + part_bytes])
    assert (sent[0].result(), sent[2].result(), wire.channel.is_open) == (b"0", b"2", True)


@pytest.mark.parametrize(
    "data",
    [frame(b"\0\0\0\7"), b"\0\0\0\0\0\0\0\1", b"\xff\0\0\0\0\0\0\1", b"\x7f\0\0\0\0\0\0\1", b"HTTP/1.1 400"],
    ids=["other request", "empty", "negative", "huge", "HTTP"],
)
@in_virtual_time
async def test_any_other_answer_closes_the_connection(data):
    wire = Wire()
    sent = wire.channel.send(0, 0, b"")
    wire.channel.data_received(data)
    assert isinstance(sent.exception(), ConnectionError)
    with pytest.raises(ConnectionError, match="does not fit"):
        wire.channel.send(0, 0, b"")


@pytest.mark.parametrize(
    ("size_bytes", "wait_seconds", "pause_seconds", "extra_seconds"),
    [(100, 0, 0, 0), (1 << 20, 0, 0, 32), (100, 5, 0, 5), (100, 0, 7, 7)],
    ids=["small", "large", "held by the broker", "paused by a quota"],
)
@in_virtual_time
async def test_only_unexplained_silence_closes_a_connection(size_bytes, wait_seconds, pause_seconds, extra_seconds):
    wire = Wire()
    for idle_seconds in (100, 2):
        wire.channel.send(0, 0, b"")
        wire.channel.data_received(build_answer(wire))
        await asyncio.sleep(idle_seconds)
    wire.channel.paused_until = now() + pause_seconds
    with pytest.raises(ConnectionError, match="no answer from b:1 in time"):
        await wire.channel.send(0, 0, bytes(size_bytes), wait_seconds=wait_seconds)
    assert now() == pytest.approx(102 + SILENCE_SECONDS + extra_seconds)


@in_virtual_time
async def test_a_slow_download_is_no_silence():
    wire = Wire()
    sent = wire.channel.send(0, 0, b"")
    for byte in build_answer(wire, bytes(50)):
        await asyncio.sleep(SILENCE_SECONDS - 0.1)
        wire.channel.data_received(bytes([byte]))
    assert sent.result() == bytes(50)


@in_virtual_time
async def test_the_timeout_grows_with_a_slow_answer_and_returns_after_fast_ones():
    wire, timeouts = Wire(), []
    for seconds in (2, 0, 0, 0, 0):
        wire.channel.send(0, 0, b"")
        await asyncio.sleep(seconds)
        wire.channel.data_received(build_answer(wire))
        timeouts.append(wire.channel.timeout_seconds)
    assert (timeouts[0], timeouts[-1]) == (8, SILENCE_SECONDS)
