"""The asyncio client of a SharedLogKV store. docs/python-client.md is the guide; `Store` is the entry point."""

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

__all__ = [
    "NO_VERSION",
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
