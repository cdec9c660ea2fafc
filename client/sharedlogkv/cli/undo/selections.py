"""Plans the undo of some changes: those of some revisions, or of one user. `trails.py` has the rule for each key."""

import itertools
import os
from collections.abc import Callable
from datetime import UTC, datetime

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.plans import UndoArguments
from sharedlogkv.cli.past.differences import Difference, as_stream, pair
from sharedlogkv.cli.past.reading import open_past, refuse_hole
from sharedlogkv.cli.plans.execution import format_undo
from sharedlogkv.cli.plans.plan import Plan, Reason
from sharedlogkv.cli.points import Point, describe_moment, describe_point
from sharedlogkv.cli.revisions import format_revisions, join_revisions
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import escape_text, format_count, format_names
from sharedlogkv.cli.undo.leases import LeaseRules
from sharedlogkv.cli.undo.outline import Outline
from sharedlogkv.cli.undo.trails import follow
from sharedlogkv.client import Change, Store
from sharedlogkv.client.model import parse_item, to_bytes
from sharedlogkv.client.past.changes import Changes, is_after
from sharedlogkv.client.past.reader import Past


async def plan_revision(plan: Plan, store: Store, scope: Scope, arguments: UndoArguments) -> Outline:
    """Plan the undo of `--revision`. A moment means the last change up to it, and no option the last change of all."""
    with open_past(store, scope) as past:
        if isinstance(arguments.revision, list):
            runs = arguments.revision
            await _require_access(past, max(run[-1] for run in runs))
        else:
            await _require_access(past, None)
            runs = join_revisions([await _find_last_revision(past, scope, arguments.revision)])
        revision, before = format_revisions(runs), max(0, min(run[0] for run in runs) - 1)
        changes = await past.read_changes(after=before)
        refuse_hole(changes.hole)
        named = {change.revision for change in changes if any(change.revision in run for run in runs)}
        if idle := format_revisions([run for run in runs if not any(each in run for each in named)]):
            unchanged = f"has not changed {scope.describe()}{scope.suggest()}" if scope.name else "has changed no key"
            raise CommandFailed(f"revision {idle} {unchanged}; `history` shows the changes", ExitStatus.NOT_FOUND)
        await _fill(plan, store, changes, lambda change: change.revision in named, arguments)
        subject = f"revision {revision}" + (f" for {scope.describe()}" if scope.name else "")
        if_empty = f"Nothing to undo: {subject} has written the same values again, or is taken back already."
        if arguments.revision is None and not plan and not plan.left_out and (other := await _find_other_value(past)):
            if_empty += f" For the value before: {format_undo(arguments, scope, '--to', str(other))}"
    # Without the option, a repetition might take back the undo itself.
    return Outline(
        before, f"Plan to take back {subject}:", if_empty, repetition=f"repeat it with --revision {revision}"
    )


async def _find_other_value(past: Past) -> int | None:
    """Return the last known revision at which one key differed from its present value."""
    runs = itertools.groupby(await past.read_changes(), lambda change: (item := change.events[0].item) and item.value)
    starts = [next(changes).revision for _, changes in runs]
    return starts[-1] - 1 if len(starts) > 1 else None


async def plan_user(plan: Plan, store: Store, scope: Scope, arguments: UndoArguments) -> Outline:
    """Plan the undo of the changes of `--user`."""
    assert arguments.user is not None
    assert arguments.to is not None
    user, until, now = arguments.user, arguments.until, datetime.now(UTC)

    def is_selected(change: Change) -> bool:
        return change.user == user and (until is None or not is_after(change, until))

    with open_past(store, scope) as past:
        await _require_access(past, until)
        changes = await past.read_changes(after=arguments.to)
        refuse_hole(changes.hole)
        if _is_reversed(arguments.to, until):
            raise CommandFailed("--until is before --to", ExitStatus.USAGE)
        span = f"since {describe_point(arguments.to, changes.after, now=now)}"
        if until is not None:
            span += f" up to {f'revision {until}' if isinstance(until, int) else describe_moment(until, now=now)}"
        _note_nameless(changes)
        if not await _fill(plan, store, changes, is_selected, arguments):
            raise CommandFailed(_explain_no_change(user, scope, changes, span), ExitStatus.NOT_FOUND)
    subject = f"the changes of '{escape_text(user)}'{f' to {scope.describe()}' if scope.name else ''} {span}"
    if_empty = f"Nothing to undo: {subject} have left the same values, or are taken back already."
    return Outline(changes.after, f"Plan to take back {subject}:", if_empty)


async def _require_access(past: Past, point: Point | None) -> None:
    """Raise unless the store has reached `point`, and the user may read all keys. Changes would silently be fewer."""
    await past.read_state(point if isinstance(point, int) else None)


async def _find_last_revision(past: Past, scope: Scope, until: datetime | None) -> int:
    changes = await past.read_changes(until=until, newest=1)
    if (change := next(iter(changes), None)) is not None:
        return change.revision
    refuse_hole(changes.hole)
    when = "now or earlier" if until is None else f"up to {describe_moment(until, now=datetime.now(UTC))}"
    raise CommandFailed(scope.describe_no_match(when), ExitStatus.NOT_FOUND)


def _is_reversed(first: Point, last: Point | None) -> bool:
    if isinstance(first, int):
        return isinstance(last, int) and last < first
    return isinstance(last, datetime) and last < first


def _note_nameless(changes: Changes) -> None:
    """Warn if only some changes name a user. Mere deletions do not count, because each expiry is one."""
    count = sum(change.user is None and any(event.item for event in change.events) for change in changes)
    if count and changes.users:
        streams.note(f"the store does not know who wrote the values of {format_count(count, 'change')}, so these stay")


def _explain_no_change(user: str, scope: Scope, changes: Changes, span: str) -> str:
    keys = scope.describe() if scope.name else "any key"
    if not changes.table:
        return f"nobody has changed {keys} {span}{scope.suggest()}"
    if not changes.users:
        causes = "the store needs no login, or has names turned off (spec.history.recordUsers)"
        return f"the changes {span} name no user: {causes}; use --revision, or --to without --user"
    return f"'{user}' has not changed {keys} {span}; later changes are by {format_names('user', sorted(changes.users))}"


async def _fill(
    plan: Plan, store: Store, changes: Changes, is_selected: Callable[[Change], bool], arguments: UndoArguments
) -> bool:
    """Plan the undo of the selected changes. Return False if there are none."""
    touched = _find_touched(changes, is_selected)
    if touched is None:
        return False
    if not changes.is_exact:
        streams.note("the topic's compaction lag is short, so a revision may stand for several changes")
    with open_past(store, touched, accepts_loss=arguments.accept_doubt) as past:
        state, now = await past.read_state(changes.after), datetime.now(UTC)
        plan.scope, plan.revision = touched, changes.revision
        rules = LeaseRules(store, state, with_leases=arguments.with_leases)
        keys = as_stream((key, True) for key in changes.table.read_keys() if touched.covers(key))
        async for key, item, has_changes in pair(state, keys):
            if not has_changes:
                continue
            first = parse_item(item) if item else None
            if (trail := follow(first, changes.table.read_changes(key), is_selected)) is None:
                continue
            if trail.later.count:
                plan.leave_out(key, Reason.CHANGED_LATER, f"it has changed afterwards: {trail.later.describe(now=now)}")
            else:
                kept = f"; goes back only to {trail.kept.describe(now=now)}" if trail.kept.count else ""
                write = Difference(key, trail.present, trail.wanted)
                await rules.add(plan, write, trail.authors.describe(now=now) + kept, trail.authors.only_change)
    return True


def _find_touched(changes: Changes, is_selected: Callable[[Change], bool]) -> Scope | None:
    """Return the smallest scope with the keys of the selected changes. Only its past must be read."""
    touched = None
    for change in filter(is_selected, changes):
        for key in (to_bytes(event.key) for event in change.events):
            if touched is None:
                touched = Scope(key, is_prefix=False)
            elif not touched.covers(key):
                common = os.path.commonprefix([touched.name, key]) or b""  # noqa: RUF071 -- these are keys, not paths
                touched = Scope(common, is_prefix=True)
    return touched
