"""Creates the topic of the control plane's store, with the operator's settings. It runs in the project's `.venv`."""

from confluent_kafka.admin import AdminClient, NewTopic

from sharedlogkv_operator.core.topic.topic import CREATION_DEFAULTS, MIN_ISR, OWNED_SETTINGS

from .storage import STORE_KAFKA, STORE_NUMBERS, STORE_TOPIC

if __name__ == "__main__":
    admin = AdminClient({"bootstrap.servers": STORE_KAFKA})
    settings = {**CREATION_DEFAULTS, **OWNED_SETTINGS, MIN_ISR: "2"}
    topic = NewTopic(STORE_TOPIC, num_partitions=1, replication_factor=len(STORE_NUMBERS), config=settings)
    admin.create_topics([topic])[STORE_TOPIC].result()
