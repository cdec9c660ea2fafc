"""The requests to the coordinator of a log's transactional id. Each call makes one attempt."""

from contextlib import suppress

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.brokers import Brokers
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.partition import SLOW_ANSWER_SECONDS, unless_replaced
from sharedlogkv.kafka.cluster.retry_pause import RetryPause
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.log.kafka.encode import NO_PRODUCER
from sharedlogkv_replica.log.kafka.errors import ErrorKind, kind_of_error
from sharedlogkv_replica.log.kafka.versions import CLAIM_REQUESTS, describe_missing


class Coordinator:
    """The coordinator of one transactional id.

    Its methods raise `ConnectionError` if no broker has answered, and `LogRefused` if a broker is unsuitable.
    """

    def __init__(self, brokers: Brokers, transactional_id: str) -> None:
        self._brokers = brokers
        self.transactional_id = transactional_id

    async def connect(self) -> None:
        """Open or test the connection that `raise_epoch` needs."""
        code, address = await self._find()
        if code == 0:
            await (await self._brokers.shared_link(address).connection()).read_versions()

    async def raise_epoch(self) -> tuple[int, ProducerIdentity]:
        """Return Kafka's error code, and the producer identity with the next epoch if the code is 0."""
        code, address = await self._find()
        if code != 0:
            return code, NO_PRODUCER
        async with unless_replaced(address, self._wait_for_other, after_seconds=SLOW_ANSWER_SECONDS):
            connection = await self._brokers.shared_link(address).connection()
            _check_versions(connection)
            code, producer_id, epoch = await connection.init_producer_id(self.transactional_id)
        _retire_if_refused(connection, code)
        if code != 0:
            self._brokers.prefer_another()
        return code, ProducerIdentity(producer_id, epoch)

    async def _find(self, *, avoid: Address | None = None) -> tuple[int, Address]:
        async def find(connection: BrokerConnection) -> tuple[int, Address]:
            _check_versions(connection)
            code, address = await connection.find_coordinator(self.transactional_id)
            _retire_if_refused(connection, code)
            return code, address

        return await self._brokers.ask(find, avoid=avoid)

    async def _wait_for_other(self, former: Address) -> None:
        pause = RetryPause()
        while True:
            with suppress(ConnectionError, LogRefused):
                code, address = await self._find(avoid=former)
                if code == 0 and address != former:
                    return
            await pause.wait()


def _check_versions(connection: BrokerConnection) -> None:
    if missing := describe_missing(CLAIM_REQUESTS, connection.versions):
        raise LogRefused(f"the broker {connection} {missing}")


def _retire_if_refused(connection: BrokerConnection, code: int) -> None:
    if kind_of_error(code) is ErrorKind.REFUSED:
        connection.retire()  # a new connection may have new credentials
