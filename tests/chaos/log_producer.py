"""Writes to the log without a replica. In the write mode `ReadOnly`, another program writes the topic."""

import asyncio
import threading
from types import TracebackType
from typing import Final, Self

from confluent_kafka import KafkaError, Message, Producer

_POLL_SECONDS: Final = 0.1
_PROPERTIES: Final = {
    "allow.auto.create.topics": False,  # A nemesis deletes the topic.
    "enable.idempotence": True,
    "linger.ms": 0,
    "log_level": 0,
    "message.timeout.ms": 6000,
    "socket.timeout.ms": 2000,
    "topic.metadata.refresh.interval.ms": 2000,  # Finds the next leader of the partition soon.
}


class LogProducer:
    """An idempotent producer for the clients of one event loop. It works inside a `with` block."""

    def __init__(self, bootstrap_servers: str, topic: str) -> None:
        self._topic = topic
        self._producer = Producer({**_PROPERTIES, "bootstrap.servers": bootstrap_servers})
        self._closed = threading.Event()
        self._thread = threading.Thread(target=self._poll, name="log-producer")

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._closed.set()
        self._thread.join()

    async def append(self, key: str, value: str | None) -> int | None:
        """Append one record, and return its revision. Return None if the outcome is unknown.

        The value None deletes the key.
        """
        loop = asyncio.get_running_loop()
        acknowledged: asyncio.Future[int | None] = loop.create_future()

        def end(error: KafkaError | None, message: Message) -> None:
            loop.call_soon_threadsafe(_set_result, acknowledged, None if error else message.offset())

        self._producer.produce(self._topic, key=key, value=value, partition=0, on_delivery=end)
        offset = await acknowledged
        return None if offset is None else offset + 1  # Without a leader, offsets number the changes.

    def _poll(self) -> None:
        while not self._closed.is_set():
            self._producer.poll(_POLL_SECONDS)


def _set_result(future: "asyncio.Future[int | None]", offset: int | None) -> None:
    if not future.done():  # the client may have been cancelled
        future.set_result(offset)
