"""Plans the undo of all changes since a point: `--to`, and perhaps `--until`.

The plan compares two states. The changes between them only supply the users and times, so they may have holes.
"""

from datetime import UTC, datetime

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.plans import UndoArguments
from sharedlogkv.cli.past.differences import compare_items, compare_states, pair
from sharedlogkv.cli.past.reading import open_past
from sharedlogkv.cli.plans.plan import Plan, Reason
from sharedlogkv.cli.points import describe_point
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.undo.leases import LeaseRules
from sharedlogkv.cli.undo.outline import Outline
from sharedlogkv.cli.undo.trails import Authors
from sharedlogkv.client import Store


async def plan_return(plan: Plan, store: Store, scope: Scope, arguments: UndoArguments) -> Outline:
    """Plan the writes that give the keys their state at `--to`."""
    with open_past(store, scope, accepts_doubt=True, accepts_loss=arguments.accept_doubt) as past:
        now, changes = datetime.now(UTC), None
        wanted, until, present = [await past.read_state(point) for point in (arguments.to, arguments.until, None)]
        if arguments.until is not None and wanted.revision > until.revision:
            raise CommandFailed("--until is before --to", ExitStatus.USAGE)
        rules = LeaseRules(store, wanted, with_leases=arguments.with_leases)
        plan.scope, plan.revision, plan.forbids = scope, present.revision, lambda _: arguments.until is None
        later = (each.key async for each in compare_states(until, present))
        later_key = await anext(later, None) if until.revision < present.revision else None
        async for key, item, old in pair(present, wanted):
            while later_key is not None and later_key < key:
                later_key = await anext(later, None)
            if (write := compare_items(key, item, old)) and key == later_key:
                plan.leave_out(key, Reason.CHANGED_LATER, "it has changed after --until")
            elif write:
                changes = changes or await past.read_changes(after=wanted.revision, until=present.revision)
                authors = Authors()
                for change in changes.table.read_changes(key):
                    authors.add(change)
                if await rules.add(
                    plan, write, authors.describe(now=now), None if changes.hole else authors.only_change
                ):
                    continue
            if arguments.until is None:
                plan.keep(key, item)
    point = describe_point(arguments.to or wanted.revision, wanted.revision, now=now)
    if_empty = f"Nothing to undo for {scope.describe()} since {point}."
    if scope.name and not wanted.keys:
        if_empty = (
            f"Nothing to undo: {scope.describe_no_match(f'at revision {wanted.revision} or {present.revision}')}."
        )
    warning = f"{'None of these keys existed' if scope.is_prefix else 'The key did not exist'} at {point}."
    title = f"Plan to take {scope.describe()} back to {point}:"
    refusal = None
    if plan and not wanted.keys and not arguments.allow_empty:
        if isinstance(arguments.to, int):
            hint = "a number alone is a revision, and 10m means ten minutes ago"
            streams.note(f"warning: the undo returns to a state without keys; {hint}")
        elif wanted.is_before_beginning:  # usually a mistyped date
            problem = "nothing was written, because the store began after this moment"
            refusal = CommandFailed(f"{problem}; to delete these keys, add --allow-empty", ExitStatus.CONDITION_FAILED)
    return Outline(wanted.revision, title, if_empty, None if wanted.keys else warning, refusal)
