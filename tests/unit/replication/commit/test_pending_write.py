"""A pending write: its size and its callbacks."""

import asyncio

import pytest

from sharedlogkv_replica.aio.completion import CompletionQueue
from sharedlogkv_replica.core.writes.transactions import REQUEST_ID_LIMIT_BYTES, RequestId
from sharedlogkv_replica.errors import NoLeader, ReplicaError
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from tests.support.log.memory import MemoryBroker
from tests.support.log.slow_log import SlowLog
from tests.support.replica.owned_store import await_owner, owned_replica
from tests.support.replica.transactions import is_written, put, written

pytestmark = pytest.mark.asyncio


async def test_the_first_error_ends_a_write_without_a_failure_callback() -> None:
    pending = PendingWrite(put(b"k", b"v"), 0.0, CompletionQueue())
    pending.fail_attempt(NoLeader("no replica leads"))
    pending.fail_attempt(NoLeader("a second error is ignored"))
    assert str(pending.exception()) == "no replica leads"


async def test_a_failed_attempt_calls_the_failure_callback_and_does_not_end_the_write() -> None:
    attempts: list[tuple[PendingWrite, ReplicaError]] = []
    pending = PendingWrite(
        put(b"k", b"v"), 0.0, CompletionQueue(), lambda write, error: attempts.append((write, error))
    )
    error = NoLeader("no replica leads")
    pending.fail_attempt(error)
    assert attempts == []
    await asyncio.sleep(0)
    assert attempts == [(pending, error)]
    assert not pending.done()
    pending.set_result(written(1))
    assert await pending == written(1)


async def test_a_write_that_was_cancelled_has_no_further_attempts() -> None:
    attempts: list[ReplicaError] = []
    pending = PendingWrite(put(b"k", b"v"), 0.0, CompletionQueue(), lambda _, error: attempts.append(error))
    pending.cancel()
    pending.fail_attempt(NoLeader("no replica leads"))
    await asyncio.sleep(0)
    assert attempts == []


async def test_success_calls_the_success_callback() -> None:
    successes: list[bool] = []
    pending = PendingWrite(put(b"k", b"v"), 0.0, CompletionQueue())
    pending.on_success = lambda: successes.append(True)
    pending.set_result(written(1))
    await asyncio.sleep(0)
    assert successes == [True]


async def test_the_size_of_a_write_includes_its_request_id() -> None:
    plain = PendingWrite(put(b"key", b"value"), 0.0, CompletionQueue())
    identified = PendingWrite(put(b"key", b"value", request=RequestId("id", "print")), 0.0, CompletionQueue())
    assert plain.size_bytes > len(b"keyvalue")
    assert identified.size_bytes > plain.size_bytes + len("id")


@pytest.mark.parametrize("character", ['"', "\\"], ids=["quote", "backslash"])
async def test_request_ids_that_json_escapes_never_make_a_batch_too_large(character: str) -> None:
    broker = MemoryBroker(batch_limit_bytes=50_000)
    log = SlowLog(broker)
    requests = [RequestId(str(number).rjust(REQUEST_ID_LIMIT_BYTES, character), "f" * 32) for number in range(500)]
    async with owned_replica(broker, "prod", log=log) as replica:
        await await_owner(replica, "prod")
        writes = [replica.write(put(b"key", b"value", request=request)) for request in requests]
        for write in writes:
            assert is_written(await write)
        assert is_written(await replica.write(put(b"large", bytes(40_000))))
    assert sum(log.counters.failed_appends.values()) == 0
