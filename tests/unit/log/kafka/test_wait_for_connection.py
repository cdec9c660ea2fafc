"""The tests' helper `wait_for_connection` retries a timeout, and hides no other error."""

from unittest.mock import AsyncMock

import pytest

from sharedlogkv.kafka.cluster.address import Address
from tests.support.log import broker_connection

pytestmark = pytest.mark.asyncio


def build_timeout():
    error = ConnectionError("no answer")
    error.__cause__ = TimeoutError()
    return error


async def connect_after(error, monkeypatch, *, timeout_seconds=3600):
    """Connect to a broker whose first attempt raises `error`, and whose second succeeds."""
    monkeypatch.setattr(broker_connection, "connect", AsyncMock(side_effect=[error, "a connection"]))
    return await broker_connection.wait_for_connection(Address("kafka", 1), timeout_seconds=timeout_seconds, options={})


async def test_a_timeout_is_retried(monkeypatch):
    assert await connect_after(build_timeout(), monkeypatch) == "a connection"


async def test_a_timeout_after_the_deadline_is_raised(monkeypatch):
    with pytest.raises(ConnectionError, match="no answer"):
        await connect_after(build_timeout(), monkeypatch, timeout_seconds=0)


async def test_a_rejected_login_is_raised_at_once(monkeypatch):
    with pytest.raises(ConnectionError, match="rejected"):
        await connect_after(ConnectionError("rejected"), monkeypatch)
