"""A simulated cluster: elections on an idealised fenced log, in a time of its own.

Every replica has a clock with its own rate and offset. Whatever passes between replicas and log takes time, may be lost
on either way, or come late; a replica may be asleep, and then does at once, in any order, what has come in meanwhile.
After each event, a leader must have applied every write that was acknowledged before the end of its read lease.
"""

import bisect
import heapq
import itertools
from collections.abc import Callable
from random import Random

from sharedlogkv_replica.core.control_records import BatchHeader, Term
from sharedlogkv_replica.core.leadership.election_events import ElectionConfig
from tests.support.replica.election_network import Network
from tests.support.replica.election_replica import SimulatedReplica
from tests.support.replica.fenced_partition import FencedPartition


class Cluster:
    """Replicas, the log and the time.

    Attributes:
        compacts: a new process reads what compaction leaves at least, and all that came later.
        given_up: batches, by term and number, that a replica took for never to be written.
        now: seconds since the start, by no replica's clock.
        trace: what happened, a line each.
        acknowledged: the offset of the last write that a client was told to be in the log.
        leads: the replicas and terms that came to lead, in order.
    """

    def __init__(self, random: Random, network: Network, *, compacts: bool = False) -> None:
        self.random = random
        self.network = network
        self.partition = FencedPartition(lambda: self.now)
        self.replicas: dict[str, SimulatedReplica] = {}
        self.now = 0.0
        self.trace: list[str] = []
        self.acknowledged = -1
        self._acknowledgements: list[tuple[int, float]] = []  # increasing offsets, with their times
        self.leads: list[tuple[str, int]] = []
        self.compacts = compacts
        self.given_up: set[tuple[Term, int]] = set()
        self._agenda: list[tuple[float, int, Callable[[], None]]] = []
        self._sequence = itertools.count()

    def add(self, config: ElectionConfig, *, rate: float = 1.0, offset: float = 0.0) -> SimulatedReplica:
        """A new replica, or a new process of that name; it starts, reads the log, and is eligible."""
        replica = self.replicas[config.name] = SimulatedReplica(self, config, rate=rate, offset=offset)
        replica.start()
        return replica

    def after(self, seconds: float, action: Callable[[], None]) -> None:
        """Does `action` once `seconds` have passed."""
        heapq.heappush(self._agenda, (self.now + seconds, next(self._sequence), action))

    def run(self, seconds: float, *, until: Callable[[], bool] = lambda: False) -> None:
        """Lets `seconds` pass, or less, where `until` comes to hold."""
        end = self.now + seconds
        while self._agenda and self._agenda[0][0] <= end:
            self.now, _, action = heapq.heappop(self._agenda)
            action()
            self._check_leases()
            if until():
                return
        self.now = end
        self._check_leases()

    def acknowledge(self, offset: int) -> None:
        """Note that a client was told that the write at `offset` is in the log."""
        if offset > self.acknowledged:
            self.acknowledged = offset
            self._acknowledgements.append((offset, self.now))

    def announce(self) -> None:
        """Lets every replica read what the log now has."""
        for replica in self.replicas.values():
            self.after(self.network.delay() + replica.reading_seconds, replica.reader(len(self.partition.records)))

    def expire_producer(self) -> None:
        """The coordinator gives another producer id from now on."""
        self.partition.forget_producer()

    def note(self, who: str, what: str) -> None:
        """Adds a line to the trace."""
        self.trace.append(f"{self.now:9.3f}  {who:<3}  {what}")

    def leader(self) -> SimulatedReplica | None:
        """Return the only replica that leads under a valid long lease, or None."""
        found = [replica for replica in self.replicas.values() if replica.holds_long_lease()]
        return found[0] if len(found) == 1 else None

    def breaches(self) -> list[str]:
        """What is in the log, and must not be."""
        late = self.partition.late_records([term for _, term in self.leads])
        refuted = [
            appended
            for appended in self.partition.records
            if isinstance(appended.record, BatchHeader)
            and (appended.record.term, appended.record.batch) in self.given_up
        ]
        return [
            *(f"late, behind a claim that was led with: {appended}" for appended in late),
            *(f"written, after it was taken for never to be: {appended}" for appended in refuted),
        ]

    def _check_leases(self) -> None:
        for replica in self.replicas.values():
            if not replica.alive or replica.applied >= self.acknowledged:
                continue
            missed, missed_at = self._acknowledgements[bisect.bisect(self._acknowledgements, (replica.applied + 1,))]
            if replica.election.read_lease_holds(replica.clock_at(missed_at)):
                raise AssertionError(
                    f"at {self.now:.3f} {replica.name} answers reads from a map at {replica.applied}, "
                    f"and {missed} was acknowledged at {missed_at:.3f}\n" + "\n".join(self.trace[-60:])
                )
