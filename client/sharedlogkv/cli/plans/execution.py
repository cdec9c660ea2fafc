"""The steps that follow the making of a plan: show it, ask, write it, and report."""

import itertools
import shlex
import sys
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.plans import PlanArguments
from sharedlogkv.cli.past.differences import Difference
from sharedlogkv.cli.plans.allowance import Allowance
from sharedlogkv.cli.plans.plan import LEASE_REASONS, Plan
from sharedlogkv.cli.plans.question import require_consent
from sharedlogkv.cli.plans.writes import Writer
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import escape_bytes, format_count
from sharedlogkv.client import NotDone, Store
from sharedlogkv.client.model import build_member

FIRST_REVISION: Final = 1
"""A leader's first write gets the revision after this one."""


def format_undo(arguments: PlanArguments, scope: Scope, revision: int) -> str:
    """Return the command that takes the keys of a scope back to a revision."""
    words = ["kubectl", "slkv", "undo", arguments.store] if arguments.store else ["slkv", "undo"]
    words += arguments.connection_words
    name = escape_bytes(scope.name)
    if name.startswith("-"):
        name = f"\\x2d{name[1:]}"  # it would be taken for an option
    words += ["--prefix", name] if scope.is_prefix and name else [name or "--all"]
    words += ["--escaped"] if "\\" in name else []
    words += ["--allow-empty"] if revision <= FIRST_REVISION else []
    return shlex.join([*words, "--to", str(revision)])


class Execution:
    """One plan on its way to the store. Call `show`, `carry_out` and `report`, in this order.

    Args:
        store: the store.
        plan: the filled plan.
        arguments: the command's arguments; `options/plans.py` defines them.
        allowance: what the store accepts.
        revision: the revision that the plan has seen.
    """

    def __init__(self, store: Store, plan: Plan, arguments: PlanArguments, allowance: Allowance, revision: int) -> None:
        self._plan = plan
        self._arguments = arguments
        self._allowance = allowance
        self._revision = revision
        self._writer = Writer(store, plan, limit_bytes=allowance.value_limit_bytes)
        self._is_atomic = self._writer.fits_one_transaction()
        self._left_out_by_plan = plan.left_out.total()

    def show(self, title: str, *, if_empty: str, warning: str | None = None) -> None:
        """Print the plan, or the line `if_empty`. With `--output json`, standard error gets the lines."""
        plan, arguments = self._plan, self._arguments
        lines: Iterable[str] = [if_empty]
        if plan or plan.left_out:
            rows = plan.format_lines(with_all_creations=arguments.dry_run, with_values=not arguments.keys_only)
            lines = itertools.chain([title], rows, [warning] if plan and warning else [])
        if not self._is_atomic:
            way_back = f"The state before it is revision {self._revision}."  # in case the command is killed
            lines = itertools.chain(lines, [f"This is too large for one transaction, so it is not atomic. {way_back}"])
        for line in lines:
            if arguments.output == "json":
                print(line, file=sys.stderr)
            else:
                streams.write_lines([line])

    async def carry_out(
        self, *, if_interrupted: str, unchanged: Sequence[Difference] | None = None, is_input_used: bool = False
    ) -> None:
        """Ask, and write the plan. A dry run only notes why the store would refuse it.

        Args:
            if_interrupted: the note for the case that a part may have been written.
            unchanged: if given, a plan that fits one transaction is written as a whole or not at all. See
                `Writer.write_all_or_nothing`. Otherwise a key that has changed since the plan is left out.
            is_input_used: see `require_consent`.
        """
        if not self._plan:
            return
        obstacle = self._allowance.find_obstacle(self._plan)
        if self._arguments.dry_run:
            if obstacle is not None:
                streams.note(f"this plan could not be carried out: {obstacle}")
            return
        if obstacle is not None:
            raise CommandFailed(f"nothing was written: {obstacle}", obstacle.status)
        if not self._arguments.yes:
            require_consent(is_input_used=is_input_used)
        try:
            if unchanged is not None and self._is_atomic:
                await self._writer.write_all_or_nothing(unchanged)
            else:
                await self._writer.write_in_parts()
        except CommandFailed:
            if self._writer.written:
                streams.note(if_interrupted)
            raise
        except BaseException as error:  # also a signal, or the cancellation that it causes
            is_untouched = isinstance(error, NotDone) and not self._writer.written
            streams.note("nothing was written" if is_untouched else if_interrupted)
            raise

    def report(self, members: Mapping[str, object], *, suffix: str = "") -> None:
        """Print the result.

        Args:
            members: the command's own part of the JSON.
            suffix: follows the line of text, if keys were written.

        Raises:
            CommandFailed: keys of the plan were left out while it was written.
        """
        plan, written = self._plan, self._writer.written
        skipped = plan.left_out.total() - self._left_out_by_plan
        if self._arguments.output == "json":
            streams.write_json({**members, **self._build_json(skipped)})
        elif plan and not self._arguments.dry_run:
            lines = [f"Wrote {format_count(written, 'key')}. Before that, the revision was {self._revision}."]
            if done := len(plan) - written - skipped:
                lines.insert(0, f"Somebody else has written {format_count(done, 'key')} of the plan meanwhile.")
            streams.write_lines([*lines, suffix] if suffix and written else lines)
        if skipped:
            message = f"left {format_count(skipped, 'key')} of the plan unchanged; the lines above name them"
            raise CommandFailed(message, ExitStatus.CONDITION_FAILED)

    def _build_json(self, skipped: int) -> dict[str, object]:
        plan = self._plan
        return {
            "planRevision": self._revision,
            "revision": self._writer.last_revision,
            "planned": {kind: plan.counts[kind] for kind in ("created", "changed", "deleted")},
            "atomic": self._is_atomic,
            "written": self._writer.written,
            "skipped": skipped,
            "leased": sum(plan.left_out[each] for each in LEASE_REASONS),
            "leftOut": [
                build_member("key", key) | {"reason": reason.name.lower().replace("_", "-")}
                for key, reason in plan.read_left_out()
            ],
        }
