"""The operator upgrades a thousand stores in virtual time. A rollout takes 60 s."""

import pytest

from tests.support.operator.timed_fleet import measure_upgrade

pytestmark = [pytest.mark.asyncio, pytest.mark.slow, pytest.mark.timeout(1800)]


async def test_a_thousand_stores_take_under_an_hour_and_no_more_work_for_each_store_than_ten():
    (_, few), (seconds, many) = await measure_upgrade(10), await measure_upgrade(1000)
    print(f"{seconds:.0f} s; for each of 1,000 stores: {many}; for each of 10 stores: {few}")
    assert seconds <= 3600
    assert many == pytest.approx(few, rel=0.05)
