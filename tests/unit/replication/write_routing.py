"""Helpers for tests of the write router: a router with scripted leaders, and small writes."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from sharedlogkv_replica.core.writes.transactions import RequestId, Transaction
from sharedlogkv_replica.peers.limits import PeerLimits
from sharedlogkv_replica.replication.leadership.write_router import WriteRouterLimits
from tests.support.eventually import eventually
from tests.support.replica import transactions
from tests.support.replica.peers import Cluster, ScriptedLeader, forwarding_cluster

A, B = "a:8081", "b:8081"


@asynccontextmanager
async def cluster(
    limits: WriteRouterLimits | None = None, *, peer_limits: PeerLimits | None = None
) -> AsyncIterator[Cluster]:
    """Return a cluster whose write router knows no leader yet. Close it afterwards."""
    made = forwarding_cluster(limits=limits, peer_limits=peer_limits)
    try:
        yield made
    finally:
        made.router.close()
        await made.connector.close()
        await asyncio.sleep(0)  # the router handles the errors of lost writes in the next turn


def put(n: int = 0, *, request: str | None = None) -> Transaction:
    """Return a small write to key `n`, with or without a request id."""
    return transactions.put(b"key-%d" % n, b"value", request=None if request is None else RequestId(request, "print"))


async def sent(leader: ScriptedLeader, count: int = 1) -> None:
    """Wait until the leader keeps this number of writes."""
    await eventually(lambda: len(leader.kept) == count, what=f"{count} writes at the leader")
