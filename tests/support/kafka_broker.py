"""Scripts outside the repository start a broker from here. Tests use `tests.support.log.kafka_broker`."""

import sys

from tests.support.log.kafka_broker import SaslListener, broker, main

__all__ = ["SaslListener", "broker"]

if __name__ == "__main__":
    sys.exit(main())
