"""Clients that compete for one lock of etcd's API, and the check that no two of them hold it.

A client gets the lock only when all keys that were in the line before its own are gone. The simulation knows the topic
at every moment, so each client checks this when its call returns.
"""

import asyncio
from typing import Final

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.lock import SESSION_EXPIRED
from sharedlogkv_replica.etcd_api.lock_line import LEASE_NOT_FOUND
from sharedlogkv_replica.grpc_server.status import StatusError
from tests.chaos.robustness.clients import LONGEST_TTL_SECONDS, Context
from tests.chaos.robustness.topic import TopicHistory
from tests.simulation.clients.etcd import EtcdRequester

_GROUP: Final = "lock."
_PAUSE_SECONDS: Final = 4.0


class LockHolder(EtcdRequester):
    """Takes the lock with a new lease, holds it for a while, and then unlocks it or lets the lease expire.

    Attributes:
        acquisitions: number of times that it has got the lock.
    """

    def __init__(self, context: Context, number: int, topic: TopicHistory) -> None:
        super().__init__(context, number)
        self.acquisitions = 0
        self._topic = topic

    async def run(self) -> None:
        """Compete until the run stops. Then get the lock once more, which shows that the line still moves."""
        while True:
            await asyncio.sleep(self._chance.uniform(0, _PAUSE_SECONDS))
            is_last = self._context.stop.is_set()
            if await self._hold_lock(may_abandon=not is_last) and is_last:
                return

    async def _hold_lock(self, *, may_abandon: bool) -> bool:
        """Return whether the client has got the lock."""
        lease = await self._call("LeaseGrant", pb.LeaseGrantRequest(TTL=LONGEST_TTL_SECONDS))
        try:
            lock = lease and await self._call("Lock", pb.LockRequest(name=_GROUP.encode(), lease=lease.ID))
        except StatusError as error:
            if (error.code, error.message) not in (SESSION_EXPIRED, LEASE_NOT_FOUND):
                raise
            return False
        if lock is None:
            return False
        self.acquisitions += 1
        self._context.shared.unexpected_answers += check_lock(lock.key.decode(), self._topic)
        await asyncio.sleep(self._chance.uniform(0, 1))
        if not may_abandon or self._chance.random() < 0.85:
            await self._call("Unlock", pb.UnlockRequest(key=lock.key))
        return True


def check_lock(key: str, topic: TopicHistory) -> list[str]:
    """Return a message for each key that is before `key` in the line. No client uses a key twice."""
    puts = (change.item for commit in reversed(topic.commits) for change in commit.changes if change.key == key)
    own = next(filter(None, puts), None)
    if own is None:
        return [f"a client has the lock with the key {key}, which was never written"]
    line = topic.items_at(_GROUP, topic.revision)
    return [
        f"a client has the lock with {own}, but {other} is before it" for other in line if other.version < own.version
    ]
