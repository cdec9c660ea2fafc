"""The status of the replica, for callers who may monitor it."""

from typing import Final, final

from sharedlogkv.api.status import ReplicaStatus
from sharedlogkv_replica.core.access.authorization import Action
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.status import build_status
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.permissions import Permission, Scope

MONITOR: Final = Permission(Action.MONITOR, Scope.ALL_KEYS)


@final
class StatusService:
    """Describes one replica. The description counts the keys of all users, and may name brokers and topics."""

    def __init__(self, replica: Replica, guard: Guard) -> None:
        self._replica = replica
        self._guard = guard

    def describe(self, call: Call) -> ReplicaStatus:
        """Return the `/status` document. Raises `AccessDenied` unless the caller has `MONITOR`."""
        self._guard.require_permission(call, MONITOR)
        return build_status(self._replica)
