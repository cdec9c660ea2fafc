"""The life of librdkafka's clients, with a fake in their place."""

import asyncio
from concurrent.futures import Future
from unittest.mock import MagicMock

import pytest

from sharedlogkv.kafka.admin import changes
from sharedlogkv.kafka.admin.changes import IDLE_SECONDS, ChangeSender, ChangeTimeouts
from sharedlogkv.kafka.admin.errors import NoAnswer
from sharedlogkv.kafka.cluster.credentials import Credentials
from tests.support.log.virtual_cluster import FIRST
from tests.support.virtual_time import run as run_virtual


def run(scenario, monkeypatch):
    """The scenario gets a function that sends a change, and a function that tells which clients are destroyed."""
    sender, clients = ChangeSender("test"), []

    def create(_properties):
        clients.append(MagicMock())
        return clients[-1]

    def send(answer, token=""):
        return sender.send(lambda *_: {"topic": answer}, FIRST, Credentials(token=token), ChangeTimeouts(1, 2, 5))

    def run_at_once(_executor, function, *arguments):
        return asyncio.create_task(asyncio.sleep(0, function(*arguments)))

    async def main():
        monkeypatch.setattr(asyncio.get_running_loop(), "run_in_executor", run_at_once)
        await scenario(send, lambda: [client.__exit__.called for client in clients])
        await sender.close()

    monkeypatch.setattr(changes, "AdminClient", create)
    run_virtual(main())


def test_a_client_serves_one_series_of_changes_with_the_same_credentials(monkeypatch):
    async def scenario(send, list_destroyed):
        (answer := Future()).set_result(None)
        for token in ("old", "old", "new"):
            await send(answer, token)
        assert list_destroyed() == [True, False]
        await asyncio.sleep(IDLE_SECONDS + 0.1)
        assert list_destroyed() == [True, True]

    run(scenario, monkeypatch)


@pytest.mark.parametrize(("seconds", "error"), [(1, TimeoutError), (60, NoAnswer)])
def test_an_unanswered_change_destroys_its_client_and_cancels_no_future(monkeypatch, seconds, error):
    async def scenario(send, list_destroyed):
        with pytest.raises(error):
            await asyncio.wait_for(send(answer := Future()), seconds)
        assert (list_destroyed(), answer.cancelled()) == ([True], False)

    run(scenario, monkeypatch)
