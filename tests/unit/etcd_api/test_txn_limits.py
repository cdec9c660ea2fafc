"""The number of compares and operations in a `Txn`."""

import pytest

from sharedlogkv_replica.core.reads.compares import SCAN_LIMIT_KEYS
from sharedlogkv_replica.core.writes.branch_rules import MAX_PARTS, list_parts, parts_limit
from sharedlogkv_replica.errors import TooManyOperations
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.requests import parse_txn

READ = {"request_range": {"key": b"a"}}


def build_txn(length):
    return {"compare": [{"key": b"a"}] * length, "success": [READ] * length, "failure": [READ] * length}


@pytest.mark.parametrize("limit", [1, 128, 4000])
def test_all_three_lists_may_reach_the_limit_and_none_may_exceed_it(limit):
    assert len(list_parts(parse_txn(pb.TxnRequest(**build_txn(limit)), limit))) == 3 * limit
    for name, entries in build_txn(limit + 1).items():
        with pytest.raises(TooManyOperations):
            parse_txn(pb.TxnRequest(**{name: entries}), limit)


def test_a_nested_list_has_the_rest_of_the_limit():
    parse_txn(pb.TxnRequest(success=[*[READ] * 99, {"request_txn": build_txn(28)}]), 128)
    with pytest.raises(TooManyOperations):
        parse_txn(pb.TxnRequest(success=[*[READ] * 99, {"request_txn": build_txn(29)}]), 128)


def test_all_levels_together_are_limited():
    request = pb.TxnRequest(success=[{"request_txn": build_txn(64)}] * 64)
    with pytest.raises(TooManyOperations):
        parse_txn(request, 128)
    assert len(list_parts(parse_txn(request, 100_000))) == 3 * 64 * 64


def test_no_setting_admits_more_than_the_leader_visits_in_one_turn_of_the_loop():
    assert parts_limit(10**9) == MAX_PARTS <= SCAN_LIMIT_KEYS
