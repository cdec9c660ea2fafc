"""The command `undo`: shows a plan, asks, and writes the old values again.

It never overwrites a change that is later than its plan. So it is safe to interrupt.
"""

from sharedlogkv.cli.options.plans import UndoArguments
from sharedlogkv.cli.plans.allowance import Allowance
from sharedlogkv.cli.plans.execution import Execution, format_undo
from sharedlogkv.cli.plans.plan import Plan
from sharedlogkv.cli.reads import widen_folder
from sharedlogkv.cli.undo.selections import plan_revision, plan_user
from sharedlogkv.cli.undo.to_point import plan_return
from sharedlogkv.client import Store


async def undo(store: Store, arguments: UndoArguments) -> None:
    """Run `slkv undo`."""
    scope = arguments.scope
    if arguments.to is not None or arguments.revision is not None:  # only one key has a last change
        scope = await widen_folder(store, scope)
    fill = plan_revision if arguments.to is None else plan_return if arguments.user is None else plan_user
    with Plan() as plan:
        outline = await fill(plan, store, scope, arguments)
        execution = Execution(store, plan, arguments, await Allowance.ask(store), outline.plan_revision)
        execution.show(outline.title, if_empty=outline.if_empty, warning=outline.warning)
        if outline.refusal is not None and plan and not arguments.dry_run:
            raise outline.refusal
        way_back = f"return to the state before it with `{format_undo(arguments, scope, outline.plan_revision)}`"
        await execution.carry_out(if_interrupted=f"the undo may be incomplete; {outline.repetition}, or {way_back}")
        execution.report({"toRevision": outline.to_revision})
