"""The rules of a `Branch` that hold in every store, and its messages."""

import msgspec
import pytest

from sharedlogkv_replica.core.records import NO_LEASE, lease_id_of, lease_number
from sharedlogkv_replica.core.writes.branch_rules import branch_bound_bytes, list_parts, steps_bound_bytes
from sharedlogkv_replica.core.writes.branches import (
    Branch,
    Compare,
    CompareTarget,
    DeleteRange,
    DeleteResult,
    NestedResult,
    Range,
    RangeResult,
    Relation,
    Update,
    UpdateResult,
)
from sharedlogkv_replica.core.writes.transactions import (
    BranchResult,
    Transaction,
    WriteResult,
    check_transaction,
    is_read_only,
)
from sharedlogkv_replica.errors import DuplicateKey

LOWEST = -(1 << 63)
LEASE = lease_id_of(7)
PUT_A, PUT_B = Update(b"a", b"1"), Update(b"b", b"1")
COMPARE = Compare(b"a", None, CompareTarget.MOD, Relation.LESS, LOWEST)


def run(*steps):
    return Branch(then=steps)


@pytest.mark.parametrize(
    "branch",
    [
        run(PUT_A, PUT_A),
        run(PUT_A, DeleteRange(b"a")),
        run(DeleteRange(b"0", None), PUT_A),
        run(PUT_A, Branch(otherwise=(PUT_A,))),
        run(run(PUT_B), run(DeleteRange(b"a", b"c"))),
        run(Branch((), (PUT_A,), (DeleteRange(b"a", b"c"),)), PUT_B),
        Branch(otherwise=(run(PUT_A, PUT_A),)),
    ],
)
def test_a_key_may_not_get_two_values_at_one_revision(branch):
    with pytest.raises(DuplicateKey):
        check_transaction(Transaction((branch,)))


@pytest.mark.parametrize(
    "branch",
    [
        Branch((), (PUT_A,), (PUT_A,)),
        run(Branch((), (PUT_A,), (PUT_A,)), PUT_B),
        run(Branch((), (PUT_A, PUT_B), (DeleteRange(b"a", None),)), Range(b"a")),
        run(DeleteRange(b"a"), DeleteRange(b"a", None)),
        run(PUT_B, DeleteRange(b"a", b"b"), DeleteRange(b"c", b"a")),
    ],
)
def test_alternatives_and_deletions_may_overlap(branch):
    check_transaction(Transaction((branch,)))


def test_nested_steps_of_both_lists_count():
    branch = Branch((COMPARE,), (Range(b"a"),), (Branch((COMPARE,), (), (PUT_A,)),))
    assert list_parts(branch) == [COMPARE, Range(b"a"), COMPARE, PUT_A]
    assert not is_read_only(Transaction((branch,)))
    assert is_read_only(Transaction((run(run(Range(b"a"))),)))


def test_a_branch_and_its_result_fit_their_bounds_and_survive_a_message():
    widest = Range(b"a", b"b", LOWEST, LOWEST, 4, True, True, True, LOWEST, LOWEST, LOWEST, LOWEST)
    branch = Branch((COMPARE,), (widest,) * 100, (run(Update(b"a", b"1", LEASE), DeleteRange(b"b", None)),))
    assert msgspec.msgpack.decode(msgspec.msgpack.encode(Transaction((branch,))), type=Transaction).then == (branch,)
    assert len(msgspec.msgpack.encode(branch)) <= branch_bound_bytes(branch)
    item = (b"a", b" ".join([b"9" * 18] * 3 + [b"f" * 16]), b"1")
    steps = (
        RangeResult(1, [item] * 100, 1),
        NestedResult(False, (UpdateResult(2, item), DeleteResult(2, 1, [item], b"b"))),
    )
    result = BranchResult(2, steps=steps)
    assert msgspec.msgpack.decode(msgspec.msgpack.encode(result), type=WriteResult) == result
    assert len(msgspec.msgpack.encode(steps)) <= steps_bound_bytes(steps)


@pytest.mark.parametrize(
    ("number", "lease_id"), [(0, NO_LEASE), (1, "0000000000000001"), (-1, "f" * 16), (LOWEST, "8" + "0" * 15)]
)
def test_a_lease_id_is_a_signed_number(number, lease_id):
    assert (lease_id_of(number), lease_number(lease_id)) == (lease_id, number)
