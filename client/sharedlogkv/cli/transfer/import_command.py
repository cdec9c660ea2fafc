"""The command `import`: gives the keys below a prefix the values of a source, and writes only what differs."""

from typing import Final

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.options.plans import ImportArguments
from sharedlogkv.cli.past.reading import open_past
from sharedlogkv.cli.plans.allowance import Allowance
from sharedlogkv.cli.plans.execution import Execution, format_undo
from sharedlogkv.cli.plans.plan import Plan
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import count_progress
from sharedlogkv.cli.terminal.text import escape_text, format_count
from sharedlogkv.cli.transfer.import_plan import ImportPlanner
from sharedlogkv.cli.transfer.source import Source, open_source
from sharedlogkv.client import Store

_STANDARD_INPUT: Final = ("-", "/dev/stdin")


async def run_import(store: Store, arguments: ImportArguments) -> None:
    """Run `slkv import`."""
    allowance = await Allowance.ask(store)
    with open_source(arguments, arguments.prefix or b"", store_name=allowance.store_name) as source, Plan() as plan:
        if arguments.prune and source.is_empty:
            content = "only placeholders such as .gitkeep" if source.count else "no keys"
            problem = f"nothing was written, because {source.name} has {content}, and --prune would delete all"
            raise CommandFailed(f"{problem}; check the source, or use `del --prefix`", ExitStatus.CONDITION_FAILED)
        scope, limit_bytes = Scope(source.prefix, is_prefix=True), allowance.value_limit_bytes
        planner = ImportPlanner(
            plan, source, prunes=arguments.prune, with_leases=arguments.with_leases, value_limit_bytes=limit_bytes
        )
        with open_past(store, scope) as past:
            present = await past.read_state()
            with count_progress(source.count) as advance:
                await planner.compare(present, advance)
        execution = Execution(store, plan, arguments, allowance, present.revision)
        _show(execution, source, scope)
        if planner.surplus:
            streams.note(f"--prune would delete {format_count(planner.surplus, 'key')} that the source lacks")
        way_back = format_undo(arguments, scope, present.revision)
        await execution.carry_out(
            if_interrupted=f"the import may be incomplete; repeat it, or take it back with `{way_back}`",
            unchanged=planner.unchanged,
            is_input_used=arguments.source in _STANDARD_INPUT,
        )
        execution.report({"keys": source.count}, suffix=f"To take it back: {way_back}")
    if planner.withheld and not arguments.dry_run:
        message = f"left out {format_count(planner.withheld, 'key')} of the source; the plan names the reasons"
        raise CommandFailed(message, ExitStatus.CONDITION_FAILED)


def _show(execution: Execution, source: Source, scope: Scope) -> None:
    name, keys = escape_text(source.name), format_count(source.count, "key")
    place = f"below '{format_visibly(scope.name)}'" if scope.name else "without a prefix"
    reason = f"the store has the {keys} of {name} already" if source.count else f"{name} has no keys"
    execution.show(f"Plan to import {keys} of {name} {place}:", if_empty=f"Nothing to import: {reason}.")
