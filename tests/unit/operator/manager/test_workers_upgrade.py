"""An upgrade under the real workers, which give a settled store a pass only when it is woken."""

import asyncio

from sharedlogkv_operator.manager.workers import Controller
from sharedlogkv_operator.metrics import Metrics
from tests.support.operator.upgraded_fleet import UpgradedFleet
from tests.support.virtual_time import run


def test_each_wave_begins_when_the_pause_of_the_wave_before_it_ends():
    async def list_waves():
        fleet = await UpgradedFleet.start("abcdefg")
        fleet.restart_operator(replica_image="image:2")
        controller = Controller(fleet.reconciler, metrics=Metrics(), workers=4, resync_seconds=15, chance=lambda: 0.5)
        working, reached = asyncio.create_task(controller.run()), []
        fleet.enqueued += [f"demo/{name}" for name in fleet.names]
        for _ in range(80):
            while fleet.enqueued:
                controller.queue.add(fleet.enqueued.pop(0))
            await asyncio.sleep(1)
            fleet.wait(1)
            for name in fleet.reached():
                fleet.roll(name)
            reached.append(len(fleet.reached()))
        controller.stop()
        await working
        return reached

    reached = run(list_waves())
    assert [reached[second] for second in (0, 29, 39, 59, 79)] == [1, 1, 3, 3, 7]
