"""The baseline for a replay: a loop of confluent-kafka's `consume()` that discards every record.

    python -m tests.bench.bare_consumer BOOTSTRAP TOPIC RECORDS

Prints the seconds from the creation of the consumer to the last record. A replica times its replay in the same way, and
also verifies checksums.
"""

import sys
import time

from confluent_kafka import Consumer, TopicPartition

from sharedlogkv_replica.core.records import START
from sharedlogkv_replica.log.kafka.read.reader import BATCH_RECORDS

PROPERTIES = {
    "group.id": "sharedlogkv",  # librdkafka requires one
    "enable.auto.commit": False,
    "enable.auto.offset.store": False,
    "isolation.level": "read_committed",
    "check.crcs": True,
    "queued.max.messages.kbytes": 2_000,
    "fetch.queue.backoff.ms": 5,  # With the default of 1 s, it stalls whenever its queue was full.
}


def main() -> int:
    """Consume the records, and print the seconds."""
    bootstrap_servers, topic, wanted = sys.argv[1], sys.argv[2], int(sys.argv[3])
    begin = time.monotonic()
    consumer = Consumer({**PROPERTIES, "bootstrap.servers": bootstrap_servers})
    consumer.assign([TopicPartition(topic, 0, START)])
    count = 0
    while count < wanted:
        count += len(consumer.consume(BATCH_RECORDS, 1.0))
    print(time.monotonic() - begin)
    consumer.close()
    return 0


if __name__ == "__main__":
    sys.exit(main())
