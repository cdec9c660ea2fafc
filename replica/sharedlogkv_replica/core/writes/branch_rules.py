"""The rules of a `Branch` that do not depend on the content of the store, and the sizes of its messages."""

from bisect import bisect_left
from typing import Final

from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES
from sharedlogkv_replica.core.revisions import revision_of
from sharedlogkv_replica.core.writes.branches import (
    ONE_KEY,
    Branch,
    Compare,
    DeleteRange,
    DeleteResult,
    Item,
    NestedResult,
    Range,
    RangeResult,
    Step,
    StepResult,
    Update,
)
from sharedlogkv_replica.errors import DuplicateKey

MAX_OPERATIONS: Final = 128
"""Limit of each list of a transaction of the HTTP API. For etcd's API, it is the default of `--max-txn-ops`."""

MAX_PARTS: Final = 50_000
"""Highest limit of the compares and steps at all levels of a `Branch` together.

A branch is parsed in one turn of the event loop, and planned in another. Many more parts would take so long that the
leader loses its lease. These are enough for a batch of small puts, with a compare and an alternative for each.

The messages between replicas have room for so many, and the leader does not count them. So only the setting of the
replica that a client calls matters."""

_DEFAULT_PARTS: Final = 10_000

PART_BYTES: Final = 96
"""Upper bound of the encoded size of a compare, a step, a result or an item, without its keys and values."""

BRANCH_READ_LIMIT_KEYS: Final = 10_000
BRANCH_READ_LIMIT_BYTES: Final = 8 << 20
"""Limits of the keys and values that a `Branch` with writes returns, with the previous items."""

BRANCH_RESULT_LIMIT_BYTES: Final = (
    BRANCH_READ_LIMIT_BYTES + PART_BYTES * (BRANCH_READ_LIMIT_KEYS + MAX_PARTS) + KEY_LIMIT_BYTES
)
"""Limit of `steps_bound_bytes` for a `Branch` with writes. It has room for one `DeleteResult.next_key`."""

DELETION_WORK_BYTES: Final = 4 << 20
"""Limit of `deletion_work_bytes` for a part of a deletion. A batch takes no further transaction once it has reached it.

Each replica applies a batch in one turn of its event loop, and a watch sends a part's previous values in one message.
A transaction is never split, whatever its work is."""

_KEY_WORK_BYTES: Final = 2048  # so a part has at most about 2,000 keys


def deletion_work_bytes(value_bytes: int) -> int:
    """Return the work of deleting a key whose value has this size. The value is hashed, freed, and sent to watches."""
    return _KEY_WORK_BYTES + value_bytes


def request_limit_bytes(value_limit_bytes: int) -> int:
    """Return the size limit of a write through etcd's API. The default limit of values gives etcd's 1.5 MiB."""
    return value_limit_bytes * 3 // 2


def parts_limit(max_operations: int) -> int:
    """Return the limit of the compares and steps at all levels of a `Branch` whose lists may have `max_operations`."""
    return min(MAX_PARTS, max(_DEFAULT_PARTS, 3 * max_operations))


def is_known(rev: bytes, known_revision: int) -> bool:
    """Return whether a key with the header `rev` had its value at `known_revision`. A foreign record never had."""
    return 0 < revision_of(rev) <= known_revision


def exclusive_end(key: bytes, end: bytes | None) -> bytes | None:
    """Return the first key above a range of `core/writes/branches.py`; None if the range has no upper bound."""
    return key + b"\x00" if end == ONE_KEY else end


def list_parts(branch: Branch) -> list[Compare | Range | Update | DeleteRange]:
    """Return the compares and steps of both lists, at all levels, without the nested branches themselves."""
    parts: list[Compare | Range | Update | DeleteRange] = list(branch.compares)
    for step in branch.then + branch.otherwise:
        if isinstance(step, Branch):
            parts += list_parts(step)
        else:
            parts.append(step)
    return parts


def only_reads(branch: Branch) -> bool:
    """Return whether neither list of `branch` has a step that writes, at any level."""
    for step in branch.then + branch.otherwise:
        if not (isinstance(step, Range) or (isinstance(step, Branch) and only_reads(step))):
            return False
    return True


def check_branch(branch: Branch) -> None:
    """Check that no key gets two values at one revision. Deletions may overlap.

    Raises:
        DuplicateKey: the steps that may run together write a key twice, or write and delete it.
    """
    for steps in (branch.then, branch.otherwise):
        if len(steps) > 1 or (steps and isinstance(steps[0], Branch)):
            _collect_changes(steps)


def _collect_changes(steps: tuple[Step, ...]) -> tuple[set[bytes], list[DeleteRange]]:
    """Return the keys that `steps` may write, and their deletions. Raises `DuplicateKey` if two steps conflict."""
    writers: dict[bytes, int] = {}  # index of the step, by key
    deletions: list[tuple[int, DeleteRange]] = []
    for index, step in enumerate(steps):
        keys: set[bytes] = set()
        if isinstance(step, Update):
            keys.add(step.key)
        elif isinstance(step, DeleteRange):
            deletions.append((index, step))
        elif isinstance(step, Branch):
            for nested in (step.then, step.otherwise):
                nested_keys, nested_deletions = _collect_changes(nested)
                keys |= nested_keys
                deletions += [(index, deletion) for deletion in nested_deletions]
        for key in keys:
            if writers.setdefault(key, index) != index:
                raise _build_duplicate_error(key)
    if writers and deletions:
        _check_deletions(writers, deletions)
    return set(writers), [deletion for _, deletion in deletions]


def _check_deletions(writers: dict[bytes, int], deletions: list[tuple[int, DeleteRange]]) -> None:
    """Raise `DuplicateKey` if a deletion covers a key that another step writes."""
    keys = sorted(writers)
    next_of_other_step = [len(keys)] * len(keys)
    for at in range(len(keys) - 2, -1, -1):
        next_of_other_step[at] = next_of_other_step[at + 1] if writers[keys[at]] == writers[keys[at + 1]] else at + 1
    for index, deletion in deletions:
        at, end = bisect_left(keys, deletion.key), exclusive_end(deletion.key, deletion.end)
        if at < len(keys) and writers[keys[at]] == index:
            at = next_of_other_step[at]
        if at < len(keys) and (end is None or keys[at] < end):
            raise _build_duplicate_error(keys[at])


def _build_duplicate_error(key: bytes) -> DuplicateKey:
    return DuplicateKey(f"one branch changes the key {key[:80]!r} twice; change each key once")


def branch_bound_bytes(branch: Branch) -> int:
    """Return an upper bound of the size of `branch` in a message to the leader."""
    size_bytes = PART_BYTES
    for compare in branch.compares:
        size_bytes += PART_BYTES + len(compare.key) + len(compare.end or b"") + len(compare.value)
    for step in branch.then + branch.otherwise:
        if isinstance(step, Branch):
            size_bytes += branch_bound_bytes(step)
        else:
            size_bytes += PART_BYTES + len(step.key) + len(step.value if isinstance(step, Update) else step.end or b"")
    return size_bytes


def steps_bound_bytes(results: tuple[StepResult, ...]) -> int:
    """Return an upper bound of the size of `results` in a message from the leader."""
    size_bytes = PART_BYTES * len(results)
    for result in results:
        if isinstance(result, NestedResult):
            size_bytes += steps_bound_bytes(result.steps)
        elif isinstance(result, RangeResult):
            size_bytes += _items_bound_bytes(result.items)
        elif isinstance(result, DeleteResult):
            size_bytes += _items_bound_bytes(result.previous) + len(result.next_key or b"")
        elif result.previous is not None:
            size_bytes += _items_bound_bytes([result.previous])
    return size_bytes


def _items_bound_bytes(items: list[Item]) -> int:
    size_bytes = PART_BYTES * len(items)
    for key, _, value in items:
        size_bytes += len(key) + len(value)
    return size_bytes
