"""The clients of a store: `Store` for asyncio, and `BlockingStore`. docs/python-client.md is the guide."""

import importlib
from typing import TYPE_CHECKING

from sharedlogkv.client.deletion import Deleted
from sharedlogkv.client.errors import (
    ConditionFailed,
    Forbidden,
    HistoryGone,
    LeaseLost,
    LeaseNotFound,
    LockLost,
    LockTimeout,
    LogChanged,
    NotDone,
    OutcomeUnknown,
    Refused,
    ResultsLost,
    StoreError,
    TooManyWatches,
    Unauthenticated,
    Unavailable,
    Unsupported,
)
from sharedlogkv.client.leases import HeldLease, Lease, Leases, LeaseStatus
from sharedlogkv.client.locks import Election, HeldLock, Leader
from sharedlogkv.client.mirror import Mirror
from sharedlogkv.client.model import NO_VERSION, Change, Consistency, Event, Item, Snapshot, Written
from sharedlogkv.client.store import Store
from sharedlogkv.client.transactions import Compare, Delete, Get, Operation, OperationResult, Put, TransactionResult
from sharedlogkv.client.watch import Watch

if TYPE_CHECKING:
    from sharedlogkv.client.blocking.iterators import BlockingWatch
    from sharedlogkv.client.blocking.leases import BlockingElection, BlockingHeldLease, BlockingHeldLock, BlockingLeases
    from sharedlogkv.client.blocking.mirror import BlockingMirror
    from sharedlogkv.client.blocking.store import BlockingStore
else:
    _BLOCKING_MODULES = {
        "BlockingElection": "leases",
        "BlockingHeldLease": "leases",
        "BlockingHeldLock": "leases",
        "BlockingLeases": "leases",
        "BlockingMirror": "mirror",
        "BlockingStore": "store",
        "BlockingWatch": "iterators",
    }

    def __getattr__(name: str) -> object:
        """Import the blocking client when it is first used. `slkv` starts faster without it."""
        if name not in _BLOCKING_MODULES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(importlib.import_module(f"{__name__}.blocking.{_BLOCKING_MODULES[name]}"), name)


__all__ = [
    "NO_VERSION",
    "BlockingElection",
    "BlockingHeldLease",
    "BlockingHeldLock",
    "BlockingLeases",
    "BlockingMirror",
    "BlockingStore",
    "BlockingWatch",
    "Change",
    "Compare",
    "ConditionFailed",
    "Consistency",
    "Delete",
    "Deleted",
    "Election",
    "Event",
    "Forbidden",
    "Get",
    "HeldLease",
    "HeldLock",
    "HistoryGone",
    "Item",
    "Leader",
    "Lease",
    "LeaseLost",
    "LeaseNotFound",
    "LeaseStatus",
    "Leases",
    "LockLost",
    "LockTimeout",
    "LogChanged",
    "Mirror",
    "NotDone",
    "Operation",
    "OperationResult",
    "OutcomeUnknown",
    "Put",
    "Refused",
    "ResultsLost",
    "Snapshot",
    "Store",
    "StoreError",
    "TooManyWatches",
    "TransactionResult",
    "Unauthenticated",
    "Unavailable",
    "Unsupported",
    "Watch",
    "Written",
]
