"""The command `undo`: shows a plan, asks, and writes the old values again."""

import contextlib
from argparse import Namespace
from collections.abc import AsyncIterator
from datetime import UTC, datetime

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.past.differences import CountedState, Difference, compare_states
from sharedlogkv.cli.past.log_state import LogState, open_log_state
from sharedlogkv.cli.past.states import State, open_states
from sharedlogkv.cli.plans.allowance import Allowance
from sharedlogkv.cli.plans.execution import FIRST_REVISION, Execution
from sharedlogkv.cli.plans.plan import Plan, Reason
from sharedlogkv.cli.points import describe_point
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.undo.leases import LeaseRules
from sharedlogkv.client import HistoryGone, Store
from sharedlogkv.client.transport import Transport


async def undo(store: Store, arguments: Namespace) -> None:
    """Run `slkv undo`."""
    scope = arguments.scope
    with Plan() as plan:
        wanted, present = await _fill(plan, store.transport, arguments)
        execution = Execution(store, plan, arguments, await Allowance.ask(store.transport), present.revision)
        point = describe_point(arguments.to, wanted.revision, now=datetime.now(UTC))
        if_empty = f"Nothing to undo for {scope.describe()} since {point}."
        if scope.name and not wanted.keys:
            when = f"at revision {wanted.revision} or {present.revision}"
            if_empty = f"Nothing to undo: {scope.describe_no_match(when)}."
        warnings = [] if wanted.keys else [f"None of these keys existed at {point}."]
        execution.show(f"Plan to take {scope.describe()} back to {point}:", if_empty=if_empty, warnings=warnings)
        if plan and not arguments.dry_run:
            _refuse_empty_store(arguments, wanted)
        advice = f"repeat it, or return to the state before it with --to {present.revision}"
        await execution.carry_out(if_interrupted=f"the undo is not complete; {advice}")
        execution.report({"toRevision": wanted.revision})


async def _fill(plan: Plan, transport: Transport, arguments: Namespace) -> tuple[CountedState, CountedState]:
    """Fill the plan, and return the wanted and the present state."""
    async with contextlib.AsyncExitStack() as stack:
        opening = open_states(transport, arguments.scope, [arguments.to, arguments.until, None])
        past, until, now = await stack.enter_async_context(opening)
        if arguments.until is not None and past.revision > until.revision:
            raise CommandFailed("--until is before --to", ExitStatus.USAGE)
        expiries = _Expiries(stack, transport, arguments.scope, past)
        rules = LeaseRules(transport, expiries.find, with_leases=arguments.with_leases)
        wanted, present = CountedState(past), CountedState(now)
        writes = compare_states(present, wanted)
        if until.revision < present.revision:
            writes = _leave_out_later(plan, writes, compare_states(until, present))
        async for write in writes:
            outcome = await rules.judge(write)
            if isinstance(outcome, Reason):
                plan.leave_out(write.key, outcome)
            else:
                plan.add(outcome)
    return wanted, present


async def _leave_out_later(
    plan: Plan, writes: AsyncIterator[Difference], later: AsyncIterator[Difference]
) -> AsyncIterator[Difference]:
    """Yield the writes whose keys are not in `later`. Both are in the order of the keys."""
    change = await anext(later, None)
    async for write in writes:
        while change is not None and change.key < write.key:
            change = await anext(later, None)
        if change is None or change.key != write.key:
            yield write
        else:
            plan.leave_out(write.key, Reason.CHANGED_LATER, "it has changed after --until")


class _Expiries:
    """The expiries in a state. Only the log has them, so it is read at the first question if it was not read yet."""

    def __init__(self, stack: contextlib.AsyncExitStack, transport: Transport, scope: Scope, state: State) -> None:
        self._stack = stack
        self._log_state = state if isinstance(state, LogState) else None
        self._opening = (
            None if self._log_state else open_log_state(transport, scope, state.revision, consistency="eventual")
        )

    async def find(self, lease: str) -> datetime | None:
        opening, self._opening = self._opening, None
        if opening is not None:
            with contextlib.suppress(HistoryGone):
                self._log_state = await self._stack.enter_async_context(opening)
        return None if self._log_state is None else self._log_state.find_expiry(lease)


def _refuse_empty_store(arguments: Namespace, wanted: CountedState) -> None:
    was_store_empty = not wanted.keys and (not arguments.scope.name or wanted.revision <= FIRST_REVISION)
    if was_store_empty and not arguments.allow_empty:
        hint = "; a number alone is a revision, and 10m means ten minutes ago" if isinstance(arguments.to, int) else ""
        problem = f"nothing was written, because the store had no keys at revision {wanted.revision}{hint}"
        raise CommandFailed(f"{problem}; to delete these keys, add --allow-empty", ExitStatus.CONDITION_FAILED)
