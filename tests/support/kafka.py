"""Scripts outside the repository import `KafkaCluster` from here. Tests use `tests.support.log.kafka`."""

from tests.support.log.kafka import KafkaCluster

__all__ = ["KafkaCluster"]
