"""Prints records of a topic as any Kafka consumer sees them: `python - BROKERS TOPIC PATTERN < topic_records.py`.

It shows the records whose keys match the regular expression. It runs in a replica's pod, which can reach Kafka.
"""

import re
import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicPartition

SHOWN_CHARACTERS = 28


def describe(value: bytes | None) -> str:
    """Return the beginning and the end of a value, with a dot for each byte that is not printable."""
    if value is None:
        return "(deleted)"
    text = re.sub(rb"[^ -~]", b".", value).decode()
    return text if len(text) <= 2 * SHOWN_CHARACTERS else f"{text[:SHOWN_CHARACTERS]} ~ {text[-SHOWN_CHARACTERS:]}"


def print_records(brokers: str, topic: str, pattern: str) -> None:
    """Print offset, key and value of the matching records, up to the end of the topic."""
    settings = {"group.id": "demo", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = Consumer({"bootstrap.servers": brokers, **settings})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    while (record := consumer.poll(60)) is not None:
        if (error := record.error()) is not None:
            if error.code() != KafkaError._PARTITION_EOF:
                raise KafkaException(error)
            return
        key = (record.key() or b"").decode(errors="replace")
        if re.search(pattern, key):
            print(f"{record.offset():6}  {key:38}  {describe(record.value())}")
    sys.exit(f"{brokers} does not answer")


if __name__ == "__main__":
    print_records(*sys.argv[1:])
