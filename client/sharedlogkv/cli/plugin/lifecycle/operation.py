"""The interface between an operation's rules and the command that carries it out."""

from dataclasses import dataclass
from typing import Protocol

from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.lifecycle.state import StoreState


@dataclass(frozen=True, slots=True)
class Patch:
    """A merge patch that only applies to the version of `target` on which it was decided.

    Attributes:
        kind: the target's kind, for kubectl.
        target: the object before the patch.
        changes: the patch.
        stops_pods_unchecked: the patch stops a pod before its successor is ready, and the operator can't prevent it.
    """

    kind: str
    target: Manifest
    changes: Manifest
    stops_pods_unchecked: bool = False


@dataclass(frozen=True, slots=True)
class Pending:
    """The operation goes on. With `awaits_operator`, the operator has not answered the request yet."""

    message: str
    awaits_operator: bool = False


@dataclass(frozen=True, slots=True)
class Done:
    """The operation has succeeded."""

    message: str


class Operation(Protocol):
    """The rules of one command. Both methods raise `CommandFailed` if the operation can't succeed."""

    def plan(self, state: StoreState, /) -> Patch | None:
        """Return the request; None if the store has it already. After a conflict, this is called again."""
        ...

    def judge(self, state: StoreState, /) -> Pending | Done:
        """Return the progress in a state from after the request."""
        ...
