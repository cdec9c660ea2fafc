"""Asks the replicas of a cluster to move all their clients, far more often than the operator does."""

import itertools
import json
import time
import urllib.request

import pytest

from tests.etcd.support.cluster import Cluster, Member, Server, chosen_server
from tests.support.replica.access import bearer
from tests.support.replica.client_threads import ClientThreads
from tests.support.waiting import wait_until

needs_replicas = pytest.mark.skipif(chosen_server() is Server.ETCD, reason="etcd moves no clients")

_QUERIES = ("share=1&bounces=100", "share=1&bounces=100&by=count")
_PAUSE_SECONDS = 2.0
"""A request replaces the move in progress, which takes 1.5 s."""


class Moves(ClientThreads):
    """Moves clients while the context lasts. The cluster must have the user `admin` of the tests."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__("mover", [self._run])
        self._members = cluster.members
        self._began_at = time.monotonic()

    def sum_load(self, name: str) -> float:
        """Return the sum of a figure in the replicas' `load`."""
        return sum(json.loads(self._ask(member, "GET", "/status"))["load"][name] for member in self._members)

    def await_moves(self, count: int, *, seconds: float = 0) -> None:
        """Wait until this many connections have moved, and the moves have lasted for this time."""
        wait_until(
            lambda: self.sum_load("movedConnections") >= count and time.monotonic() > self._began_at + seconds,
            what=f"{count} moves",
            timeout_seconds=seconds + 120,
            every_seconds=0.5,
        )

    def _run(self) -> None:
        queries = itertools.cycle(_QUERIES)
        while not self._stop.wait(_PAUSE_SECONDS):
            query = next(queries)
            for member in self._members:
                self._ask(member, "POST", f"/connections/move?{query}")

    def _ask(self, member: Member, method: str, path: str) -> bytes:
        headers = {"Authorization": bearer("admin")}
        request = urllib.request.Request(member.admin_url() + path, headers=headers, method=method)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as response:
            return response.read()
