"""The command `import`: gives the keys below a prefix the values of a source, and writes only what differs."""

import contextlib
from typing import Final

from sharedlogkv.cli import plain_data
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.options.plans import ImportArguments
from sharedlogkv.cli.past.reading import open_past
from sharedlogkv.cli.plans.allowance import Allowance
from sharedlogkv.cli.plans.execution import Execution
from sharedlogkv.cli.plans.lock import PlanLock
from sharedlogkv.cli.plans.plan import Plan
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import count_progress
from sharedlogkv.cli.terminal.text import escape_text, format_count
from sharedlogkv.cli.transfer.former_layout import read_former_layout
from sharedlogkv.cli.transfer.import_plan import ImportPlanner
from sharedlogkv.cli.transfer.source import Source, open_source
from sharedlogkv.client import Store

_STANDARD_INPUT: Final = ("-", "/dev/stdin")


async def run_import(store: Store, arguments: ImportArguments) -> None:
    """Run `slkv import`."""
    allowance = await Allowance.ask(store)
    layout = await read_former_layout(store, prefix := arguments.prefix or b"")
    async with contextlib.AsyncExitStack() as stack:
        source = stack.enter_context(open_source(arguments, prefix, store_name=allowance.store_name, layout=layout))
        if source.encrypted_source and not allowance.is_encrypted:
            plain_data.warn_of_copy(source.encrypted_source, "this store")
        if arguments.prune and source.is_empty:
            content = "only placeholders such as .gitkeep" if source.count else "no keys"
            problem = f"nothing was written, because {source.name} has {content}, and --prune would delete all"
            raise CommandFailed(f"{problem}; check the source, or use `del --prefix`", ExitStatus.CONDITION_FAILED)
        plan, lock = stack.enter_context(Plan()), await stack.enter_async_context(PlanLock(store))
        if arguments.yes:
            await lock.take(source.scope)
        planner = ImportPlanner(plan, source, arguments, allowance.value_limit_bytes)
        with open_past(store, source.scope) as past, count_progress(source.count) as advance:
            await planner.compare(present := await past.read_state(), advance)
        plan.scope, plan.revision = source.scope, present.revision
        execution = Execution(store, plan, lock, source.scope, arguments, allowance, is_secret=source.is_secret)
        _show(execution, source)
        if planner.surplus:
            streams.note(f"--prune would delete {format_count(planner.surplus, 'key')} that the source lacks")
        if (deleted := plan.counts["deleted"]) > max(1, present.keys / 2) and arguments.max_deletions is None:
            most = f"most keys, {deleted:,} of {present.keys:,}"
            streams.note(f"warning: --prune deletes {most}; --max-deletions N refuses such a plan")
        await execution.carry_out(stops_early=True, is_input_used=arguments.source in _STANDARD_INPUT)
        execution.report({"keys": source.count}, withheld=planner.withheld)
    if source.faults and not arguments.dry_run:
        message = f"left out {format_count(source.faults, 'file')}; finish the checkout, and repeat the import"
        raise CommandFailed(message, ExitStatus.CONDITION_FAILED)


def _show(execution: Execution, source: Source) -> None:
    name, keys = escape_text(source.name), format_count(source.count, "key")
    place = f"{'below' if source.scope.is_prefix else 'as'} '{format_visibly(source.scope.name)}'"
    place = place if source.scope.name else "without a prefix"
    reason = f"the store has the {keys} of {name} already" if source.count else f"{name} has no keys"
    execution.show(f"Plan to import {keys} of {name} {place}:", if_empty=f"Nothing to import: {reason}.")
