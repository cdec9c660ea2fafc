"""Decides what becomes of one key if only some of its changes are taken back. No IO.

Only the selected changes at the end of a key's history can be taken back without losing another change. With `A` for a
selected change and `b` for another one, oldest first:

| changes | result |
|---|---|
| `A A` | the state before them |
| `b A`, `A b A` | the state that `b` has left |
| `A b` | left out, and named unless `b` has taken `A` back already |
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from datetime import datetime
from typing import NamedTuple

from sharedlogkv.cli.points import describe_moment
from sharedlogkv.cli.terminal.text import escape_text
from sharedlogkv.client import Change, Item


@dataclass(slots=True)
class Authors:
    """Who has made some changes of a key, and when."""

    count: int = 0
    last: Change | None = None
    users: dict[str | None, None] = field(default_factory=dict)

    @property
    def only_change(self) -> Change | None:
        """The change, if there is just one."""
        return self.last if self.count == 1 else None

    def add(self, change: Change) -> None:
        """Add a later change."""
        self.count += 1
        self.last = change
        self.users[change.user] = None

    def describe(self, *, now: datetime) -> str:
        """Return words such as `revision 7 by ada, 2026-03-01 14:05:07 CET, 4m ago`; none without a change."""
        if self.last is None:
            return ""
        names = ["no known user" if user is None else escape_text(user) for user in self.users]
        users = f" by {' and '.join(names)}" if any(self.users) else ""
        time = "" if self.last.time is None else f", {describe_moment(self.last.time, now=now)}"
        if self.count == 1:
            return f"revision {self.last.revision}{users}{time}"
        return f"{self.count:,} changes{users}; the last is revision {self.last.revision}{time}"


class Trail(NamedTuple):
    """The last selected changes of a key, as far back as no other change interrupts them.

    Attributes:
        wanted: the key before these changes.
        present: the key now.
        authors: these changes.
        later: the changes after them. If there are any, the key must stay as it is.
        kept: the other changes between these and earlier selected ones; empty if there are no earlier ones.
    """

    wanted: Item | None
    present: Item | None
    authors: Authors
    later: Authors
    kept: Authors


def follow(first: Item | None, changes: Iterable[Change], is_selected: Callable[[Change], bool]) -> Trail | None:
    """Return the trail of a key, or None if there is nothing to take back.

    Args:
        first: the key before the changes.
        changes: all its changes up to the present, oldest first, each with only the event of this key.
        is_selected: returns whether a change is to be taken back.
    """
    wanted = result = present = first
    authors, later, kept = Authors(), Authors(), Authors()
    for change in changes:
        if is_selected(change):
            if later.count or not authors.count:
                kept = later if authors.count else Authors()
                wanted, authors, later = present, Authors(), Authors()
            authors.add(change)
            result = change.events[0].item
        else:
            later.add(change)
        present = change.events[0].item
    if _get_content(wanted) in (_get_content(result), _get_content(present)):
        return None
    return Trail(wanted, present, authors, later, kept)


def _get_content(item: Item | None) -> tuple[bytes, str | None] | None:
    return None if item is None else (item.value, item.lease)
