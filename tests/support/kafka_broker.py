"""Scripts outside the repository start a broker from here. Tests use `tests.support.log.kafka_broker`."""

from tests.support.log.kafka_broker import SaslListener, broker

__all__ = ["SaslListener", "broker"]
