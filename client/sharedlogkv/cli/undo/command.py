"""The command `undo`: shows a plan, asks, and writes the old values again.

It never overwrites a change that is later than its plan. So it is safe to interrupt.
"""

import contextlib

from sharedlogkv.cli.options.plans import UndoArguments
from sharedlogkv.cli.plans.allowance import Allowance
from sharedlogkv.cli.plans.execution import Execution
from sharedlogkv.cli.plans.lock import PlanLock
from sharedlogkv.cli.plans.plan import Plan, Reason
from sharedlogkv.cli.reads import widen_folder
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.undo.selections import plan_revision, plan_user
from sharedlogkv.cli.undo.to_point import plan_return
from sharedlogkv.client import Store


async def undo(store: Store, arguments: UndoArguments) -> None:
    """Run `slkv undo`."""
    scope = arguments.scope
    if arguments.to is not None or arguments.revision is not None:  # only one key has a last change
        scope = await widen_folder(store, scope)
    fill = plan_revision if arguments.to is None else plan_return if arguments.user is None else plan_user
    async with contextlib.AsyncExitStack() as stack:
        plan, lock = stack.enter_context(Plan()), await stack.enter_async_context(PlanLock(store))
        if arguments.yes and fill is plan_return:  # the other plans know their keys only afterwards
            await lock.take(scope)
        outline = await fill(plan, store, scope, arguments)
        execution = Execution(store, plan, lock, scope, arguments, await Allowance.ask(store))
        execution.show(outline.title, if_empty=outline.if_empty, warning=outline.warning)
        if spread := scope.describe_spread(write.key for write in plan):
            streams.note(f"warning: {spread}")
        if outline.refusal is not None and plan and not arguments.dry_run:
            raise outline.refusal
        withheld = _count_withheld(plan, scope, arguments)
        await execution.carry_out(repetition=outline.repetition)
        execution.report({"toRevision": outline.to_revision}, withheld=withheld)


def _count_withheld(plan: Plan, scope: Scope, arguments: UndoArguments) -> int:
    """Return the number of left-out keys that the user has named, directly or by their revision.

    A span of time always has the keys of running clients. And `--revision` is meant to spare later changes, so these
    count only if nothing else remains.
    """
    if scope.is_prefix and arguments.revision is None:
        return 0
    return plan.left_out.total() - (plan.left_out[Reason.CHANGED_LATER] if plan else 0)
