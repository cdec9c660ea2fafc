"""The request Produce and its answer, compared with aiokafka's encoding, and the faults of its connection."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from aiokafka.protocol import produce as reference
from sharedlogkv_replica.log.kafka.produce import NEWEST_VERSION, OLDEST_VERSION, ProduceProtocol

from tests.support import virtual_time

VERSIONS = range(OLDEST_VERSION, NEWEST_VERSION + 1)
TIMEOUT_SECONDS = 3.0


class Aiokafka(asyncio.Protocol):
    """Records the calls that reach aiokafka's protocol."""

    def __init__(self) -> None:
        self.calls: list[object] = []

    def data_received(self, data: bytes) -> None:
        self.calls.append(data)

    def eof_received(self) -> None:
        self.calls.append("eof")

    def connection_lost(self, exc: Exception | None) -> None:
        self.calls.append("lost")


class Wire(asyncio.Transport):
    """A transport with a `ProduceProtocol` on it."""

    def __init__(self, version: int = NEWEST_VERSION) -> None:
        super().__init__()
        self.aiokafka = Aiokafka()
        self.requests: list[bytes] = []
        self.pauses: list[float] = []
        self.written: list[tuple[int, int]] = []
        self.is_aborted = False
        self._version = version
        self.protocol = ProduceProtocol(
            self,
            name="b:1",
            version=version,
            client_id="mé",
            timeout_seconds=TIMEOUT_SECONDS,
            on_pause=self._note,
            on_written=lambda *written: self.written.append(written),
        )

    def _note(self, seconds: float) -> None:
        self.pauses.append(seconds)

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self.aiokafka

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        del protocol

    def is_closing(self) -> bool:
        return self.is_aborted

    def write(self, data: Any) -> None:
        self.requests.append(data)

    def abort(self) -> None:
        self.is_aborted = True

    def send(self) -> "asyncio.Future[tuple[int, int]]":
        return self.protocol.send("topic", b"batch", 2500)

    def build_answer(self, code: int = 0, offset: int = 7, *, throttle_ms: int = 0, partition: int = 0) -> bytes:
        """Return the answer to the last request."""
        fields = (partition, code, offset, 1234, *([5] if self._version >= 5 else []))
        body = getattr(reference, f"ProduceResponse_v{self._version}")([("topic", [fields])], throttle_ms).encode()
        return frame(self.requests[-1][8:12] + body)


def frame(message: bytes) -> bytes:
    return len(message).to_bytes(4) + message


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.asyncio
async def test_requests_have_the_bytes_of_aiokafkas_encoding(version: int) -> None:
    wire = Wire(version)
    for topic, batch, timeout_ms in (("topic", b"one", 2500), ("topic", bytes(70_000), 2500), ("other", b"x", 9)):
        wire.protocol.send(topic, batch, timeout_ms)
        request = getattr(reference, f"ProduceRequest_v{version}")(None, -1, timeout_ms, [(topic, [(0, batch)])])
        header = request.build_request_header(correlation_id=int.from_bytes(wire.requests[-1][8:12]), client_id="mé")
        assert wire.requests[-1] == frame(header.encode() + request.encode())
        wire.protocol.data_received(wire.build_answer())
    assert len({request[8:12] for request in wire.requests}) == 3


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("part_bytes", [1, 3, 20, 1000])
@pytest.mark.asyncio
async def test_an_answer_may_arrive_in_parts(version: int, part_bytes: int) -> None:
    wire = Wire(version)
    for code, offset, throttle_ms in ((0, 1 << 40, 0), (47, -1, 1500), (-1, -1, 0)):
        sent, answer = wire.send(), wire.build_answer(code, offset, throttle_ms=throttle_ms)
        for begin in range(0, len(answer), part_bytes):
            assert not sent.done()
            wire.protocol.data_received(answer[begin : begin + part_bytes])
        assert sent.result()[:2] == (code, offset)
    assert (wire.pauses, wire.aiokafka.calls) == ([0, 1.5, 0], [])


@pytest.mark.parametrize(
    "build",
    [
        lambda wire: frame((1).to_bytes(4) + wire.build_answer()[8:]),
        lambda wire: wire.build_answer(partition=1),
        lambda wire: wire.build_answer() + b"x",
        lambda wire: frame(wire.build_answer()[4:30]),
        lambda wire: frame(wire.build_answer()[4:12] + b"\xff" * 40),
        lambda _: frame(b""),
        lambda _: b"\xff" * 4,
        lambda _: b"HTTP/1.1 400",
    ],
    ids=["other request", "other partition", "too long", "too short", "no topic name", "empty", "negative", "huge"],
)
@pytest.mark.asyncio
async def test_any_other_answer_closes_the_connection(build: Callable[[Wire], bytes]) -> None:
    wire = Wire()
    sent = wire.send()
    wire.protocol.data_received(build(wire))
    assert isinstance(sent.exception(), ConnectionError)
    assert wire.is_aborted


@pytest.mark.parametrize("end", ["eof", "lost"])
@pytest.mark.asyncio
async def test_aiokafka_gets_its_own_answers_and_the_end_of_the_connection(end: str) -> None:
    wire = Wire()
    wire.protocol.data_received(b"metadata")
    sent = wire.send()
    wire.protocol.eof_received() if end == "eof" else wire.protocol.connection_lost(None)
    assert isinstance(sent.exception(), ConnectionError)
    assert wire.aiokafka.calls == [b"metadata", end]
    with pytest.raises(ConnectionError, match="closed"):
        wire.send()


@pytest.mark.asyncio
async def test_no_batch_follows_one_that_was_cancelled_without_an_answer() -> None:
    wire = Wire()
    wire.send().cancel()
    with pytest.raises(ConnectionError):
        wire.send()
    assert (len(wire.requests), wire.is_aborted) == (1, True)


def test_each_batch_has_the_full_timeout_and_an_idle_connection_stays() -> None:
    async def main() -> None:
        wire, loop = Wire(), asyncio.get_running_loop()
        for idle_seconds in (10, 0, 0):
            wire.send()
            await asyncio.sleep(TIMEOUT_SECONDS - 1)
            wire.protocol.data_received(wire.build_answer())
            await asyncio.sleep(idle_seconds)
        sent_at = loop.time()
        with pytest.raises(ConnectionError, match="no answer from b:1 in time"):
            await wire.send()
        assert (loop.time() - sent_at, wire.is_aborted) == (TIMEOUT_SECONDS, True)

    virtual_time.run(main())
