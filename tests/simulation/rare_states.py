"""The rare states that the fixed seeds must reach. A check proves nothing about a state that no run has had."""

import enum
from collections import Counter
from collections.abc import Iterable
from typing import Final

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.simulation.donor_faults import DONOR_FAULTS
from tests.simulation.encryption_faults import ENCRYPTION_FAULTS
from tests.simulation.faults import FAULTS, MAP_FAULTS
from tests.simulation.settings import Loss
from tests.simulation.snapshot_faults import SNAPSHOT_FAULTS
from tests.simulation.world.world import Message


class Rare(enum.StrEnum):
    """States that clients and checks count with `Scene.reach`, or that log messages show."""

    TWO_LEADERS = "two replicas believe that they lead"
    FAILED_CLAIM = "a claim fails"
    PREPARED_HANDOVER = "a successor prepares its claim"
    CUT_OFF_LEADER = "a leader hands over because it is cut off"

    WRITTEN_WITHOUT_LEADER = "a forwarded write is in the log, and no leader can tell its client"
    REFUSED_WRITE = "a write is refused as not written"
    RETRY_OF_UNKNOWN = "a retry finds the write whose outcome was unknown"
    RETRY_AT_NEW_LEADER = "a retry reaches a later leader"
    RETRY_AFTER_SNAPSHOT = "a retry reaches a leader that knows the request from a snapshot"
    RETRY_AFTER_REPLAY = "a retry reaches a leader that knows the request from a replay"

    CHECKPOINT_REMOVED = "a keepalive removes a checkpoint"
    CHECKPOINT_INHERITED = "a new leader continues from the checkpoint of a lease"
    LEASE_ACROSS_LOSS = "a lease is kept alive across a loss"
    KEY_WITHOUT_LEASE = "the log keeps a key, and loses its lease"

    QUIET_WATCH = "a watch resumes from before the history"
    OLD_PUT = "a watch is refused for one put before the history"
    OLD_DELETION = "a watch is refused for one deletion before the history"
    WATCH_FROM_LOST = "a watch from a lost revision is refused"
    COMPARE_WITH_LOST = "a compare with a lost revision fails"

    STALE_RIGHTS = "a replica that has not read a revocation gets a write of the user"
    CHANGED_PASSWORD = "the credentials of a changed password are refused"
    REVOKED_AFTER_LOSS = "a user from before a loss is revoked after it"
    WATCH_OF_REVOKED = "a user with an open watch is revoked"
    LOST_AUTH_ENABLE = "the log loses the AuthEnable"
    FULL_QUOTA = "a write exceeds a quota"

    PEER_START = "a replica starts from a peer"
    SNAPSHOT_START = "a replica starts from a snapshot in the log"
    UNFINISHED_SNAPSHOT = "a leader gives up a snapshot in the log"
    INTERRUPTED_SNAPSHOT = "a snapshot is interrupted"
    WRITE_DURING_SNAPSHOT = "keys change while a donor sends a snapshot in several parts"
    WRONG_SNAPSHOT = "a wrong snapshot is rejected"
    WRONG_MAP = "a replica finds that its map differs"
    WRONG_LEADER = "a leader has a wrong map"

    STALE_AFTER_SKIP = "a replica still has a lost tail after the skip"
    UNAWARE_REPLICA = "a replica has not seen the lost tail"
    SINGLE_COPY = "one replica alone has an acknowledged key"
    INCOMPLETE_BESIDE_COMPLETE = "the leader changes while a complete and an incomplete replica run"
    NO_COMPLETE_REPLICA = "an incomplete replica leads, because no complete one is left"
    TWO_LOSSES = "a damaged log loses its tail"
    ACCEPTED_DAMAGE = "a person accepts a damaged log"
    ATTACHED_AGAIN = "a detached map follows the log again"
    MISLED_LAST_COPY = "a broker misleads a replica that has the last copy"
    TROUBLES_IN_A_ROW = "one process lives through several losses"
    LOST_TOKEN = "the token of a lost write is refused"
    FAR_LOG = "the log is far during the whole run"

    ENCRYPTED = "the topic is encrypted"
    ENCRYPTED_LOSS = "an encrypted topic loses records"
    SEVERAL_KEYS = "a replay needs several encryption keys"
    MISSING_KEY = "a running replica lacks an announced key"
    REPEATED_KEY = "a leader repeats a displaced key"


JUDGED: Final = (
    *("operations in Porcupine", "operations in etcd's validator", "watch events in etcd's validator"),
    *("previous values", "progress lines", "watches that moved", "lists", "past reads", "answers history-gone"),
    *("transactions with several puts", "expiries after a keepalive", "comparisons of two replicas", "locks"),
)
"""The inputs of the chaos run's checks."""

_DRAWN_STATES: Final = (
    Rare.LOST_AUTH_ENABLE,
    Rare.UNAWARE_REPLICA,
    Rare.NO_COMPLETE_REPLICA,
    Rare.TWO_LOSSES,
    Rare.ACCEPTED_DAMAGE,
    Rare.MISLED_LAST_COPY,
    Rare.TROUBLES_IN_A_ROW,
    Rare.FAR_LOG,
    Rare.ENCRYPTED,
    Rare.ENCRYPTED_LOSS,
)
DRAWN: Final = (*(mode.value for mode in WriteMode), *Loss, *_DRAWN_STATES)
"""The goals that follow from a seed's draws, whatever the timing. So one seed is enough for each."""

_ALL_FAULTS: Final = (*FAULTS, *DONOR_FAULTS, *MAP_FAULTS, *ENCRYPTION_FAULTS, *SNAPSHOT_FAULTS)
GOALS: Final = sorted({*Rare, *JUDGED, *DRAWN, *(fault.__name__ for fault in _ALL_FAULTS)})
"""All that the fixed seeds must reach."""

_GIVEN_UP: Final = "a start from a peer was given up"
_MESSAGES: Final = {
    "prepared to become the leader": Rare.PREPARED_HANDOVER,
    "a claim failed": Rare.FAILED_CLAIM,
    "a standby reaches the log and this leader does not, so it hands over": Rare.CUT_OFF_LEADER,
    "most peers can't reach this leader, so it hands over": Rare.CUT_OFF_LEADER,
    "started from a peer": Rare.PEER_START,
    "started from a snapshot": Rare.SNAPSHOT_START,
    "gave up a snapshot in the log": Rare.UNFINISHED_SNAPSHOT,
    f"{_GIVEN_UP}: interrupted": Rare.INTERRUPTED_SNAPSHOT,
    f"{_GIVEN_UP}: differs": Rare.WRONG_SNAPSHOT,
    f"{_GIVEN_UP}: damaged": Rare.WRONG_SNAPSHOT,
    "the leader's map is spoiled": Rare.WRONG_LEADER,
    "the map follows the log again": Rare.ATTACHED_AGAIN,
    "the map differs": Rare.WRONG_MAP,
}


def count_logged_states(messages: Iterable[Message]) -> Counter[str]:
    """Return the rare states that the messages show."""
    return Counter(filter(None, map(find_logged_state, messages)))


def find_logged_state(message: Message) -> Rare | None:
    """Return the rare state that a message shows; None if there is none."""
    return _MESSAGES.get(f"{_GIVEN_UP}: {message.fields['reason']}" if message.text == _GIVEN_UP else message.text)
