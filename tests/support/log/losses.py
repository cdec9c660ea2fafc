"""Two ways in which three brokers of the testbed lose acknowledged records. All methods block."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Final

from confluent_kafka import KafkaException

from tests.support.cluster.breakage import Fault
from tests.support.log.kafka import KafkaCluster
from tests.support.waiting import wait_until

_BROKERS: Final = (1, 2, 3)
_TIMEOUT_SECONDS: Final = 240.0
_MIN_ISR: Final = "min.insync.replicas"


class Loss(ABC):
    """One loss. Call `begin`, write records, and then call `stop_brokers` and `start_brokers`.

    Args:
        fault: runs `testbed fault`.
        bootstrap_servers: addresses of the brokers.
        topic: has one partition on all brokers, `min.insync.replicas=2`, and a segment that stays open meanwhile.
        process_name: returns the testbed's name for the broker with an id.
    """

    def __init__(self, fault: Fault, bootstrap_servers: str, topic: str, process_name: Callable[[int], str]) -> None:
        self._fault = fault
        self._bootstrap_servers = bootstrap_servers
        self._topic = topic
        self._process_name = process_name

    @abstractmethod
    def begin(self) -> None:
        """Return at the moment from which new records will be lost. Writes go on."""

    @abstractmethod
    def stop_brokers(self) -> None:
        """Return when no broker runs."""

    @abstractmethod
    def start_brokers(self) -> None:
        """Return when all brokers are in sync with the shorter log."""

    @property
    def _kafka(self) -> KafkaCluster:
        """A new client. An old one would wait for up to ten seconds before it connects again."""
        return KafkaCluster(self._bootstrap_servers)

    def _act(self, action: str, *brokers: int) -> None:
        for broker in brokers:
            self._fault(action, self._process_name(broker))

    def _await(self, condition: Callable[[KafkaCluster], bool], what: str) -> None:
        def holds() -> bool:
            try:
                return condition(self._kafka)
            except (KafkaException, KeyError) as error:  # a broker that starts may not know the topic yet
                raise AssertionError(error) from error

        wait_until(holds, what=what, timeout_seconds=_TIMEOUT_SECONDS, every_seconds=0.3)

    def _await_in_sync(self, count: int) -> None:
        self._await(lambda kafka: kafka.in_sync(self._topic) == count, f"{count} brokers in sync")


class PowerFailure(Loss):
    """All brokers die at once. The end of the log was only in their page caches."""

    def begin(self) -> None:
        self._await_in_sync(len(_BROKERS))
        self._flushed_end = self._kafka.stable_end(self._topic)

    def stop_brokers(self) -> None:
        self._act("proc-kill", *_BROKERS)
        for broker in _BROKERS:
            self._fault("log-cut", self._process_name(broker), self._topic, str(self._flushed_end))

    def start_brokers(self) -> None:
        self._act("proc-start", *_BROKERS)
        self._await(lambda kafka: kafka.broker_count() == len(_BROKERS), "all brokers")
        self._await_in_sync(len(_BROKERS))


class UncleanElection(Loss):
    """A broker that was down becomes the partition's leader. The other two then truncate their logs themselves.

    The brokers are also the controllers, so the election needs a second broker. It must not be eligible, although it
    has the records. So it leaves the in-sync replicas before the last broker dies, while the topic requires only one.
    """

    def begin(self) -> None:
        self._await_in_sync(len(_BROKERS))
        self._outdated, self._voter, self._last = self._kafka.assigned_brokers(self._topic)
        self._act("proc-stop", self._outdated)
        self._await_in_sync(2)

    def stop_brokers(self) -> None:
        self._kafka.configure_topic(self._topic, {_MIN_ISR: "1"})
        self._act("proc-stop", self._voter)
        self._act("proc-kill", self._last)

    def start_brokers(self) -> None:
        self._act("proc-start", self._outdated, self._voter)
        self._await(
            lambda kafka: kafka.leader(self._topic) == -1 and kafka.broker_count() == 2,
            "two brokers, and a partition without a leader",
        )
        self._await(self._elect_outdated_broker, "the outdated broker to lead")
        self._kafka.configure_topic(self._topic, {_MIN_ISR: "2"})
        self._act("proc-start", self._last)
        self._await_in_sync(len(_BROKERS))

    def _elect_outdated_broker(self, kafka: KafkaCluster) -> bool:
        kafka.elect_unclean_leader(self._topic)  # does nothing if the partition has a leader
        return kafka.leader(self._topic) == self._outdated
