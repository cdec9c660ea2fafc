"""Compares the store with a plan. This finds the conflicts that the conditions of a transaction can't cover (ADR 55).

The log does not tell the put of another plan from the put of an application. But a plan ends, and a *busy writer* goes
on putting one key at a time. The puts of a busy writer are no conflict: they count as later than the plan. If the
writer is a plan after all, it finishes later, and its own check decides.
"""

import heapq
from asyncio import sleep
from collections.abc import Collection
from typing import Final, NamedTuple

from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.past.differences import Kind, as_stream, pair
from sharedlogkv.cli.past.reading import open_past
from sharedlogkv.cli.plans.plan import Plan
from sharedlogkv.client import Store
from sharedlogkv.client.model import parse_member
from sharedlogkv.client.past.states import State

PAUSES_SECONDS: Final = (0.1, 0.3, 0.7)
"""A writer is busy if it has written again after one of these pauses."""


class Conflict(Exception):
    """Another client has changed a key against the plan."""

    def __init__(self, key: bytes) -> None:
        super().__init__(f"somebody has changed the key '{format_visibly(key)}' since the plan")


class _Put(NamedTuple):
    """A put against the plan. `is_new` is True if the plan has not seen the key."""

    key: bytes
    is_new: bool


async def require_as_planned(store: Store, state: State, plan: Plan, pending: Collection[Kind]) -> list[bytes]:
    """Return the keys that a busy writer has put against the plan. Writes of the `pending` kinds need not be done.

    Raises:
        Conflict: the state differs from the plan for another cause.
    """
    if not (puts := await _find_puts(state, plan, pending)):
        return []
    unexplained = list(puts.values())
    for seconds in PAUSES_SECONDS:
        await sleep(seconds)
        with open_past(store, plan.scope) as past:
            present = await _find_puts(await past.read_state(), plan, pending)
        # A writer that only adds keys explains no changed value, and vice versa.
        ongoing = {put.is_new for revision, put in present.items() if revision > state.revision}
        if not (unexplained := [put for put in unexplained if put.is_new not in ongoing]):
            return [put.key for put in puts.values()]
    raise Conflict(unexplained[0].key)


async def _find_puts(state: State, plan: Plan, pending: Collection[Kind]) -> dict[int, _Put]:
    """Return the puts against the plan by revision. Raises `Conflict` for a deletion, or two puts in one revision."""
    puts: dict[int, _Put] = {}
    rows = heapq.merge(plan, plan.read_kept(), key=lambda row: row.key)
    async for key, item, row in pair(state, as_stream((row.key, row) for row in rows)):
        if row is None:
            is_allowed = item is None or "lease" in item or not plan.forbids(key)
        else:
            allowed = (row.after, row.before) if row.kind in pending else (row.after,)
            is_allowed = (item and parse_member(item, "value")) in [each and each.value for each in allowed]
        if not is_allowed:
            if item is None or (revision := item.get("version", 0)) in puts:
                raise Conflict(key)
            puts[revision] = _Put(key, is_new=row is None)
    return puts
