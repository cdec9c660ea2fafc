"""Opens the past for a command, and tells the user about its progress and its limits."""

import contextlib
import functools
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Final

from sharedlogkv.cli.points import describe_moment
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.progress_bar import show_phase
from sharedlogkv.cli.terminal.text import format_duration
from sharedlogkv.client import Consistency, HistoryGone, Store
from sharedlogkv.client.past.changes import Hole
from sharedlogkv.client.past.reader import Past
from sharedlogkv.client.past.sources import Sources

CLOCK_TOLERANCE_SECONDS: Final = 60


@contextlib.contextmanager
def open_past(
    store: Store,
    scope: Scope,
    consistency: Consistency | None = None,
    *,
    accepts_doubt: bool = False,
    accepts_loss: bool = False,
) -> Iterator[Past]:
    """Yield the past of some keys. Its states and changes are valid during the block. See `Sources` for the rest."""
    show_scan = functools.partial(show_phase, "reading the log", noun="offset")
    with contextlib.ExitStack() as files:
        yield Past(Sources(store, scope, consistency, accepts_doubt, files, show_scan, _note_clock, accepts_loss))


def describe_hole(hole: Hole) -> str:
    """Return the message that says where the complete history begins."""
    time = "" if hole.time is None else f" ({describe_moment(hole.time, now=datetime.now(UTC))})"
    return f"the history is complete only after revision {hole.revision}{time}: {hole.cause}"


def refuse_hole(hole: Hole | None) -> None:
    """Raise `HistoryGone` if a wanted change may be missing."""
    if hole is not None:
        raise HistoryGone(f"history-gone: {describe_hole(hole)}")


def _note_clock(seconds: float) -> None:
    if abs(seconds) > CLOCK_TOLERANCE_SECONDS:
        difference = f"{format_duration(abs(seconds))} {'ahead of' if seconds > 0 else 'behind'}"
        streams.note(f"the log's clock is {difference} this machine's, and moments count by the log's clock")
