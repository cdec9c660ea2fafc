"""Converts the requests of etcd's service `KV` to the operations of `core/writes/branches.py`.

Each function raises a `StatusError` for a request that is not well-formed.
"""

from typing import Final, final

from sharedlogkv_replica.core.records import lease_id_of
from sharedlogkv_replica.core.writes.branch_rules import parts_limit
from sharedlogkv_replica.core.writes.branches import (
    Branch,
    Compare,
    CompareTarget,
    DeleteRange,
    Range,
    Relation,
    SortTarget,
    Step,
    Update,
)
from sharedlogkv_replica.errors import TooManyOperations
from sharedlogkv_replica.etcd_api import errors
from sharedlogkv_replica.etcd_api import messages_pb2 as pb

_COMPARE_TARGETS: Final = list(CompareTarget)  # by number; calling an enum takes ten times as long
_RELATIONS: Final = list(Relation)
_SORT_TARGETS: Final = list(SortTarget)
_DESCEND: Final = int(pb.RangeRequest.DESCEND)


def parse_end(range_end: bytes) -> bytes | None:
    """Return the `end` of a range. In a request, a zero byte means that there is no upper bound."""
    return None if range_end == b"\x00" else range_end


def parse_range(request: pb.RangeRequest, *, is_in_txn: bool) -> Range:
    """Return the step that reads a range. As in etcd, a negative revision means the present, except in a `Txn`."""
    key, order, target = _require_key(request.key), int(request.sort_order), int(request.sort_target)
    if not (0 <= order <= _DESCEND and 0 <= target < len(_SORT_TARGETS)):
        raise errors.build_error(errors.INVALID_SORT_OPTION)
    return Range(
        key,
        parse_end(request.range_end),
        request.revision if is_in_txn else max(0, request.revision),
        request.limit,
        _SORT_TARGETS[target],
        order == _DESCEND,
        request.keys_only,
        request.count_only,
        request.min_mod_revision,
        request.max_mod_revision,
        request.min_create_revision,
        request.max_create_revision,
    )


def parse_put(request: pb.PutRequest) -> Update:
    """Return the step that writes a key."""
    key, value, lease = _require_key(request.key), request.value, request.lease
    keeps_value, keeps_lease = request.ignore_value, request.ignore_lease
    if keeps_value and value:
        raise errors.build_error(errors.VALUE_PROVIDED)
    if keeps_lease and lease:
        raise errors.build_error(errors.LEASE_PROVIDED)
    return Update(key, value, lease_id_of(lease), request.prev_kv, keeps_value, keeps_lease)


def parse_delete(request: pb.DeleteRangeRequest) -> DeleteRange:
    """Return the step that deletes a range."""
    return DeleteRange(_require_key(request.key), parse_end(request.range_end), request.prev_kv)


def parse_txn(request: pb.TxnRequest, max_operations: int) -> Branch:
    """Return the branch of a transaction.

    Raises:
        TooManyOperations: a list is longer than `max_operations`, or all lists together exceed `parts_limit`. As in
            etcd, a nested transaction gets the limit minus the longest list of its parent.
    """
    return _TxnParser(parts_limit(max_operations)).parse_branch(request, max_operations)


def is_serializable(request: pb.TxnRequest) -> bool:
    """Return whether all operations of a transaction are serializable reads. As in etcd, a nested one is not."""
    return all(operation.request_range.serializable for operation in request.success[:] + request.failure[:])


@final
class _TxnParser:
    """Converts one transaction. It counts each list before it converts it, because a request may be far too long."""

    def __init__(self, max_parts: int) -> None:
        self._free_parts = max_parts

    def parse_branch(self, request: pb.TxnRequest, limit: int) -> Branch:
        compares, success, failure = request.compare, request.success, request.failure
        longest = max(len(compares), len(success), len(failure))
        self._free_parts -= len(compares) + len(success) + len(failure)
        if longest > limit or self._free_parts < 0:
            raise TooManyOperations("the transaction has too many compares or operations")
        # A slice is a list, which is several times faster than the iterator of a repeated field.
        return Branch(
            tuple([_parse_compare(compare) for compare in compares[:]]),
            tuple([self._parse_step(operation, limit - longest) for operation in success[:]]),
            tuple([self._parse_step(operation, limit - longest) for operation in failure[:]]),
        )

    def _parse_step(self, operation: pb.RequestOp, limit: int) -> Step:
        kind = operation.WhichOneof("request")
        if kind == "request_put":
            return parse_put(operation.request_put)
        if kind == "request_range":
            return parse_range(operation.request_range, is_in_txn=True)
        if kind == "request_delete_range":
            return parse_delete(operation.request_delete_range)
        if kind == "request_txn":
            return self.parse_branch(operation.request_txn, limit)
        raise errors.build_error(errors.KEY_NOT_FOUND)


def _parse_compare(compare: pb.Compare) -> Compare:
    key, end = _require_key(compare.key), parse_end(compare.range_end)
    target_number, relation_number = int(compare.target), int(compare.result)
    if not (0 <= target_number < len(_COMPARE_TARGETS) and 0 <= relation_number < len(_RELATIONS)):
        raise errors.build_error(errors.INVALID_COMPARE)
    target, relation = _COMPARE_TARGETS[target_number], _RELATIONS[relation_number]
    if target is CompareTarget.MOD:
        return Compare(key, end, target, relation, compare.mod_revision)
    if target is CompareTarget.CREATE:
        return Compare(key, end, target, relation, compare.create_revision)
    if target is CompareTarget.VERSION:
        return Compare(key, end, target, relation, compare.version)
    if target is CompareTarget.LEASE:
        return Compare(key, end, target, relation, compare.lease)
    return Compare(key, end, target, relation, 0, compare.value)


def _require_key(key: bytes) -> bytes:
    if not key:
        raise errors.build_error(errors.KEY_NOT_PROVIDED)
    return key
