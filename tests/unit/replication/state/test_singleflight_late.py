"""Requests that overtake late ones, in virtual time."""

import asyncio

from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.errors import LogUnavailable
from sharedlogkv_replica.replication.state.singleflight import LATE_SECONDS, Singleflight
from sharedlogkv_replica.replication.state.waiters import Waiters
from tests.support import virtual_time
from tests.unit.replication.state.test_singleflight import ScriptedRequests


def test_late_requests_are_overtaken_up_to_the_limit_and_answer_only_their_own_reads() -> None:
    async def main() -> None:
        requests, reads = ScriptedRequests(), []
        singleflight = Singleflight(requests.ask, Waiters("offset", lambda: 7), late_limit=2)
        for _ in range(5):
            reads.append(singleflight.join(timeout_seconds=60))
            await asyncio.sleep(0.9 * LATE_SECONDS)
        await asyncio.sleep(1)
        assert len(requests.answers) == 3
        for number, done in ((1, [1]), (0, [0, 1]), (2, [0, 1, 2]), (3, [0, 1, 2, 3, 4])):
            requests.answers[number].set_result(Offset(7))
            await asyncio.sleep(1)
            assert [index for index, read in enumerate(reads) if read.done()] == done

    virtual_time.run(main())


def test_a_patient_read_asks_again_after_its_late_request_has_failed() -> None:
    async def main() -> None:
        requests = ScriptedRequests()
        singleflight = Singleflight(requests.ask, Waiters("offset", lambda: 7), late_limit=2)
        read = singleflight.join(timeout_seconds=60, is_patient=True)
        await asyncio.sleep(1)
        requests.answers[0].set_exception(LogUnavailable("no broker"))
        await asyncio.sleep(1)
        requests.answers[1].set_result(Offset(7))
        await read

    virtual_time.run(main())
