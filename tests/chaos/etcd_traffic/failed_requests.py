"""Finds the failed requests of a round that took effect, and the revision of each.

The validator tries each failed request at each later moment, and an outage leaves too many for that. So each failed
request is given the outcome that the topic shows. This only removes choices, so no invalid history becomes valid.
"""

from collections.abc import Iterator, Sequence
from operator import itemgetter
from typing import Final

from tests.chaos.robustness.etcd_reports import Document

PUT: Final = "put-operation"
DELETE: Final = "delete-operation"

_Keys = dict[str, tuple[int, int]]
"""The revision and the number of writes of each key that exists."""


def find_persisted(
    operations: Sequence[Document], writes: Sequence[tuple[int, Document]]
) -> Iterator[tuple[int, Document]]:
    """Yield the revision and a failed operation for each of the topic's `writes` that no answer explains.

    Each write lists its changes in `Txn`, also the revocation of a lease. Of several operations that fit, the earliest
    is taken: it can take effect whenever the others can. If none fits, the validator rejects the round.
    """
    by_revision = dict(writes)
    answered = {each["Output"]["Revision"] for each in operations if _has_written(each, by_revision)}
    failed = sorted((each for each in operations if each["Output"]["Error"]), key=itemgetter("Call"))
    keys: _Keys = {}
    for revision, write in writes:
        if revision not in answered:
            fitting = (each for each in failed if _would_cause(each["Input"], write, keys))
            if operation := next(fitting, None):
                failed.remove(operation)
                yield revision, operation
        _apply(write, revision, keys)


def _has_written(operation: Document, writes: dict[int, Document]) -> bool:
    """Tell whether an operation was answered with a revision that it has made itself."""
    request, response = operation["Input"], operation["Output"]
    if response["Error"]:
        return False
    if request["Type"] == "leaseRevoke":
        return request["LeaseRevoke"] == writes.get(response["Revision"], {}).get("LeaseRevoke")
    if request["Type"] != "txn":
        return False
    steps = _choose_branch(request, succeeded=not response["Txn"].get("Failure"))
    results = response["Txn"].get("Results") or ()
    return any(step["Type"] == PUT for step in steps) or any(result.get("Deleted") for result in results)


def _would_cause(request: Document, write: Document, keys: _Keys) -> bool:
    if request["Type"] != write["Type"]:
        return False
    if request["Type"] == "leaseRevoke":
        return bool(request["LeaseRevoke"] == write["LeaseRevoke"])
    succeeded = all(_holds(condition, keys) for condition in request["Txn"].get("Conditions") or ())
    steps = _choose_branch(request, succeeded=succeeded)
    return _list_changes(steps, keys) == _list_changes(write["Txn"]["OperationsOnSuccess"], keys)


def _holds(condition: Document, keys: _Keys) -> bool:
    revision, version = keys.get(condition["Key"], (0, 0))
    if condition.get("ExpectedVersion"):
        return bool(condition["ExpectedVersion"] == version)
    return bool(condition["ExpectedRevision"] == revision)


def _choose_branch(request: Document, *, succeeded: bool) -> list[Document]:
    return request["Txn"].get("OperationsOnSuccess" if succeeded else "OperationsOnFailure") or []


def _list_changes(steps: Sequence[Document], keys: _Keys) -> dict[str, str | None]:
    """Return the new value of each key that the steps change; None for a deletion."""
    deleted = (step["Delete"]["Key"] for step in steps if step["Type"] == DELETE)
    puts = {step["Put"]["Key"]: step["Put"]["Value"]["Value"] for step in steps if step["Type"] == PUT}
    return {**{key: None for key in deleted if key in keys}, **puts}


def _apply(write: Document, revision: int, keys: _Keys) -> None:
    for key, value in _list_changes(write["Txn"]["OperationsOnSuccess"], keys).items():
        if value is None:
            del keys[key]
        else:
            keys[key] = revision, keys.get(key, (0, 0))[1] + 1
