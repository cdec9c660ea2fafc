"""The answers that clients have got in a run with lost writes. Each revision changes one key."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias


class Change(NamedTuple):
    """The meaning of a revision. `value` is None for a deletion. No value is written twice."""

    revision: int
    key: str
    value: str | None


State: TypeAlias = Mapping[str, Change]
"""The last put of each key that exists."""


def apply(state: State, change: Change) -> State:
    """Return the state after a change."""
    if change.value is None:
        return {key: put for key, put in state.items() if key != change.key}
    return {**state, change.key: change}


@dataclass(frozen=True, slots=True)
class Write:
    """An acknowledged write.

    Attributes:
        client: name of the client, with its protocol and its replica.
        change: the effect.
        compared: the put whose revision was the condition of the write; None without a condition.
        may_be_lost: True if the request overlapped with the time whose records a nemesis destroys.
    """

    client: str
    change: Change
    compared: Change | None = None
    may_be_lost: bool = False


@dataclass(frozen=True, slots=True)
class Listing:
    """All keys at a revision."""

    client: str
    revision: int
    state: State


class Line(NamedTuple):
    """A message of a watch: all changes up to the revision have come. A progress message has no changes."""

    revision: int
    changes: tuple[Change, ...] = ()


@dataclass(slots=True)
class Cache:
    """A listing, and all that its client has got from watches since then, also from resumed ones.

    Attributes:
        is_ended: True once a watch was told that its history is gone.
    """

    client: str
    listing: Listing
    lines: list[Line] = field(default_factory=list)
    is_ended: bool = False

    @property
    def revision(self) -> int:
        """The revision after which the next watch resumes."""
        return self.lines[-1].revision if self.lines else self.listing.revision


@dataclass(slots=True)
class Observations:
    """All answers of a run, in the order of their arrival."""

    writes: list[Write] = field(default_factory=list)
    listings: list[Listing] = field(default_factory=list)
    caches: list[Cache] = field(default_factory=list)
