"""Write mode of a store."""

import enum


class WriteMode(enum.Enum):
    """Replicas that may append writes to the log: the elected leader, every replica, or none.

    The resource's `writeMode` has the same values.
    """

    LEADER = "Leader"
    LEADERLESS = "Leaderless"
    READ_ONLY = "ReadOnly"
