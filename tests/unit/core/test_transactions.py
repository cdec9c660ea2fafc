"""The rules of a transaction that do not depend on the content of the store."""

import pytest

from sharedlogkv_replica.core.writes.transactions import (
    MAX_OPERATIONS,
    Condition,
    Delete,
    Get,
    Operation,
    Put,
    Transaction,
    check_transaction,
)
from sharedlogkv_replica.errors import InvalidTransaction, TransactionTooLarge

PUT = Put(b"a/1", b"v")


def with_lengths(conditions: int, then: int, otherwise: int) -> Transaction:
    return Transaction((Get(b"k"),) * then, (Condition(b"k"),) * conditions, (Get(b"k"),) * otherwise)


def test_each_of_the_three_lists_may_be_full() -> None:
    check_transaction(with_lengths(MAX_OPERATIONS, MAX_OPERATIONS, MAX_OPERATIONS))


@pytest.mark.parametrize("lengths", [(129, 0, 0), (0, 129, 0), (0, 0, 129)])
def test_a_list_above_the_limit_is_too_large(lengths: tuple[int, int, int]) -> None:
    with pytest.raises(TransactionTooLarge, match=r"129 .* the limit is 128"):
        check_transaction(with_lengths(*lengths))


@pytest.mark.parametrize(
    "branch",
    [
        (PUT, PUT),
        (PUT, Get(b"a/1"), Delete(b"a/1")),
        (Delete(b"a/1"), Delete(b"a/1")),
        (PUT, Delete(b"a/", is_prefix=True)),
        (Delete(b"", is_prefix=True), PUT),
    ],
    ids=repr,
)
def test_a_branch_that_changes_a_key_twice_is_invalid(branch: tuple[Operation, ...]) -> None:
    for transaction in (Transaction(branch), Transaction((), otherwise=branch)):
        with pytest.raises(InvalidTransaction, match="a/1"):
            check_transaction(transaction)


@pytest.mark.parametrize(
    "branch",
    [
        (Get(b"a/1"), PUT, Get(b"a/", is_prefix=True)),
        (PUT, Delete(b"a/")),
        (PUT, Delete(b"a/10", is_prefix=True)),
        (Delete(b"a/", is_prefix=True), Delete(b"a/1"), Delete(b"a", is_prefix=True)),
    ],
    ids=repr,
)
def test_reads_overlapping_deletions_and_the_other_branch_do_not_count_as_changes(
    branch: tuple[Operation, ...],
) -> None:
    check_transaction(Transaction(branch, otherwise=branch))
