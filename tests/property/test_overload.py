"""Load shedding bounds the map's lag, in a model of the event loop.

In each turn the loop answers one read of every connection. Then it applies one batch, or several if the map is far
behind. Every client sends its next read at once, also after a refusal. Time is simulated.
"""

from dataclasses import dataclass

from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.health.overload import MAX_SHED_SHARE, is_urgent, share_to_shed
from sharedlogkv_replica.log.kafka.read.reader import BATCH_RECORDS, TURN_BATCHES
from sharedlogkv_replica.replication.follow.follower import URGENT_BATCHES
from sharedlogkv_replica.replication.follow.load_shedding import CHECK_SECONDS

RECORD_SECONDS = 5e-6
REFUSAL_SECONDS = 10e-6
LIMIT_SECONDS = 10.0
RECORDS_OF_URGENT_TURN = BATCH_RECORDS * min(URGENT_BATCHES, TURN_BATCHES)
"""The reader hands over so many batches before it needs the loop again."""


@dataclass(slots=True)
class Loop:
    """One replica's loop.

    Attributes:
        appended: records a second.
        connections: clients that read without a pause.
        read_seconds: duration of one read.
        limit_seconds: the largest permitted lag.
        now: the time.
        applied: records applied.
        share: the share of reads that are turned away.
        worst_lag: the greatest lag so far.
    """

    appended: float
    connections: int
    read_seconds: float
    limit_seconds: float = LIMIT_SECONDS
    now: float = 0.0
    applied: float = 0.0
    share: float = 0.0
    worst_lag: float = 0.0

    def run(self, seconds: float) -> None:
        """Run the loop for the given time."""
        end, looked = self.now + seconds, self.now
        while self.now < end:
            lag = self.now - self.applied / self.appended
            self.worst_lag = max(self.worst_lag, lag)
            if self.now - looked >= CHECK_SECONDS:
                looked = self.now
                self.share = share_to_shed(lag, self.limit_seconds, waiting_share=0.0)
            most = RECORDS_OF_URGENT_TURN if is_urgent(lag, self.limit_seconds) else BATCH_RECORDS
            records = min(most, self.appended * self.now - self.applied)
            self.applied += records
            self.now += self.connections * read_turn_seconds(self.read_seconds, self.share) + records * RECORD_SECONDS


def read_turn_seconds(read_seconds: float, share: float) -> float:
    """Return the average duration of one connection's read."""
    return (1 - share) * read_seconds + share * REFUSAL_SECONDS


@given(
    keeps_up=st.floats(0.1, 0.8),
    connections=st.integers(50, 1_000),
    read_seconds=st.floats(1e-4, 2e-3),
)
def test_reads_that_would_starve_the_map_leave_the_lag_below_the_limit(
    keeps_up: float, connections: int, read_seconds: float
) -> None:
    """This holds for any load at which the loop can keep up while it refuses the largest share of reads."""
    turn = connections * read_turn_seconds(read_seconds, MAX_SHED_SHARE) + RECORDS_OF_URGENT_TURN * RECORD_SECONDS
    loop = Loop(keeps_up * RECORDS_OF_URGENT_TURN / turn, connections, read_seconds)
    loop.run(60.0)
    assert loop.worst_lag < LIMIT_SECONDS


def test_without_the_law_the_same_reads_starve_it() -> None:
    lawless = Loop(10_000.0, 500, 1e-3, limit_seconds=0.0)
    lawless.run(60.0)
    assert lawless.worst_lag > LIMIT_SECONDS
    loop = Loop(10_000.0, 500, 1e-3)
    loop.run(60.0)
    assert 0 < loop.share < MAX_SHED_SHARE
    assert loop.worst_lag < LIMIT_SECONDS


def test_reads_that_leave_enough_are_never_turned_away() -> None:
    loop = Loop(5_000.0, 50, 1e-3)
    loop.run(60.0)
    assert (loop.share, loop.worst_lag < 1.0) == (0.0, True)
