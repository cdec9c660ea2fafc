"""The table of nemeses that lose acknowledged records: how the brokers lose them, and what a replica suffers meanwhile.

At least two replicas stay alive. If all died with the brokers, only the operator could know of the loss.
"""

from dataclasses import dataclass
from signal import SIGKILL, SIGSTOP, Signals
from typing import Final

from tests.support.log.losses import Loss, PowerFailure, UncleanElection


@dataclass(frozen=True, slots=True)
class LossNemesis:
    """One row of the table.

    Attributes:
        loss: how the brokers lose the records.
        signal: goes to one replica before the brokers stop. After SIGKILL, the replica starts again before the brokers.
            After SIGSTOP, it continues when the log is longer than it was.
        hits_leader: True if this replica is the leader.
        in_short_run: whether every test run has the nemesis.
    """

    loss: type[Loss]
    signal: Signals | None = None
    hits_leader: bool = False
    in_short_run: bool = False


LOSS_NEMESES: Final = {
    "power-failure": LossNemesis(PowerFailure),
    "power-failure-kills-leader": LossNemesis(PowerFailure, SIGKILL, hits_leader=True),
    "power-failure-kills-follower": LossNemesis(PowerFailure, SIGKILL),
    "power-failure-with-frozen-leader": LossNemesis(PowerFailure, SIGSTOP, hits_leader=True),
    "power-failure-with-frozen-follower": LossNemesis(PowerFailure, SIGSTOP),
    "unclean-election": LossNemesis(UncleanElection, in_short_run=True),
    "unclean-election-kills-leader": LossNemesis(UncleanElection, SIGKILL, hits_leader=True),
    "unclean-election-with-frozen-follower": LossNemesis(UncleanElection, SIGSTOP),
}


def choose_losses(*, is_short_run: bool) -> list[str]:
    """Return the names of the nemeses for a short or a long run."""
    return [name for name, nemesis in LOSS_NEMESES.items() if nemesis.in_short_run or not is_short_run]
