"""Compares the store with a plan. This finds the conflicts that the conditions of a transaction can't cover."""

import heapq
from collections.abc import Collection

from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.past.differences import Kind, as_stream, pair
from sharedlogkv.cli.plans.plan import Plan
from sharedlogkv.client.model import parse_member
from sharedlogkv.client.past.states import State


class Conflict(Exception):
    """Another client has changed a key against the plan."""

    def __init__(self, key: bytes) -> None:
        super().__init__(f"somebody has changed the key '{format_visibly(key)}' since the plan")


async def require_as_planned(state: State, plan: Plan, pending: Collection[Kind]) -> None:
    """Raise `Conflict` unless all keys have their wanted values. Writes of the `pending` kinds need not be done."""
    rows = heapq.merge(plan, plan.read_kept(), key=lambda row: row.key)
    async for key, item, row in pair(state, as_stream((row.key, row) for row in rows)):
        if row is not None:
            allowed = (row.after, row.before) if row.kind in pending else (row.after,)
            if (item and parse_member(item, "value")) not in [each and each.value for each in allowed]:
                raise Conflict(key)
        elif item and "lease" not in item and plan.forbids(key):
            raise Conflict(key)
