"""The table of nemeses: what can be broken, in which write modes, and how quickly.

A nemesis breaks something while clients work, waits for the evidence of its effect, and repairs what it has broken.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Final

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos.nemeses import brokers, clocks, log, network, processes, producer_ids, resources, starts, wrong_brokers
from tests.chaos.scene import Scene

LEADER: Final = frozenset({WriteMode.LEADER})
WRITERS: Final = frozenset({WriteMode.LEADER, WriteMode.LEADERLESS})
ALL: Final = frozenset(WriteMode)


@dataclass(frozen=True, slots=True)
class Nemesis:
    """One row of the table.

    Attributes:
        name: for the command line.
        act: breaks and repairs. Raises `NoEffect` if there was no effect. Returns the evidence of an effect that the
            clients don't notice. After None, the run requires that clients or the election were disturbed.
        write_modes: the write modes in which the nemesis works, and in which all promises hold.
        in_short_run: whether every test run has it. That run has one kill and one cut of a replica, and the quick
            nemeses that need real brokers.
        is_last: whether it must come after all others, because it stops the compaction of the topic.
        needs_present_release: whether it needs a promise or a timing that earlier releases do not have.
    """

    name: str
    act: Callable[[Scene], Awaitable[str | None]]
    write_modes: frozenset[WriteMode] = ALL
    in_short_run: bool = True
    is_last: bool = False
    needs_present_release: bool = False


_TABLE: Final = (
    Nemesis("kill-leader", processes.kill_leader, in_short_run=False),
    Nemesis("pause-leader", processes.pause_leader, in_short_run=False),
    Nemesis("kill-before-acknowledgement", processes.kill_before_acknowledgement, WRITERS),
    Nemesis("race", processes.race, LEADER, in_short_run=False, needs_present_release=True),
    Nemesis("roll", processes.roll, in_short_run=False),
    Nemesis("start-slow-replica", starts.start_slow_replica, in_short_run=False),
    Nemesis("cut-from-partition-leader", starts.cut_from_partition_leader),
    Nemesis("damage-record", starts.damage_record),
    Nemesis("cut-leader-from-brokers", network.cut_leader_from_brokers),
    Nemesis("drop-requests-to-brokers", network.drop_requests_to_brokers, in_short_run=False),
    Nemesis("drop-answers-of-brokers", network.drop_answers_of_brokers, in_short_run=False),
    Nemesis("cut-off-leader", network.cut_off_leader, LEADER, in_short_run=False),
    Nemesis("cut-leader-from-peers", network.cut_leader_from_peers, LEADER, in_short_run=False),
    Nemesis("drop-requests-to-leader", network.drop_requests_to_leader, LEADER, in_short_run=False),
    Nemesis("drop-answers-of-leader", network.drop_answers_of_leader, LEADER, in_short_run=False),
    Nemesis("cut-follower-from-brokers", network.cut_follower_from_brokers, in_short_run=False),
    Nemesis("kill-partition-leader", brokers.kill_partition_leader),
    Nemesis("pause-partition-leader", brokers.pause_partition_leader, in_short_run=False),
    Nemesis("kill-two-brokers", brokers.kill_two_brokers),
    Nemesis("kill-transaction-coordinator", brokers.kill_transaction_coordinator, LEADER),
    Nemesis("swapped-addresses", wrong_brokers.swap_addresses, in_short_run=False),
    Nemesis("swapped-addresses-other-cluster", wrong_brokers.swap_address_with_other_cluster, in_short_run=False),
    Nemesis("broker-without-controller", wrong_brokers.cut_broker_from_controller, in_short_run=False),
    Nemesis("exhaust-epochs", producer_ids.exhaust_epochs, LEADER, in_short_run=False),
    Nemesis("expire-producer-ids", producer_ids.expire_producer_ids, LEADER, in_short_run=False),
    Nemesis(
        "limit-producer-quota", resources.limit_producer_quota, WRITERS, in_short_run=False, needs_present_release=True
    ),
    Nemesis("stall-watchers", resources.stall_watchers, WRITERS, in_short_run=False, needs_present_release=True),
    Nemesis("write-from-outside", log.write_from_outside),
    Nemesis("copy-log", log.copy_log, in_short_run=False),
    Nemesis("set-replica-clocks", clocks.set_replica_clocks, in_short_run=False),
    Nemesis("set-broker-clock", clocks.set_broker_clock, in_short_run=False, is_last=True),
)

NEMESES: Final = {nemesis.name: nemesis for nemesis in _TABLE}
