"""The command `undo`: shows a plan, asks, and writes the old values again.

Each write has the condition that its key is still as the plan has seen it. So the command never overwrites a later
change, and it is safe to interrupt and to repeat.
"""

import sys
import tempfile
from argparse import Namespace
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Final

from sharedlogkv.cli import results, streams
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.past.differences import Difference
from sharedlogkv.cli.past.states import open_states
from sharedlogkv.cli.past.undo_plan import UndoPlan
from sharedlogkv.cli.points import format_moment
from sharedlogkv.cli.progress_bar import show_phase
from sharedlogkv.cli.text import format_count
from sharedlogkv.client import Compare, ConditionFailed, Delete, LeaseNotFound, Operation, Put, Refused, Store
from sharedlogkv.client.deletion import PART_KEYS

PART_BYTES: Final = 512 << 10


async def undo(store: Store, arguments: Namespace) -> None:
    """Run `slkv undo`."""
    with tempfile.TemporaryFile(prefix="slkv-") as file:
        plan = UndoPlan(file)
        points = [arguments.to, arguments.until, None]
        async with open_states(store.transport, arguments.prefix, points) as (wanted, until, present):
            if arguments.until is not None and wanted.revision > until.revision:
                raise CommandFailed("--until is before --to", ExitStatus.USAGE)
            await plan.fill(store, wanted=wanted, until=until, present=present)
        _show_plan(plan, arguments, wanted.revision)
        if plan and not arguments.yes:
            _ask()
        skipped = await _carry_out(store, plan)
    if arguments.output == "json":
        revisions = {"toRevision": wanted.revision, "planRevision": present.revision}
        streams.write_json(
            {**revisions, "written": len(plan) - skipped, "skipped": skipped, "leased": plan.leased_keys}
        )
    elif plan:
        streams.write_lines(
            [f"Wrote {format_count(len(plan) - skipped, 'key')}. Before that, the revision was {present.revision}."]
        )
    if skipped:
        message = f"left {format_count(skipped, 'key')} unchanged, because others have changed them since the plan"
        raise CommandFailed(message, ExitStatus.CONDITION_FAILED)


def _show_plan(plan: UndoPlan, arguments: Namespace, revision: int) -> None:
    moment = f" ({format_moment(arguments.to)})" if isinstance(arguments.to, datetime) else ""
    keys = f"the keys with the prefix '{results.format_key(arguments.prefix)}'" if arguments.prefix else "all keys"
    lines = [f"Plan to take {keys} back to revision {revision}{moment}:", *plan.format_lines()]
    if not plan:
        lines = [f"Nothing to undo for {keys} since revision {revision}{moment}."]
    if plan.leased_keys:
        lines.append(f"Left out because of their leases: {format_count(plan.leased_keys, 'key')}.")
    print(*lines, sep="\n", file=sys.stderr if arguments.output == "json" else sys.stdout, flush=True)


def _ask() -> None:
    if not sys.stdin.isatty():
        raise CommandFailed("nothing was written; add --yes to carry out this plan", ExitStatus.USAGE)
    print("Carry out this plan? [y/N] ", end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise CommandFailed("nothing was written")


async def _carry_out(store: Store, plan: UndoPlan) -> int:
    """Send the writes, and return the number of those that were skipped."""
    writes, skipped = iter(plan), 0
    with show_phase("writing", len(plan)) as advance:
        while part := _take_part(writes):
            skipped += await _write(store, part)
            advance(len(part))
    return skipped


def _take_part(writes: Iterator[Difference]) -> list[Difference]:
    """Return the writes of the next transaction."""
    part, size_bytes = list[Difference](), 0
    for write in writes:
        part.append(write)
        size_bytes += 0 if write.after is None else len(write.after.value)
        if len(part) == PART_KEYS or size_bytes >= PART_BYTES:
            break
    return part


async def _write(store: Store, writes: Sequence[Difference]) -> int:
    """Send writes as one transaction, or in halves if the store refuses it. Return the number of skipped writes."""
    try:
        if len(writes) == 1:
            await _write_one(store, writes[0])
        else:
            conditions = [Compare(write.key, version=_find_version(write)) for write in writes]
            await store.transaction(if_=conditions, then=[_build_operation(write) for write in writes])
    except Refused as error:
        has_changed = isinstance(error, (ConditionFailed, LeaseNotFound))
        if len(writes) > 1 and (has_changed or error.code in ("transaction-too-large", "value-too-large")):
            return await _write(store, writes[: len(writes) // 2]) + await _write(store, writes[len(writes) // 2 :])
        if not has_changed:
            raise
        streams.note(f"'{results.format_key(writes[0].key)}' or its lease has changed since the plan")
        return 1
    return 0


async def _write_one(store: Store, write: Difference) -> None:
    """Write without a transaction, whose JSON has no room for the largest values."""
    if write.after is None:
        await store.delete(write.key, if_version=_find_version(write))
    else:
        await store.put(write.key, write.after.value, if_version=_find_version(write), lease=write.after.lease)


def _find_version(write: Difference) -> int:
    return 0 if write.before is None else write.before.version


def _build_operation(write: Difference) -> Operation:
    return Delete(write.key) if write.after is None else Put(write.key, write.after.value, lease=write.after.lease)
