"""The transactions that a leader of an earlier release must not get."""

import pytest

from sharedlogkv_replica.core.control_records import LEADER_VERSION
from sharedlogkv_replica.core.leadership.leader_version import find_missing_feature
from sharedlogkv_replica.core.records import LeaseId, Offset
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.account_changes import AddRole
from sharedlogkv_replica.core.writes.branches import Branch
from sharedlogkv_replica.core.writes.restores import BeginRestore, OpenCopy
from sharedlogkv_replica.core.writes.transactions import (
    Compact,
    Delete,
    GrantLease,
    Put,
    RaiseRevision,
    ReadLeaseTtl,
    Transaction,
)

LEASE = LeaseId("694d77aa9e38260f")
DELETE_ALL = Delete(b"", is_prefix=True)


def find_lowest_version(operation, store):
    transaction = Transaction((operation,))
    return min(
        version
        for version in range(1, LEADER_VERSION + 1)
        if find_missing_feature(transaction, store, version=version, value_limit_bytes=10) is None
    )


@pytest.mark.parametrize(
    ("operation", "version"),
    [
        (Put(b"key", bytes(10)), 1),
        (GrantLease(LEASE, 9_000_000_000), 1),
        (DELETE_ALL, 1),
        (Put(bytes(8), b""), 2),
        (Put(b"key", bytes(11)), 3),
        (Branch(), 3),
        (Compact(5), 3),
        (RaiseRevision(5), 4),
        (BeginRestore("run", 5, 6), 5),
        (AddRole("role"), 6),
        (OpenCopy("content"), 7),
        (ReadLeaseTtl(LEASE), 3),
    ],
    ids=repr,
)
def test_an_operation_needs_the_version_that_introduced_it(operation, version):
    assert find_lowest_version(operation, Store()) == version


def test_deleting_all_keys_needs_version_2_if_a_key_begins_with_a_zero_byte():
    store = Store()
    store.apply([(Offset(0), bytes(8), b"", None)])
    assert find_lowest_version(DELETE_ALL, store) == 2
