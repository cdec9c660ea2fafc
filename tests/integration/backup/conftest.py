"""Stores in threads of this process, and `slkv` as a function."""

import json
from contextlib import ExitStack
from typing import NamedTuple

import pytest

from sharedlogkv.cli.__main__ import run
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.http import LOOPBACK, Service, serving_in_a_thread


class LocalStore(NamedTuple):
    """A store with one replica."""

    url: str
    service: Service


class Result(NamedTuple):
    """The end of a command."""

    status: int
    output: str
    notes: str

    def json(self):
        assert self.status == 0, self.notes
        return json.loads(self.output)


@pytest.fixture
def start_store():
    """Starts an empty store, by default with a leader. It takes the settings of `serving`."""
    with ExitStack() as stack:

        def start(**settings):
            service = stack.enter_context(serving_in_a_thread(**{"write_mode": WriteMode.LEADER, **settings}))
            return LocalStore(f"http://{LOOPBACK}:{service.server.port}", service)

        yield start


@pytest.fixture
def slkv(capfd):
    """Runs a command for the store at a URL. Keyword arguments are variables."""

    def run_command(url, *words, **variables):
        capfd.readouterr()
        return Result(run([*map(str, words)], {"SLKV_URL": url, **variables}), *capfd.readouterr())

    return run_command
