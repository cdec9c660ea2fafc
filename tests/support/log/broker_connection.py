"""Opens a connection for tests that send their own requests to a broker."""

import time
from collections.abc import Mapping

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.handshake import connect


async def wait_for_connection(
    address: Address, *, timeout_seconds: float, options: Mapping[str, object]
) -> BrokerConnection:
    """Connect, and repeat attempts that time out until `timeout_seconds` have passed. Raise other errors at once.

    `connect` gives up after `CONNECT_TIMEOUT_SECONDS`, and a broker's first TLS handshake may take longer. Writers and
    `check-kafka` try again too. `timeout_seconds` also limits each request on the returned connection.
    """
    deadline = time.monotonic() + timeout_seconds
    while True:
        try:
            return await connect(address, timeout_seconds=timeout_seconds, options=options)
        except ConnectionError as error:
            if not isinstance(error.__cause__, TimeoutError) or time.monotonic() >= deadline:
                raise
