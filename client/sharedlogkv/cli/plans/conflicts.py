"""Compares the store with a plan. This finds the changes that the conditions of a transaction can't cover (ADR 55)."""

import heapq
from collections.abc import Collection

from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.past.differences import Kind, as_stream, pair
from sharedlogkv.cli.plans.plan import Plan
from sharedlogkv.client.model import NO_VERSION, parse_member
from sharedlogkv.client.past.states import State


class Conflict(Exception):
    """Another client has changed a key against the plan."""

    def __init__(self, key: bytes | None) -> None:
        subject = "a written key" if key is None else f"the key '{format_visibly(key)}'"
        super().__init__(f"somebody has changed {subject} since the plan")


async def find_changed(state: State, plan: Plan, pending: Collection[Kind], *, with_new_keys: bool) -> list[bytes]:
    """Return the keys that differ from the plan's result.

    Args:
        state: the keys of the plan's scope.
        plan: the plan.
        pending: writes of these kinds need not be done.
        with_new_keys: also return the keys that the plan has not seen, and forbids.
    """
    changed = []
    rows = heapq.merge(plan, plan.read_kept(), key=lambda row: row.key)
    async for key, item, row in pair(state, as_stream((row.key, row) for row in rows)):
        if row is None:
            is_allowed = item is None or "lease" in item or not (with_new_keys and plan.forbids(key))
        else:
            is_rewritten = item and row.before and row.before.version not in (NO_VERSION, item.get("version"))
            allowed = (row.after, row.before) if row.kind in pending and not is_rewritten else (row.after,)
            is_allowed = (item and parse_member(item, "value")) in [each and each.value for each in allowed]
        if not is_allowed:
            changed.append(key)
    return changed
