"""`POST /connections/move`: the operator asks a busy replica to end connections, so that their clients move."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class MoveRequest:
    """The operator's request to one replica.

    Attributes:
        share: the share of its load that the replica gives up, from 0 to 1.
        is_by_count: `share` is a share of the open connections instead, because the replica is nearly full.
        max_share: a connection with a larger share of the load stays, because it would overload its next replica.
        limit: the largest number of connections to choose.
        bounces: the largest number of new connections that the replica ends or replaces during the move. This is
            needed because the Service may send a moved client to a busy replica again.
    """

    share: float
    is_by_count: bool
    max_share: float
    limit: int
    bounces: int
