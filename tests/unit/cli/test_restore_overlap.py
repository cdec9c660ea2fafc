"""The pages that a restore has in flight."""

import asyncio
import json
import math
from types import SimpleNamespace

import pytest

from sharedlogkv.client import Unavailable
from sharedlogkv.client.messages import Answer
from sharedlogkv.client.restores import Restore

PAGES = [("leases", [0]), ("leases", [1]), ("items", [2]), ("items", [3]), ("items", [4])]


class Target:
    """A transport. `arrivals` has the pages in flight at the arrival of each page."""

    def __init__(self, timeout_seconds, *, failing=None):
        self.timeout_seconds, self.failing = timeout_seconds, failing
        self.in_flight, self.arrivals = [], []

    async def call(self, request):
        _, (number,) = json.loads(request.body).values()
        self.in_flight.append(number)
        self.arrivals.append(list(self.in_flight))
        try:
            for _ in range(10 * number):
                await asyncio.sleep(0)
        finally:
            self.in_flight.remove(number)
        if number == self.failing:
            raise Unavailable("no leader")
        return Answer({}, b"{}", 0, 0.0)

    async def load(self):
        try:
            await Restore(SimpleNamespace(transport=self)).load(PAGES, lambda _: None)
        finally:
            assert not self.in_flight


@pytest.mark.parametrize(
    ("timeout_seconds", "arrivals"), [(math.inf, [[0], [1], [2], [2, 3], [3, 4]]), (0, [[0], [1], [2], [3], [4]])]
)
def test_two_pages_of_items_overlap_if_the_timeout_has_room(timeout_seconds, arrivals):
    target = Target(timeout_seconds)
    asyncio.run(target.load())
    assert target.arrivals == arrivals


@pytest.mark.parametrize("failing", range(len(PAGES)))
def test_a_failed_page_ends_the_restore_and_its_other_request(failing):
    target = Target(math.inf, failing=failing)
    with pytest.raises(Unavailable):
        asyncio.run(target.load())
