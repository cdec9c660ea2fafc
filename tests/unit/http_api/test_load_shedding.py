"""Load shedding: a share of the reads is refused, on the fast path and on the full one."""

import asyncio
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from sharedlogkv_replica.app import App
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.http_server.messages import Deferred, PendingResponse, Request, Response
from sharedlogkv_replica.log.memory import MemoryLog
from tests.support.eventually import eventually
from tests.support.log.memory import MemoryBroker
from tests.support.replica.app import build_app
from tests.support.replica.transactions import put

pytestmark = pytest.mark.asyncio


class Served:
    """A replica that has `key`, and its handler."""

    def __init__(self, app: App) -> None:
        self.replica, self.service = app.replica, app.service
        self.counters, self.handler = app.data.state.counters, app.data.state.handler

    def shed(self, share: float) -> None:
        """Refuse that share of the reads from now on."""
        self.replica.load_shedder.share = share

    def read(self, target: bytes = b"/v1/kv/key") -> int:
        """Return the status of the response on the full path."""
        answer = self.handler.route(Request(b"GET", target))()
        if isinstance(answer, Deferred):
            answer = answer.make()
        assert isinstance(answer, Response)
        return answer.status


@pytest_asyncio.fixture
async def served() -> AsyncIterator[Served]:
    broker = MemoryBroker()
    broker.append([Entry(b"key", b"value")])
    log = MemoryLog(broker)
    app = build_app(log)
    replica = app.replica
    task = asyncio.create_task(replica.run())
    await eventually(lambda: replica.readiness.ready, what="Ready")
    yield Served(app)
    task.cancel()
    await asyncio.wait([task])
    await log.close()


async def test_normally_every_read_is_answered(served: Served) -> None:
    for _ in range(10):
        answer = served.handler.fast_get(b"/v1/kv/key", Request())
        assert answer is not None
        assert answer.startswith(b"HTTP/1.1 200 ")


async def test_the_fast_path_refuses_reads_with_a_complete_response(served: Served) -> None:
    served.shed(0.5)
    answers = [served.handler.fast_get(b"/v1/kv/key", Request()) or b"" for _ in range(10)]
    refusals = [answer for answer in answers if answer.startswith(b"HTTP/1.1 503 ")]
    assert len(refusals) == 5
    head, _, body = refusals[0].partition(b"\r\n\r\n")
    assert b"Retry-After: 1" in head
    assert b"Content-Length: %d" % len(body) in head
    assert b"problems/overloaded" in body
    assert (served.service.counters.shed_reads, served.counters.fast_gets) == (5, 5)
    assert sorted(served.counters.requests()) == [("GET", "2xx", 5), ("GET", "5xx", 5)]
    assert served.service.counters.count_served(served.counters.count_responses()) == 5
    served.shed(0.0)
    assert (served.handler.fast_get(b"/v1/kv/key", Request()) or b"").startswith(b"HTTP/1.1 200 ")


@pytest.mark.parametrize("target", [b"/v1/kv/key", b"/v1/kv/no-such-key", b"/v1/kv?prefix=k", b"/v1/kv"])
async def test_the_full_path_refuses_the_same_share(served: Served, target: bytes) -> None:
    served.shed(0.5)
    statuses = [served.read(target) for _ in range(10)]
    assert statuses.count(503) == 5
    assert served.service.counters.shed_reads == 5


async def test_the_fast_path_does_not_answer_a_target_that_may_be_malformed(served: Served) -> None:
    await served.replica.write(put(b"key HTTP/1.1\r\n", b"value"))
    served.shed(1.0)
    assert served.handler.fast_get(b"/v1/kv/key HTTP/1.1\r\n", Request()) is None
    assert served.service.counters.shed_reads == 0


async def test_writes_and_the_api_description_are_never_refused(served: Served) -> None:
    served.shed(1.0)
    written = served.handler.route(Request(b"PUT", b"/v1/kv/key", body=b"v"))()
    assert isinstance(written, PendingResponse)
    await eventually(written.future.done)
    response = written.finish(Request(b"PUT"), written)
    assert isinstance(response, Response)
    assert response.status == 204
    assert served.read(b"/v1/openapi.yaml") == 200
