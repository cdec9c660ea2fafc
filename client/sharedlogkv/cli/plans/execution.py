"""The steps that follow the making of a plan: show it, ask, write it, and report."""

import itertools
import shlex
import sys
from collections.abc import Iterable, Mapping

from sharedlogkv.cli import plain_data
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.plans import PlanArguments
from sharedlogkv.cli.plans.allowance import Allowance
from sharedlogkv.cli.plans.conflicts import Conflict
from sharedlogkv.cli.plans.lock import PlanLock
from sharedlogkv.cli.plans.plan import LEASE_REASONS, Plan
from sharedlogkv.cli.plans.question import require_consent
from sharedlogkv.cli.plans.receipt import Receipt
from sharedlogkv.cli.plans.writes import Writer
from sharedlogkv.cli.revisions import format_revisions, join_revisions
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import escape_bytes, format_count
from sharedlogkv.client import Store
from sharedlogkv.client.model import build_member


def format_undo(arguments: PlanArguments, scope: Scope, *options: str) -> str:
    """Return an `undo` of these keys. A user with limited rights needs the scope even for `--revision`."""
    words = ["kubectl", "slkv", "undo", arguments.store] if arguments.store else ["slkv", "undo"]
    words += arguments.connection_words
    name = escape_bytes(scope.name)
    if name.startswith("-"):
        name = f"\\x2d{name[1:]}"  # it would be taken for an option
    words += ["--prefix", name] if scope.is_prefix and name else [name or "--all"]
    words += ["--escaped"] if "\\" in name else []
    return shlex.join([*words, *options])


class Execution:
    """Takes a plan to the store. Call `show`, `carry_out` and `report`.

    Args:
        store: the store.
        plan: the plan.
        lock: see `Writer`.
        scope: the keys that the command has named.
        arguments: the command's arguments.
        allowance: what the store accepts.
        is_secret: no value may be shown.
    """

    def __init__(
        self,
        store: Store,
        plan: Plan,
        lock: PlanLock,
        scope: Scope,
        arguments: PlanArguments,
        allowance: Allowance,
        *,
        is_secret: bool = False,
    ) -> None:
        self._plan = plan
        self._scope = scope
        self._arguments = arguments
        self._allowance = allowance
        self._hides_values = is_secret or arguments.keys_only
        self._receipt = Receipt(store)
        self._writer = Writer(store, plan, self._receipt, lock, limit_bytes=allowance.value_limit_bytes)
        self._conflict: Conflict | None = None

    def show(self, title: str, *, if_empty: str, warning: str | None = None) -> None:
        """Print the plan, or the line `if_empty`. With `--output json`, standard error gets the lines."""
        plan = self._plan
        lines: Iterable[str] = [if_empty]
        if plan or plan.left_out:
            rows = plan.format_lines(with_all_creations=self._arguments.dry_run, with_values=not self._hides_values)
            lines = itertools.chain([title], rows, [warning] if plan and warning else [])
        if not self._writer.is_atomic:
            way_back = f"The state before it is revision {plan.revision}."  # in case the command is killed
            lines = itertools.chain(lines, [f"This is too large for one transaction, so it is not atomic. {way_back}"])
        for line in lines:
            if self._arguments.output == "json":
                print(line, file=sys.stderr)
            else:
                streams.write_lines([line])

    async def carry_out(
        self, *, repetition: str = "repeat it", stops_early: bool = False, is_input_used: bool = False
    ) -> None:
        """Ask, and write the plan. A dry run only notes why it would be refused.

        Args:
            repetition: how to finish the command after an interruption.
            stops_early: see `Writer.write`.
            is_input_used: see `require_consent`.
        """
        plan, arguments, receipt = self._plan, self._arguments, self._receipt
        obstacle = self._allowance.find_obstacle(plan, arguments.max_deletions) if plan else None
        if arguments.dry_run and obstacle is not None:
            streams.note(f"this plan could not be carried out: {obstacle}")
        if arguments.dry_run or not plan:
            return
        if obstacle is not None:
            raise CommandFailed(f"{self._describe_stop(repetition)}: {obstacle}", obstacle.status)
        if not arguments.yes:
            require_consent(is_input_used=is_input_used)
        try:
            await self._writer.write(stops_early=stops_early, has_waited=not arguments.yes)
        except Conflict as conflict:
            if not receipt.revisions:
                message = f"nothing was written, because {conflict}; repeat the command"
                raise CommandFailed(message, ExitStatus.CONDITION_FAILED) from None
            self._conflict = conflict
        except BaseException:  # also a signal, or the cancellation that it causes
            try:
                await receipt.settle()
            finally:
                streams.note(self._describe_stop(repetition))
            raise

    def _describe_stop(self, repetition: str) -> str:
        if not self._receipt.revisions and not self._receipt.in_doubt:
            return "nothing was written"
        text = f"the {self._arguments.command} may be incomplete; {repetition}"
        if way_back := self._format_way_back():
            text += f", or take it back with `{way_back}`"
        if keys := sum(self._receipt.in_doubt.values()):
            text += f"; the write of {format_count(keys, 'key')} got no answer"
            text += f", so look for its revision with `history --from {self._plan.revision}`"
        return text

    def _format_way_back(self) -> str | None:
        options = ["--with-leases"] if self._plan.moves_leases else []
        options += ["--keys-only"] if self._hides_values else []
        revisions = format_revisions(join_revisions(self._receipt.revisions))
        return format_undo(self._arguments, self._scope, *options, "--revision", revisions) if revisions else None

    def report(self, members: Mapping[str, object], *, withheld: int) -> None:
        """Print the result.

        Args:
            members: the command's own part of the JSON.
            withheld: the number of keys that the user has named, and that the plan has left out. Other keys that the
                plan has left out are only worth a warning.

        Raises:
            CommandFailed: not all was done.
        """
        plan, receipt = self._plan, self._receipt
        if self._arguments.output == "json":
            streams.write_json(plain_data.add_warnings({**members, **self._build_json()}))
        elif plan and not self._arguments.dry_run:
            written = format_count(sum(receipt.revisions.values()), "key")
            lines = [f"Wrote {written}. Before that, the revision was {plan.revision}."]
            if done := receipt.done_by_others:
                lines.insert(0, f"Somebody else has written {format_count(done, 'key')} of the plan meanwhile.")
            streams.write_lines([*lines, f"To take it back: {self._format_way_back()}"] if receipt.revisions else lines)
        if self._conflict is not None:
            message = f"the keys are not as planned, because {self._conflict}; repeat the command, or take it back"
            raise CommandFailed(message, ExitStatus.CONDITION_FAILED)
        if (count := plan.left_out.total()) and not self._arguments.dry_run:
            message = f"left out {format_count(count, 'key')}; the lines above name the reasons"
            if receipt.skipped or withheld:
                raise CommandFailed(message, ExitStatus.CONDITION_FAILED)
            streams.note(f"warning: {message}")

    def _build_json(self) -> dict[str, object]:
        plan, receipt = self._plan, self._receipt
        return {
            "planRevision": plan.revision,
            "revision": max(receipt.revisions, default=None),
            "planned": {kind: plan.counts[kind] for kind in ("created", "changed", "deleted")},
            "atomic": self._writer.is_atomic and len(receipt.revisions) <= 1,
            "written": sum(receipt.revisions.values()),
            "skipped": receipt.skipped,
            "leased": sum(plan.left_out[each] for each in LEASE_REASONS),
            "leftOut": [
                build_member("key", key) | {"reason": reason.name.lower().replace("_", "-")}
                for key, reason in plan.read_left_out()
            ],
            "undoCommand": self._format_way_back(),
        }
