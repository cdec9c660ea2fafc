"""The command `undo`: shows a plan, asks, and writes the old values again.

The command never overwrites a change that is later than its plan. So it is safe to interrupt and to repeat.
"""

import contextlib
import itertools
import sys
import tempfile
from argparse import Namespace
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Final

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.past.differences import CountedState, describe_keys, describe_no_match
from sharedlogkv.cli.past.log_state import LogState, open_log_state
from sharedlogkv.cli.past.states import State, open_states
from sharedlogkv.cli.past.undo_leases import LEASE_REASONS, LeaseRules
from sharedlogkv.cli.past.undo_plan import UndoPlan
from sharedlogkv.cli.past.undo_writes import carry_out
from sharedlogkv.cli.points import describe_point
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_count
from sharedlogkv.client import HistoryGone, Store
from sharedlogkv.client.model import build_member
from sharedlogkv.client.transport import Transport

_FIRST_REVISION: Final = 1
"""A leader's first write gets the revision after this one."""


async def undo(store: Store, arguments: Namespace) -> None:
    """Run `slkv undo`."""
    with tempfile.TemporaryFile(prefix="slkv-") as writes_file, tempfile.TemporaryFile(prefix="slkv-") as left_out_file:
        plan = UndoPlan(writes_file, left_out_file)
        wanted, present = await _fill(plan, store.transport, arguments)
        _show_plan(plan, arguments, wanted, present)
        left_out_by_plan = plan.left_out.total()
        if plan and not arguments.dry_run:
            _require_consent(arguments, wanted)
            try:
                await carry_out(store, plan)
            except BaseException:  # also a signal, or the cancellation that it causes
                advice = f"repeat it, or return to the state before it with --to {present.revision}"
                streams.note(f"the undo is not complete; {advice}")
                raise
        skipped = plan.left_out.total() - left_out_by_plan
        _show_result(plan, arguments, wanted, present, skipped=skipped)
    if skipped:
        message = f"left {format_count(skipped, 'key')} of the plan unchanged; the lines above name them"
        raise CommandFailed(message, ExitStatus.CONDITION_FAILED)


async def _fill(plan: UndoPlan, transport: Transport, arguments: Namespace) -> tuple[CountedState, CountedState]:
    """Fill the plan, and return the wanted and the present state."""
    async with contextlib.AsyncExitStack() as stack:
        opening = open_states(transport, arguments.scope.name, [arguments.to, arguments.until, None])
        past, until, now = await stack.enter_async_context(opening)
        if arguments.until is not None and past.revision > until.revision:
            raise CommandFailed("--until is before --to", ExitStatus.USAGE)
        expiries = _Expiries(stack, transport, arguments.scope.name, past)
        rules = LeaseRules(transport, expiries.find, with_leases=arguments.with_leases)
        wanted, present = CountedState(past), CountedState(now)
        await plan.fill(rules, wanted=wanted, until=until if arguments.until is not None else now, present=present)
    return wanted, present


class _Expiries:
    """The expiries in a state. Only the log has them, so it is read at the first question if it was not read yet."""

    def __init__(self, stack: contextlib.AsyncExitStack, transport: Transport, prefix: bytes, state: State) -> None:
        self._stack = stack
        self._log_state = state if isinstance(state, LogState) else None
        self._opening = (
            None if self._log_state else open_log_state(transport, prefix, state.revision, consistency="eventual")
        )

    async def find(self, lease: str) -> datetime | None:
        opening, self._opening = self._opening, None
        if opening is not None:
            with contextlib.suppress(HistoryGone):
                self._log_state = await self._stack.enter_async_context(opening)
        return None if self._log_state is None else self._log_state.find_expiry(lease)


def _show_plan(plan: UndoPlan, arguments: Namespace, wanted: CountedState, present: CountedState) -> None:
    keys = describe_keys(arguments.scope.name)
    point = describe_point(arguments.to, wanted.revision, now=datetime.now(UTC))
    lines: Iterable[str]
    if plan or plan.left_out:
        lines = itertools.chain([f"Plan to take {keys} back to {point}:"], plan.format_lines())
        if plan and not wanted.keys:
            lines = itertools.chain(lines, [f"None of these keys existed at {point}."])
    elif wanted.keys or not arguments.scope.name:
        lines = [f"Nothing to undo for {keys} since {point}."]
    else:
        lines = [f"Nothing to undo: {describe_no_match(arguments.scope.name, wanted.revision, present.revision)}."]
    output = sys.stderr if arguments.output == "json" else sys.stdout
    output.writelines(f"{line}\n" for line in lines)
    output.flush()


def _require_consent(arguments: Namespace, wanted: CountedState) -> None:
    was_store_empty = not wanted.keys and (not arguments.scope.name or wanted.revision <= _FIRST_REVISION)
    if was_store_empty and not arguments.allow_empty:
        hint = "; a number alone is a revision, and 10m means ten minutes ago" if isinstance(arguments.to, int) else ""
        problem = f"nothing was written, because the store had no keys at revision {wanted.revision}{hint}"
        raise CommandFailed(f"{problem}; to delete these keys, add --allow-empty", ExitStatus.CONDITION_FAILED)
    if arguments.yes:
        return
    if not sys.stdin.isatty():
        raise CommandFailed("nothing was written; add --yes to carry out this plan", ExitStatus.USAGE)
    print("Carry out this plan? [y/N] ", end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise CommandFailed("nothing was written")


def _show_result(plan: UndoPlan, arguments: Namespace, wanted: State, present: State, *, skipped: int) -> None:
    written = 0 if arguments.dry_run else len(plan) - skipped
    if arguments.output == "json":
        revisions = {"toRevision": wanted.revision, "planRevision": present.revision}
        counts = {"written": written, "skipped": skipped, "leased": sum(plan.left_out[each] for each in LEASE_REASONS)}
        left_out = [
            build_member("key", key) | {"reason": reason.name.lower().replace("_", "-")}
            for key, reason in plan.read_left_out()
        ]
        streams.write_json({**revisions, **counts, "leftOut": left_out})
    elif plan and not arguments.dry_run:
        streams.write_lines(
            [f"Wrote {format_count(written, 'key')}. Before that, the revision was {present.revision}."]
        )
