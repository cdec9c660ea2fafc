"""Rules of read consistency: may a read be answered from the map now, and if not, what must it wait for?

| level | the map must contain |
|---|---|
| `eventual` | The write that the token names, if the client sent a token. |
| `bounded` | That write, and every write acknowledged `max_lag_ms` before the read began. |
| `linearizable` | That write, and every write acknowledged before the read began. |

The map may also contain newer writes. This does no harm, because a map always has a state that the log went through.

At every level, tokens give read-your-writes and monotonic reads (Terry et al., "Session Guarantees for Weakly
Consistent Replicated Data", 1994).

`linearizable` uses a read index (Ongaro, "Consensus: Bridging Theory and Practice", 2014, section 6.4). After the read
has begun, the replica gets an offset with no acknowledged write above it. It answers when its map has applied that
offset. The end of the log is not enough: a broker that no longer leads the partition, and does not know it yet, may
report an end that is too low. `bounded` reads accept this risk.

This module only decides. `service/read_waits.py` waits and asks. `get_at_once` in `service/reads.py` is a fast path for
simple reads, which follows the same rules.
"""

import enum
from dataclasses import dataclass
from typing import TypeAlias

from sharedlogkv_replica.core.reads.token import Token
from sharedlogkv_replica.core.records import Revision


class ConsistencyLevel(enum.Enum):
    """Consistency that a client requests for a read. The values appear in the `consistency` parameter."""

    EVENTUAL = "eventual"
    BOUNDED = "bounded"
    LINEARIZABLE = "linearizable"


@dataclass(frozen=True, slots=True)
class ReadContext:
    """State of this replica's map when a read arrives.

    Attributes:
        log_id: id of the log that the map follows.
        revision: revision of the map.
        staleness_ms: the map contains every write that was acknowledged longer ago. None if no bound is known. Only
            bounded reads use it.
        is_latest: True if no client can have seen a write that the map lacks. Only a replica that leads under a valid
            lease knows this. Only linearizable reads use it.
        can_append: True if this replica may append to the log. A barrier is an append, too.
    """

    log_id: str
    revision: Revision
    staleness_ms: int | None = None
    is_latest: bool = False
    can_append: bool = True


@dataclass(frozen=True, slots=True)
class AnswerNow:
    """Answer from the map now."""


@dataclass(frozen=True, slots=True)
class WaitFor:
    """Answer when the map has `revision`."""

    revision: Revision


@dataclass(frozen=True, slots=True)
class AskLogEnd:
    """Ask the log for its end. Answer when the map has reached it, and has `revision`, if there is one."""

    revision: Revision | None


@dataclass(frozen=True, slots=True)
class AskReadIndex:
    """Get a read index from the leader, or by a barrier in the log.

    Answer when the map has applied the read index, and has `revision`, if there is one.
    """

    revision: Revision | None


@dataclass(frozen=True, slots=True)
class ForeignToken:
    """The token belongs to another log, so this replica can never satisfy it."""

    token: Token


@dataclass(frozen=True, slots=True)
class NoReadIndex:
    """A linearizable read needs a read index, but only a replica that may append can get one."""


Decision: TypeAlias = AnswerNow | WaitFor | AskLogEnd | AskReadIndex | ForeignToken | NoReadIndex


def decide(level: ConsistencyLevel, token: Token | None, *, context: ReadContext, max_lag_ms: int) -> Decision:
    """Return the next step for a read at this consistency level.

    Args:
        level: the consistency that the client requests.
        token: the client's token; None if it sent none.
        context: state of this replica's map.
        max_lag_ms: the lag that a bounded read accepts. Other reads ignore it.
    """
    if token is not None and token.log_id != context.log_id:
        return ForeignToken(token)
    missing = None if token is None or token.revision <= context.revision else token.revision
    if level is ConsistencyLevel.LINEARIZABLE:
        if not context.can_append:
            return NoReadIndex()
        if not context.is_latest:
            return AskReadIndex(missing)
    elif level is ConsistencyLevel.BOUNDED and (context.staleness_ms is None or context.staleness_ms > max_lag_ms):
        return AskLogEnd(missing)
    return AnswerNow() if missing is None else WaitFor(missing)
