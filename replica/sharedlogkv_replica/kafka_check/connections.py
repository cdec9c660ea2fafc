"""Connects to each broker, and judges the time to connect. Unlike a store, it reports a failure at once."""

import asyncio
from collections.abc import Sequence
from typing import Final

from sharedlogkv.kafka.admin.client import Admin
from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.connection import BrokerConnection, OfferedVersions
from sharedlogkv.kafka.cluster.handshake import is_rejection
from sharedlogkv.network.steps import Attempt, Step, StepFailed
from sharedlogkv_replica.kafka_check import remedies
from sharedlogkv_replica.kafka_check.latency import format_ms
from sharedlogkv_replica.kafka_check.results import Outcome, Result
from sharedlogkv_replica.log.kafka.security import KafkaSecurity

NAME: Final = "connection"

ATTEMPTS: Final = 3
"""Each attempt begins with another address of the name. A load balancer without a backend accepts, and hangs up."""

SLOW_SECONDS: Final = 2.0
"""A longer time to connect is a warning. TLS and SCRAM need less, up to a round trip of 300 ms."""


class Connections:
    """The admin client's connections to single brokers.

    Attributes:
        versions: the requests that each broker offers; empty until `check` has passed.
        opening_seconds: the longest time to connect that `check` has measured.
    """

    def __init__(
        self, admin: Admin, bootstrap: Sequence[Address], security: KafkaSecurity, *, timeout_seconds: float
    ) -> None:
        self._admin = admin
        self._bootstrap = bootstrap
        self._security = security
        self._timeout_seconds = timeout_seconds
        self.versions: dict[Address, OfferedVersions] = {}
        self.opening_seconds = 0.0

    async def check(self) -> Result:
        """Connect to all brokers at the same time. Raise `ConnectionError` with the remedy."""
        addresses = await self._find_brokers()
        try:
            brokers = await asyncio.gather(*map(self.get, addresses))
        except ConnectionError as error:
            remedy = "the cluster names this address; check the broker, its advertised.listeners, and the network"
            raise ConnectionError(f"{error}; {remedy}") from error
        self.versions = {broker.address: broker.versions for broker in brokers}
        attempts = [attempt for each in addresses if (attempt := self._admin.brokers.shared_link(each).opened_by)]
        self.opening_seconds = max(sum(attempt.seconds.values()) for attempt in attempts)
        return judge_connections(attempts, (await asyncio.to_thread(self._security.read)).describe())

    async def get(self, address: Address) -> BrokerConnection:
        """Return the connection to a broker, or raise `ConnectionError`."""
        link = self._admin.brokers.shared_link(address)
        try:
            async with self._admin.progress.timeout(self._timeout_seconds):
                for _ in range(ATTEMPTS - 1):
                    try:
                        return await link.connection()
                    except StepFailed as error:
                        if is_rejection(error) or error.step in (Step.CREDENTIALS, Step.DNS):
                            raise
                return await link.connection()
        except TimeoutError as error:
            tokens = self._security.tokens
            raise ConnectionError(link.problem) from (tokens.explain_wait() if tokens.problem else error)

    async def _find_brokers(self) -> Sequence[Address]:
        """Return the brokers of the cluster, as the first bootstrap address that answers names them."""
        errors: dict[Address, ConnectionError] = {}

        async def ask(address: Address) -> Sequence[Address]:
            try:
                if brokers := (await (await self.get(address)).describe(None)).brokers:
                    return list(brokers.values())
                errors[address] = ConnectionError(f"{address} knows no broker that is up")
            except ConnectionError as error:
                errors[address] = error
            return ()

        tasks = [asyncio.create_task(ask(address)) for address in self._bootstrap]
        try:
            for answer in asyncio.as_completed(tasks):
                if addresses := await answer:
                    return addresses
        finally:
            for task in tasks:
                task.cancel()
        login, has_properties = await asyncio.to_thread(self._security.read), self._security.properties_file is not None
        in_order = {address: errors[address] for address in self._bootstrap}
        raise ConnectionError(remedies.explain_failures(in_order, login, has_properties=has_properties))


def judge_connections(attempts: Sequence[Attempt], login: str) -> Result:
    """Judge the slowest of the attempts, one for each broker. A store keeps its token, so that step does not count."""
    timings = [{step: each.seconds[step] for step in each.seconds if step is not Step.CREDENTIALS} for each in attempts]
    steps = max(timings, key=lambda each: sum(each.values()))
    seconds, count = sum(steps.values()), len(attempts)
    text = f"{'1 broker answers' if count == 1 else f'{count} brokers answer'} over {login}"
    text += f"; connecting takes {format_ms(seconds)}"
    if seconds <= SLOW_SECONDS:
        return Result(NAME, Outcome.OK, text)
    slowest = max(steps, key=steps.__getitem__)
    text += (
        f", of which {slowest.value} takes {format_ms(steps[slowest])}; a store works, but after the loss of a broker "
        "or a connection, writes and linearizable reads pause that much longer"
    )
    return Result(NAME, Outcome.WARNING, text)
