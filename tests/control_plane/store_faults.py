"""Faults of the store that holds the testbed's control plane. Each one returns when the store is whole again."""

from confluent_kafka import Consumer, TopicPartition

from tests.support.log.kafka import KafkaCluster
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until
from tools.testbed import layout
from tools.testbed.storage import ADMIN_PORT, STORE_KAFKA, STORE_NUMBERS, STORE_TOPIC, broker_name, replica_name


class StoreFaults:
    """Causes the faults with the fixture `fault`. A killed process stays down until the `Churn` writes again."""

    def __init__(self, fault, churn):
        self._fault, self._churn = fault, churn
        self.kafka = KafkaCluster(STORE_KAFKA)

    def kill_leader(self):
        self._kill_and_start(replica_name(_await_leader()))

    def kill_broker(self):
        """Kill the broker that leads the topic's partition."""
        self._kill_and_start(broker_name(self.kafka.leader(STORE_TOPIC)))
        what = "all brokers to be in sync"
        wait_until(lambda: self.kafka.in_sync(STORE_TOPIC) == len(STORE_NUMBERS), what=what, timeout_seconds=180)

    def roll(self):
        """Restart the replicas one by one, and the leader last, as a rollout does."""
        leader, failed_before = _await_leader(), self._churn.count_failed_writes()
        for number in sorted(STORE_NUMBERS, key=lambda number: number == leader):
            self._fault("proc-stop", replica_name(number))
            self._fault("proc-start", replica_name(number))
            _await_leader()
        self._churn.await_writes()
        assert self._churn.count_failed_writes() == failed_before, "writes have failed during a rollout"

    def replace_all(self):
        for action in ("proc-kill", "proc-start"):
            for number in STORE_NUMBERS:
                self._fault(action, replica_name(number))
        _await_leader()

    def _kill_and_start(self, process):
        self._fault("proc-kill", process)
        self._churn.await_writes()
        self._fault("proc-start", process)
        _await_leader()


def is_compacted_at(offset):
    """Return whether Kafka has removed one of the 100 records from this offset on."""
    consumer = Consumer({"bootstrap.servers": STORE_KAFKA, "group.id": "test", "enable.auto.commit": False})
    try:
        consumer.assign([TopicPartition(STORE_TOPIC, 0, offset)])
        return consumer.consume(100, timeout=30)[-1].offset() >= offset + 100
    finally:
        consumer.close()


def _await_leader():
    """Return the number of the leader, once all replicas are Ready."""

    def leads(number):
        with ReplicaClient(layout.store_ip(number), ADMIN_PORT) as client:
            assert client.request("GET", "/readyz").status == 200
            return client.request("GET", "/status").json()["leader"]["leaseHolds"]

    what = "Ready replicas with a leader"
    return wait_until(lambda: list(filter(leads, STORE_NUMBERS)), what=what, timeout_seconds=180)[0]
