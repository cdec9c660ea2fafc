"""When the callbacks of `same_turn` run."""

import asyncio

import pytest

from sharedlogkv_replica.aio.completion import CompletionQueue, Promise
from sharedlogkv_replica.aio.same_turn import SameTurn, call_soon

pytestmark = pytest.mark.asyncio


async def test_a_chain_runs_in_order_at_the_end_of_the_outermost_block():
    ran = []
    with SameTurn():
        with SameTurn():
            call_soon(lambda: call_soon(lambda: ran.append("flush")))
        call_soon(lambda: ran.append("response"))
        assert not ran
    call_soon(lambda: ran.append("later"))
    assert ran == ["response", "flush"]
    await asyncio.sleep(0)
    assert ran[2:] == ["later"]


async def test_a_failing_callback_is_reported_and_the_others_run():
    ran = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: ran.append(type(context["exception"])))
    with SameTurn():
        call_soon(lambda: 1 // 0)
        call_soon(lambda: ran.append("next"))
    assert ran == [ZeroDivisionError, "next"]


async def test_the_callbacks_of_a_failing_block_run_after_its_error_was_handled():
    ran = []
    try:
        with SameTurn():
            call_soon(lambda: ran.append("callback"))
            int("no number")
    except ValueError:
        ran.append("handler")
    await asyncio.sleep(0)
    assert ran == ["handler", "callback"]


async def test_a_callback_that_reads_a_cancelled_result_cancels_neither_the_task_nor_other_callbacks():
    ran, completions = [], CompletionQueue()
    asyncio.get_running_loop().set_exception_handler(lambda _, context: ran.append(type(context["exception"])))
    cancelled, other = Promise(completions), Promise(completions)
    cancelled.add_done_callback(Promise.result)
    other.add_done_callback(lambda _: ran.append("other"))
    with SameTurn():
        call_soon(cancelled.result)
        cancelled.cancel()
        other.set_result(None)
    assert ran == [asyncio.CancelledError, asyncio.CancelledError, "other"]
