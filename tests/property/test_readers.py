"""Readers return the model's result at their revision, although the map changes between their steps."""

from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.changes import past_view
from sharedlogkv_replica.core.reads import ranges, readers
from sharedlogkv_replica.core.reads.readers import BranchReader, RangeReader
from sharedlogkv_replica.core.storage import key_index
from sharedlogkv_replica.core.writes.branches import Branch
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.errors import ReplicaError
from tests.property.branch_model import draw_branch, draw_range, run_transaction
from tests.property.test_transactions import Leader


def write_something(leader):
    leader.submit()
    leader.commit(fails=False)


def read(leader, reader_class, request):
    model = leader.model
    try:
        reader = reader_class(request, leader.views, revision=model.revision, compact_revision=model.compact_revision)
        while (result := reader.advance()) is None:
            write_something(leader)
    except ReplicaError as error:
        return type(error)
    return result


def expect(model, branch):
    try:
        return run_transaction(model, Transaction((branch,)), now=0.0)[1]
    except ReplicaError as error:
        return type(error)


@given(st.integers(min_value=0, max_value=1 << 32), st.sampled_from([1, 2, 1000]))
@settings(max_examples=60)
def test_a_read_in_steps_shows_one_revision(seed, step_keys):
    random = Random(seed)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(ranges, "STEP_KEYS", step_keys)
        patch.setattr(readers, "STEP_KEYS", step_keys)
        patch.setattr(past_view, "STEP_EVENTS", 8)
        patch.setattr(key_index, "_MAX_SORTED_KEYS", 2)
        leader = Leader(random)
        for _ in range(20):
            for _ in range(3):
                write_something(leader)
            query = draw_range(random, leader.model)
            expected = expect(leader.model, Branch(then=(query,)))
            assert read(leader, RangeReader, query) == (expected if isinstance(expected, type) else expected.steps[0])
            branch = draw_branch(random, leader.model, writes=False)
            expected = expect(leader.model, branch)
            assert read(leader, BranchReader, branch) == expected
