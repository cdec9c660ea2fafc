"""The requests to the coordinator of a log's transactional id. Each call makes one attempt."""

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.partition import (
    SLOW_ANSWER_SECONDS,
    SLOW_CONNECT_SECONDS,
    Partition,
    TopicError,
    unless_replaced,
)
from sharedlogkv.kafka.cluster.retry_pause import RetryPause
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.log.kafka.encode import NO_PRODUCER
from sharedlogkv_replica.log.kafka.errors import ErrorKind, kind_of_error, name_of_error
from sharedlogkv_replica.log.kafka.versions import CLAIM_REQUESTS, WRITER_REQUESTS, describe_missing

logger = logging.getLogger(__name__)


class Coordinator:
    """The coordinator of one transactional id.

    Its methods raise `ConnectionError` if no broker has answered, and `LogRefused` if a broker is unsuitable. Each
    connection must show the log's topic first, so they also raise the errors of `Partition.check`.
    """

    def __init__(self, partition: Partition, transactional_id: str) -> None:
        self._partition = partition
        self._brokers = partition.brokers
        self.transactional_id = transactional_id
        self._address: Address | None = None  # has answered last time
        self._awaited: Address | None = None  # by the last `raise_epoch`; None during its search for the coordinator

    @property
    def problem(self) -> str:
        """The message for a caller of `raise_epoch` whose time is up."""
        return self._brokers.shared_link(self._awaited).problem if self._awaited else self._brokers.problem

    async def preconnect(self) -> None:
        """Open the connection that `raise_epoch` needs, or test the open one."""
        code, address = await self._find()
        if code == 0:
            async with self._use(address) as connection:
                await connection.read_versions()

    async def raise_epoch(self) -> tuple[int, ProducerIdentity]:
        """Return Kafka's error code, and the producer identity with the next epoch if the code is 0."""
        self._awaited = None
        code, address = (0, self._address) if self._address else await self._find()
        if code != 0:
            return code, NO_PRODUCER
        self._awaited = address
        async with self._use(address) as connection:
            code, producer_id, epoch = await connection.init_producer_id(self.transactional_id)
        _distrust_if_refused(connection, code)
        if code != 0:
            self._address = None
        return code, ProducerIdentity(producer_id, epoch)

    async def renew(self) -> None:
        """Raise the epoch without using it, so that the coordinator does not forget the id. A failure is only logged.

        The partition does not learn of this epoch, so the leader's own epoch stays valid.
        """
        self._address = None  # There is no second attempt.
        try:
            code, _ = await self.raise_epoch()
            if code != 0:
                raise ConnectionError(f"the coordinator answers {name_of_error(code)}")
        except (ConnectionError, LogRefused, TopicError) as error:
            logger.warning("no replica can claim the log at the moment", extra={"detail": repr(error)})

    @asynccontextmanager
    async def _use(self, address: Address) -> AsyncIterator[BrokerConnection]:
        """Yield the connection to the coordinator, and remember its address if the block succeeds."""
        link = self._brokers.shared_link(address)
        slow_seconds = min(link.latency.scale(SLOW_CONNECT_SECONDS), SLOW_ANSWER_SECONDS)
        try:
            async with unless_replaced(address, self._wait_for_other, after_seconds=slow_seconds):
                connection = await link.connection()
                _check_versions(connection)
                await self._partition.check(connection)
                yield connection
        except BaseException:
            self._address = None
            raise
        self._address = address

    async def _find(self, *, silent: Address | None = None) -> tuple[int, Address]:
        async def find(connection: BrokerConnection) -> tuple[int, Address]:
            _check_versions(connection)
            await self._partition.check(connection)
            code, address = await connection.find_coordinator(self.transactional_id)
            _distrust_if_refused(connection, code)
            return code, address

        return await self._partition.ask(find, silent=silent)

    async def _wait_for_other(self, former: Address) -> None:
        pause = RetryPause()
        while True:
            with suppress(ConnectionError, LogRefused, TopicError):
                code, address = await self._find(silent=former)
                if code == 0 and address != former:
                    return
            await pause.wait()


def _check_versions(connection: BrokerConnection) -> None:
    if missing := describe_missing((*WRITER_REQUESTS, *CLAIM_REQUESTS), connection.versions):
        raise LogRefused(f"the broker {connection} {missing}")


def _distrust_if_refused(connection: BrokerConnection, code: int) -> None:
    if kind_of_error(code) is ErrorKind.REFUSED or code == KafkaError.NOT_COORDINATOR:
        connection.distrust()
