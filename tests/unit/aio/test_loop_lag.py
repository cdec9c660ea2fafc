"""A stall of the event loop shows as lag."""

import asyncio
import time

import pytest

from sharedlogkv_replica.aio.loop_lag import PROBE_SECONDS, measure_loop_lag
from tests.support.eventually import eventually


@pytest.mark.asyncio
async def test_a_stall_is_measured() -> None:
    lags = []
    probe = asyncio.create_task(measure_loop_lag(lags.append))
    await asyncio.sleep(0)
    time.sleep(3 * PROBE_SECONDS)  # noqa: ASYNC251 # this is the stall
    await eventually(lambda: bool(lags))
    probe.cancel()
    assert lags[0] >= 2 * PROBE_SECONDS
