"""These tests run on the loop that the replica runs on in production."""

from tests.support.idle_time import choose_loop


def pytest_asyncio_loop_factories(item):
    return choose_loop(item)
