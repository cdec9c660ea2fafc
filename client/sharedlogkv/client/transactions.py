"""The conditions, operations and results of a transaction, and their form in `POST /v1/txn`."""

from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Any, Final, SupportsFloat, TypeAlias

from sharedlogkv.client import checks
from sharedlogkv.client.errors import ResultsLost
from sharedlogkv.client.model import NO_VERSION, Item, Json, build_member, parse_item


@dataclass(frozen=True, slots=True)
class Compare:
    """A condition on a key. All given fields must match.

    `version=0` means that the key does not exist. With `NO_VERSION`, the condition never holds.
    """

    key: str | bytes
    _: KW_ONLY
    version: int | None = None
    exists: bool | None = None
    value: str | bytes | None = None
    lease: str | None = None

    def __post_init__(self) -> None:
        _check_fields(self, key=checks.key)
        _check_given_fields(self, version=checks.version, exists=checks.flag, value=checks.value, lease=checks.lease_id)
        if self.version == 0 and self.version is not NO_VERSION and self.exists:
            raise ValueError("version=0 means that the key does not exist, which contradicts exists=True")


@dataclass(frozen=True, slots=True)
class Put:
    """Write a key. It is deleted when `lease` ends, or after `ttl_seconds`."""

    key: str | bytes
    value: str | bytes
    _: KW_ONLY
    lease: str | None = None
    ttl_seconds: int | None = None

    def __post_init__(self) -> None:
        _check_fields(self, key=checks.key, value=checks.value)
        _check_given_fields(self, lease=checks.lease_id, ttl_seconds=checks.ttl_seconds)


@dataclass(frozen=True, slots=True)
class Delete:
    """Delete a key, or with `prefix=True` all keys that begin with it."""

    key: str | bytes
    _: KW_ONLY
    prefix: bool = False

    def __post_init__(self) -> None:
        deletes_all = not self.key and self.prefix
        if deletes_all and not isinstance(self.prefix, SupportsFloat | str | bytes):  # such as a list, or a UUID
            checks.refuse("Delete.prefix", self.prefix, "True or False", "give each prefix as the key of a Delete")
        _check_fields(self, key=checks.key, prefix=checks.flag)


@dataclass(frozen=True, slots=True)
class Get:
    """Read a key, or with `prefix=True` all keys that begin with it. It sees the operations before it."""

    key: str | bytes
    _: KW_ONLY
    prefix: bool = False

    def __post_init__(self) -> None:
        _check_fields(self, key=checks.key, prefix=checks.flag)


Operation: TypeAlias = Put | Delete | Get
OPERATIONS: Final = (Put, Delete, Get)


def _check_fields(part: Compare | Operation, **fields: Callable[[str, object], object]) -> None:
    """Replace each field by the result of its check."""
    for name, check in fields.items():
        object.__setattr__(part, name, check(f"{type(part).__name__}.{name}", getattr(part, name)))


def _check_given_fields(part: Compare | Operation, **fields: Callable[[str, object], object]) -> None:
    _check_fields(part, **{name: check for name, check in fields.items() if getattr(part, name) is not None})


@dataclass(frozen=True, slots=True)
class OperationResult:
    """The result of one operation.

    Attributes:
        items: the items that a `Get` found.
        version: the version that a `Put` wrote.
        lease: the id of the lease of a `Put`.
        deleted: the number of keys that a `Delete` removed; None if the caller may not read them.
    """

    items: tuple[Item, ...] = ()
    version: int | None = None
    lease: str | None = None
    deleted: int | None = None


@dataclass(frozen=True, slots=True)
class TransactionResult:
    """The result of a transaction.

    Attributes:
        succeeded: True if all conditions held and `then` ran; False if `else_` ran.
        revision: the revision of the transaction, or the store's revision if no key changed.
    """

    succeeded: bool
    revision: int
    _results: tuple[OperationResult, ...] | None

    @property
    def results(self) -> tuple[OperationResult, ...]:
        """One result for each operation that ran.

        Raises:
            ResultsLost: the first answer was lost. For a retry, the store remembers only `succeeded` and `revision`.
        """
        if self._results is None:
            raise ResultsLost(
                f"the transaction was carried out at revision {self.revision}, but its results were lost; "
                "read the keys at this revision, and do not repeat the transaction"
            )
        return self._results


def has_writes(operations: Sequence[Operation] | None) -> bool:
    """Return True if one of the operations can change a key."""
    return any(not isinstance(operation, Get) for operation in operations or ())


def build_transaction(if_: Sequence[Compare], then: Sequence[Operation], else_: Sequence[Operation] | None) -> Json:
    """Return the body of the request."""
    body = {"if": [_build_compare(compare) for compare in if_], "then": [_build_operation(op) for op in then]}
    if else_ is not None:
        body["else"] = [_build_operation(op) for op in else_]
    return body


def _build_compare(compare: Compare) -> Json:
    members: dict[str, Any] = {
        "version": compare.version or None,
        "exists": False if compare.version == 0 else compare.exists,
        "lease": compare.lease,
    }
    if compare.version is NO_VERSION:
        members |= {"version": 1, "exists": False}  # A contradiction, because the store refuses the version 0.
    if compare.value is not None:
        members |= build_member("value", compare.value)
    return build_member("key", compare.key) | _without_none(members)


def _build_operation(operation: Operation) -> Json:
    if isinstance(operation, Put):
        options = _without_none({"lease": operation.lease, "ttl": operation.ttl_seconds})
        return build_member("put", operation.key) | build_member("value", operation.value) | options
    name = "get" if isinstance(operation, Get) else "delete"
    return build_member(name, operation.key) | ({"prefix": True} if operation.prefix else {})


def _without_none(members: Json) -> dict[str, Any]:
    return {name: value for name, value in members.items() if value is not None}


def parse_transaction_result(document: Json, *, is_replayed: bool) -> TransactionResult:
    """Parse the body of the answer."""
    results = tuple(
        OperationResult(
            tuple(map(parse_item, result.get("items", ()))),
            result.get("version"),
            result.get("lease"),
            result.get("deleted"),
        )
        for result in document["results"]
    )
    return TransactionResult(document["succeeded"], document["revision"], None if is_replayed else results)
