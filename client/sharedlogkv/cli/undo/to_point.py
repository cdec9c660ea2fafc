"""Plans the undo of all changes since a point: `--to`, and perhaps `--until`.

The plan compares two states. The changes between them only supply the users and times, so they may have holes.
"""

from collections.abc import AsyncIterator
from datetime import UTC, datetime

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.plans import UndoArguments
from sharedlogkv.cli.past.differences import Difference, compare_states
from sharedlogkv.cli.past.reading import open_past
from sharedlogkv.cli.plans.execution import FIRST_REVISION
from sharedlogkv.cli.plans.plan import Plan, Reason
from sharedlogkv.cli.points import describe_point
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.undo.leases import LeaseRules
from sharedlogkv.cli.undo.outline import Outline
from sharedlogkv.cli.undo.trails import Authors
from sharedlogkv.client import Store
from sharedlogkv.client.past.states import State


async def plan_return(plan: Plan, store: Store, scope: Scope, arguments: UndoArguments) -> Outline:
    """Plan the writes that give the keys their state at `--to`."""
    with open_past(store, scope) as past:
        now, changes = datetime.now(UTC), None
        wanted, until, present = [await past.read_state(point) for point in (arguments.to, arguments.until, None)]
        if arguments.until is not None and wanted.revision > until.revision:
            raise CommandFailed("--until is before --to", ExitStatus.USAGE)
        rules = LeaseRules(store, wanted, with_leases=arguments.with_leases)
        writes = compare_states(present, wanted)
        if until.revision < present.revision:
            writes = _leave_out_later(plan, writes, compare_states(until, present))
        async for write in writes:
            if changes is None:
                changes = await past.read_changes(after=wanted.revision, until=present.revision)
            authors = Authors()
            for change in changes.table.read_changes(write.key):
                authors.add(change)
            await rules.add(plan, write, authors.describe(now=now))
    point = describe_point(arguments.to or wanted.revision, wanted.revision, now=now)
    if_empty = f"Nothing to undo for {scope.describe()} since {point}."
    if scope.name and not wanted.keys:
        if_empty = (
            f"Nothing to undo: {scope.describe_no_match(f'at revision {wanted.revision} or {present.revision}')}."
        )
    warning = f"{'None of these keys existed' if scope.is_prefix else 'The key did not exist'} at {point}."
    title = f"Plan to take {scope.describe()} back to {point}:"
    refusal = _refuse_empty_store(arguments, scope, wanted)
    return Outline(wanted.revision, present.revision, title, if_empty, None if wanted.keys else warning, refusal)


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


def _refuse_empty_store(arguments: UndoArguments, scope: Scope, wanted: State) -> CommandFailed | None:
    was_store_empty = not wanted.keys and (not scope.name or wanted.revision <= FIRST_REVISION)
    if not was_store_empty or arguments.allow_empty:
        return None
    hint = "; a number alone is a revision, and 10m means ten minutes ago" if isinstance(arguments.to, int) else ""
    problem = f"nothing was written, because the store had no keys at revision {wanted.revision}{hint}"
    return CommandFailed(f"{problem}; to delete these keys, add --allow-empty", ExitStatus.CONDITION_FAILED)
