"""The current leader as one replica sees it: the result of the election for the rest of the program."""

import enum
from dataclasses import dataclass
from typing import Final

from sharedlogkv_replica.core.control_records import Term


class Role(enum.Enum):
    """Role of a replica in the election. The values appear in `/status`."""

    LEADER = "leader"
    CANDIDATE = "candidate"
    FOLLOWER = "follower"
    NONE = "none"


@dataclass(frozen=True, slots=True)
class LeaderView:
    """The current leader, as far as this replica knows.

    Attributes:
        role: the role of this replica; `NONE` if the write mode has no leader.
        term: the leader's term. None if no leader is known; `name` and `address` are None, too, in this case.
        name: the leader's name, which may be the name of this replica.
        address: `host:port` at which peers reach the leader; empty if they can't.
        refusal: reason why the log refused this replica's last claim; None if it did not.
    """

    role: Role
    term: Term | None = None
    name: str | None = None
    address: str | None = None
    refusal: str | None = None


NO_LEADER: Final = LeaderView(Role.NONE)
"""View of a replica that knows no leader, and of every replica in a write mode without one."""
