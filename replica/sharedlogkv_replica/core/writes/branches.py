"""The transactions of etcd's API: compares and steps, which may be nested, and their results.

A `Branch` is etcd's whole `Txn`: its compares, and both lists of steps. It is the only operation of its `Transaction`
(`core/writes/transactions.py`). An `Update` is etcd's `Put`. The enums have etcd's numbers.

The fields `key` and `end` name a range of keys:

| `end` | keys |
|---|---|
| `ONE_KEY` | only `key` |
| None | all keys from `key` on |
| other bytes | from `key` up to, but without, `end`; none if `end` is not above `key` |
"""

import enum
from typing import Final, TypeAlias

import msgspec

from sharedlogkv_replica.core.records import NO_LEASE, LeaseId, Revision

ONE_KEY: Final = b""

Item: TypeAlias = tuple[bytes, bytes, bytes]
"""Key, header `slkv-rev` and value."""


class CompareTarget(enum.IntEnum):
    """The property of a key that a `Compare` looks at."""

    VERSION = 0
    CREATE = 1
    MOD = 2
    VALUE = 3
    LEASE = 4


class Relation(enum.IntEnum):
    """The relation of a key's property to the operand of a `Compare`."""

    EQUAL = 0
    GREATER = 1
    LESS = 2
    NOT_EQUAL = 3


class SortTarget(enum.IntEnum):
    """The property by which a `Range` sorts. Keys with an equal property stay in ascending order."""

    KEY = 0
    VERSION = 1
    CREATE = 2
    MOD = 3
    VALUE = 4


class Compare(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A condition that must hold for every key of a range.

    In a range without keys, a compare of the value is false, and the other properties are 0.

    Attributes:
        key: start of the range.
        end: end of the range.
        target: the left side of the relation.
        relation: the relation.
        number: the right side, except for `CompareTarget.VALUE`. A lease is given by `lease_number`.
        value: the right side for `CompareTarget.VALUE`.
    """

    key: bytes
    end: bytes | None
    target: CompareTarget
    relation: Relation
    number: int = 0
    value: bytes = b""


class Range(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=11):
    """Read a range: filter, then sort, then apply the limit. The result is a `RangeResult`.

    Attributes:
        key: start of the range.
        end: end of the range.
        revision: the revision to read; 0 for the present state, with the earlier steps of the transaction.
        limit: largest number of items; 0 or less for all.
        sort_target: the property to sort by.
        is_descending: True to begin with the highest property.
        keys_only: True to return empty values.
        count_only: True to return no items.
        min_mod_revision: leave out keys that were last written before this revision. 0 turns a filter off.
        max_mod_revision: leave out keys that were last written after this revision.
        min_create_revision: leave out keys that were created before this revision.
        max_create_revision: leave out keys that were created after this revision.
    """

    key: bytes
    end: bytes | None = ONE_KEY
    revision: int = 0
    limit: int = 0
    sort_target: SortTarget = SortTarget.KEY
    is_descending: bool = False
    keys_only: bool = False
    count_only: bool = False
    min_mod_revision: int = 0
    max_mod_revision: int = 0
    min_create_revision: int = 0
    max_create_revision: int = 0


class Update(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=12):
    """Write a key. The result is an `UpdateResult`.

    Attributes:
        key: the key.
        value: the value.
        lease: the lease whose end deletes the key. With `NO_LEASE`, the key leaves the lease that it has.
        returns_previous: True to return the item that is replaced.
        keeps_value: True to ignore `value`. The key must exist.
        keeps_lease: True to ignore `lease`. The key must exist.
    """

    key: bytes
    value: bytes
    lease: LeaseId = NO_LEASE
    returns_previous: bool = False
    keeps_value: bool = False
    keeps_lease: bool = False


class DeleteRange(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=13):
    """Delete a range. The result is a `DeleteResult`.

    Attributes:
        key: start of the range.
        end: end of the range.
        returns_previous: True to return the deleted items.
        may_stop: True to delete only a part, the first keys, if the deletions exceed one batch of the log.
        known_revision: the sender has read the range at this revision. Returned items that have not changed since have
            an empty value. A leader of an earlier release returns all values, and may also stop for their size.
        is_continued: True if an earlier part has stopped, so that even a rest that fits a batch may be split. A leader
            of an earlier release ignores it.
    """

    key: bytes
    end: bytes | None = ONE_KEY
    returns_previous: bool = False
    may_stop: bool = False
    known_revision: int = 0
    is_continued: bool = False


class Branch(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=10):
    """Run the steps of `then` if all compares hold, and otherwise the steps of `otherwise`.

    All compares see the state before the transaction, also in a nested branch.
    """

    compares: tuple[Compare, ...] = ()
    then: "tuple[Step, ...]" = ()
    otherwise: "tuple[Step, ...]" = ()


Step: TypeAlias = Range | Update | DeleteRange | Branch


class RangeResult(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=11):
    """The result of a `Range`.

    Attributes:
        revision: revision of the store after the step, whichever revision was read.
        items: the keys that were read.
        count: number of keys in the range. It ignores the limit and the filters.
        more: True if the limit has cut `items`.
    """

    revision: Revision
    items: list[Item]
    count: int
    more: bool = False


class UpdateResult(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=12):
    """The result of an `Update`: its revision, and the replaced item if there was one and the step asked for it."""

    revision: Revision
    previous: Item | None = None


class DeleteResult(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=13):
    """The result of a `DeleteRange`.

    Attributes:
        revision: revision of the store after the step.
        deleted: number of deleted keys.
        previous: the deleted items, if the step asked for them.
        next_key: if the step has stopped, the start of the rest of the range; otherwise None.
    """

    revision: Revision
    deleted: int
    previous: list[Item]
    next_key: bytes | None = None


class NestedResult(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=10):
    """The result of a `Branch` within a branch: whether its compares held, and a result for each step that ran."""

    succeeded: bool
    steps: "tuple[StepResult, ...]"


StepResult: TypeAlias = RangeResult | UpdateResult | DeleteResult | NestedResult
