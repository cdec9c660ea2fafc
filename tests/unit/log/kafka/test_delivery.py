"""The messages of claims that fail before they write."""

import asyncio

import pytest
from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv_replica.errors import LogRefused, LogUnavailable
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.kafka.delivery import BatchDelivery
from sharedlogkv_replica.log.kafka.partition_leader import PartitionLeader

pytestmark = pytest.mark.asyncio

ADDRESS = Address("broker", 9092)


class RefusingBroker:
    """Answers the search for a coordinator with an error code."""

    def __init__(self, code: int) -> None:
        self._code = code

    async def connect(self, _: Address) -> "RefusingBroker":
        return self

    async def find_coordinator(self, _: str) -> tuple[int, Address]:
        return self._code, ADDRESS

    def abort(self) -> "asyncio.Future[None]":
        closed = asyncio.get_running_loop().create_future()
        closed.set_result(None)
        return closed


async def raise_epoch(connect) -> None:
    leader = PartitionLeader([ADDRESS], "t", connect=connect)
    delivery = BatchDelivery(leader, broker_timeout_ms=1000, counters=LogCounters())
    await delivery.raise_epoch("sharedlogkv-t", asyncio.get_running_loop().time() + 0.01)


async def test_a_missing_right_is_named() -> None:
    with pytest.raises(LogRefused, match=r"ACL Write on transactional id sharedlogkv-t$"):
        await raise_epoch(RefusingBroker(KafkaError.TRANSACTIONAL_ID_AUTHORIZATION_FAILED).connect)


async def test_an_unsuitable_broker_is_not_blamed_on_the_coordinator_or_on_a_right() -> None:
    async def connect(_: Address) -> None:
        raise LogRefused("the broker is too old")

    with pytest.raises(LogRefused, match=r"^the broker is too old$"):
        await raise_epoch(connect)


async def test_a_missing_coordinator_is_explained_by_the_setting_that_usually_causes_it() -> None:
    with pytest.raises(
        LogUnavailable, match=r"COORDINATOR_NOT_AVAILABLE.*transaction\.state\.log\.replication\.factor"
    ):
        await raise_epoch(RefusingBroker(KafkaError.COORDINATOR_NOT_AVAILABLE).connect)
