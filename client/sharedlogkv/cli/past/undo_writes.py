"""Sends the writes of an undo. Each has the condition that its key is still as the plan has seen it."""

from collections.abc import Iterator, Sequence
from typing import Final

from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.past.differences import Difference
from sharedlogkv.cli.past.undo_leases import Reason
from sharedlogkv.cli.past.undo_plan import UndoPlan
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import show_phase
from sharedlogkv.client import Compare, ConditionFailed, Delete, LeaseNotFound, Operation, Put, Refused, Store
from sharedlogkv.client.deletion import PART_KEYS
from sharedlogkv.client.messages import Request, percent_encode

PART_BYTES: Final = 512 << 10
_TOO_LARGE: Final = ("transaction-too-large", "value-too-large")


async def carry_out(store: Store, plan: UndoPlan) -> None:
    """Send the writes. Those that the store refuses for their key's sake join the plan's left-out keys.

    Writes that free bytes go first. So an undo needs no more room in a store or a quota than its result does.
    """
    writes = (write for grows in (False, True) for write in plan if _grows(write) is grows)
    with show_phase("writing", len(plan)) as advance:
        while part := _take_part(writes):
            await _write(store, plan, part)
            advance(len(part))


def _grows(write: Difference) -> bool:
    return write.after is not None and (write.before is None or len(write.after.value) > len(write.before.value))


def _take_part(writes: Iterator[Difference]) -> list[Difference]:
    """Return the writes of the next transaction."""
    part, size_bytes = list[Difference](), 0
    for write in writes:
        part.append(write)
        size_bytes += 0 if write.after is None else len(write.after.value)
        if len(part) == PART_KEYS or size_bytes >= PART_BYTES:
            break
    return part


async def _write(store: Store, plan: UndoPlan, writes: Sequence[Difference]) -> None:
    """Send writes as one transaction, or in halves if the store refuses it."""
    try:
        if len(writes) == 1 and writes[0].after is not None and not _has_no_version(writes[0]):
            await _put(store, writes[0])
        else:
            await store.transaction(if_=[*map(_build_condition, writes)], then=[*map(_build_operation, writes)])
    except Refused as error:
        if not isinstance(error, (ConditionFailed, LeaseNotFound)) and error.code not in _TOO_LARGE:
            raise
        if len(writes) > 1:
            await _write(store, plan, writes[: len(writes) // 2])
            await _write(store, plan, writes[len(writes) // 2 :])
            return
        reason = Reason.TOO_LARGE if error.code in _TOO_LARGE else Reason.CHANGED_SINCE_PLAN
        plan.leave_out(writes[0].key, reason)
        detail = f": {error}" if reason is Reason.TOO_LARGE else ""
        streams.note(f"left out '{format_visibly(writes[0].key)}': {reason.value}{detail}")


async def _put(store: Store, write: Difference) -> None:
    """Write without a transaction, whose JSON has no room for the largest values. etcd's API may have accepted them."""
    assert write.after is not None
    condition = {"If-None-Match": "*"} if write.before is None else {"If-Match": f'"{write.before.version}"'}
    query = {"lease": write.after.lease, "ttl": write.ttl_seconds}
    headers = {**condition, "SLKV-Value-Limit": "etcd"}
    request = Request("PUT", f"/v1/kv/{percent_encode(write.key)}", query, headers, write.after.value)
    await store.transport.call(request.with_idempotency_key())


def _has_no_version(write: Difference) -> bool:
    """Return whether the present value is a foreign record. The leader may give it a version at any moment."""
    return write.before is not None and not write.before.version


def _build_condition(write: Difference) -> Compare:
    if write.before is None:
        return Compare(write.key, exists=False)
    if _has_no_version(write):
        return Compare(write.key, value=write.before.value)
    return Compare(write.key, version=write.before.version)


def _build_operation(write: Difference) -> Operation:
    if write.after is None:
        return Delete(write.key)
    return Put(write.key, write.after.value, lease=write.after.lease, ttl_seconds=write.ttl_seconds)
