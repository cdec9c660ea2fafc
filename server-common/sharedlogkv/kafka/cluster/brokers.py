"""The brokers of a cluster, and all links of one client to them.

A lost node or a frozen broker refuses nothing. So a request that any broker can answer also goes to the next broker if
the first is slow. The first answer wins. Brokers with a responsive connection are asked before the others.

The bootstrap addresses always stay among the brokers to ask. So all brokers may disappear for any time, and may return
at any address that the bootstrap addresses lead to.
"""

import asyncio
import collections
import weakref
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, TypeVar

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.backoff import Backoff
from sharedlogkv.kafka.cluster.confirmation import ConfirmationTimer
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.link import Connect, Link
from sharedlogkv.kafka.cluster.metadata import Metadata

T = TypeVar("T")

SHORTEST_HEAD_START_SECONDS: Final = 0.1
LONGEST_HEAD_START_SECONDS: Final = 1.0
"""Bounds of the time after which the next broker is asked too. Between them, it follows the latency."""

FAILURES_LIMIT: Final = 3
"""A request fails once this many brokers have failed. So a wrong password is not tried on a whole cluster at once."""

METADATA_BROKERS: Final = 3
"""The number of brokers to which `preconnect` keeps a connection."""

CLOSE_SECONDS: Final = 1.0
"""Releasing a socket waits for no broker, so only a bug reaches this limit."""


class Brokers:
    """One client of a cluster. It connects on demand. Use it within one event loop.

    Args:
        bootstrap: configured addresses of one or more brokers.
        connect: opens a connection. Tests inject faults here.

    Attributes:
        backoff: the pauses of the addresses.
    """

    def __init__(self, bootstrap: Sequence[Address], connect: Connect) -> None:
        self._bootstrap = tuple(bootstrap)
        self._connect = connect
        self._addresses = list(dict.fromkeys(bootstrap))  # the most promising first
        self._believed = Metadata({}, {})
        self._other_cluster = ConfirmationTimer()
        self.backoff = Backoff()
        self._shared_links: dict[Address, Link] = {}
        self._links: weakref.WeakSet[Link] = weakref.WeakSet()
        self._is_closed = False

    @property
    def problem(self) -> str:
        """The message for a caller of `ask` whose time is up."""
        links = [self._shared_links[address] for address in self._addresses if address in self._shared_links]
        return "; ".join(link.problem for link in links[:FAILURES_LIMIT]) or "no answer in time"

    @property
    def cluster_id(self) -> str | None:
        """The cluster's id in the last believed answer; None if there is no such answer, or it names no id."""
        return self._believed.cluster_id

    def shared_link(self, address: Address) -> Link:
        """Return the link for short requests to this broker."""
        if address not in self._shared_links:
            self._shared_links[address] = self.create_link(address)
        return self._shared_links[address]

    def create_link(self, address: Address) -> Link:
        """Return a new link for batches or fetches, which would hold up other requests. The caller closes it."""
        link = Link(address, self._connect, self.backoff)
        self._links.add(link)
        if self._is_closed:
            link.close()
        return link

    async def describe(self) -> Metadata:
        """Return the brokers. See `ask`."""

        async def describe(connection: BrokerConnection) -> Metadata:
            metadata = await connection.describe(None)
            self.check_cluster(connection, metadata)
            self.believe(metadata)
            return metadata

        return await self.ask(describe)

    def check_cluster(self, connection: BrokerConnection, metadata: Metadata) -> None:
        """Raise `Unconfirmed` for an answer of another cluster, until such answers have lasted.

        Some services have no steady cluster id. So another cluster must also have other brokers.
        """
        known = self._believed
        if known.brokers and metadata.cluster_id != known.cluster_id and metadata.brokers != known.brokers:
            connection.distrust()
            self._other_cluster.check(f"{connection} answers for another cluster, {metadata.cluster_id}")

    def believe(self, metadata: Metadata) -> None:
        """Add the brokers that the answer lists. Forget the others, except the bootstrap addresses."""
        self._believed = metadata
        self._other_cluster.reset()
        known = dict.fromkeys([*metadata.brokers.values(), *self._bootstrap])
        self._addresses = [address for address in dict.fromkeys([*self._addresses, *known]) if address in known]
        for address in self._shared_links.keys() - known.keys():
            if not self._shared_links[address].alive:
                del self._shared_links[address]

    def renew_logins(self) -> None:
        """Replace the shared connections after a refusal. Each of them would repeat it with its old credentials."""
        for link in self._shared_links.values():
            if connection := link.take_open():
                connection.distrust()

    def preconnect(self) -> None:
        """Connect to several brokers in the background, so that `ask` can take turns without a wait."""
        links = [self.shared_link(each) for each in self._addresses if each in self._believed.brokers.values()]
        for link in sorted(links, key=lambda each: not each.is_active)[:METADATA_BROKERS]:
            if not link.is_active:
                link.preconnect()
                self._demote(link.address)  # If it fails, the next call tries another broker.

    async def ask(
        self, request: Callable[[BrokerConnection], Awaitable[T]], *, turn: int = 0, silent: Address | None = None
    ) -> T:
        """Return the first answer of any broker. The request must do no harm if it runs twice, or is cancelled.

        The caller limits the time. `turn` selects the first of the responsive brokers. The same number selects the same
        broker, so a caller that has seen its own change does not see the former state again. The broker at `silent`
        owes an answer on another connection, and gets no turn.

        Raises:
            ConnectionError: the error of the first broker, if all that were asked have failed.
        """

        async def run(link: Link) -> T:
            if link in errors:
                await asyncio.sleep(SHORTEST_HEAD_START_SECONDS)
            return await request(await link.connection())

        waiting = collections.deque(each for each in self._addresses if each != silent and self._is_responsive(each))
        waiting.rotate(-turn)
        waiting += [address for address in self._addresses if address not in waiting]
        failures_limit = min(FAILURES_LIMIT, len(waiting))
        running: dict[asyncio.Task[T], Link] = {}
        errors: dict[Link, ConnectionError] = {}
        try:
            # A broker that has not failed yet may still answer, so it is awaited beyond the limit.
            while len(errors) < failures_limit or any(link not in errors for link in running.values()):
                seconds = None
                if waiting:
                    link = self.shared_link(waiting.popleft())
                    running[asyncio.create_task(run(link))] = link
                    seconds = self._choose_head_start(link, waiting[0]) if waiting else None
                done, _ = await asyncio.wait(running, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
                for task in [task for task in running if task in done]:
                    try:
                        return task.result()
                    except ConnectionError as error:
                        link = running.pop(task)
                        errors[link] = error
                        self._demote(link.address)
                        waiting.append(link.address)  # It may return while another broker is silent.
        finally:
            for task, link in running.items():
                if not self._is_responsive(link.address):
                    self._demote(link.address)
                task.add_done_callback(_ignore_result)
                task.cancel()
        raise next(iter(errors.values()))

    async def close(self) -> None:
        """Close all links, and wait until the sockets are released. Requests raise `ConnectionError` from now on."""
        self._is_closed = True
        if releases := [release for link in list(self._links) for release in link.close()]:
            await asyncio.wait(releases, timeout=CLOSE_SECONDS)

    def _choose_head_start(self, asked: Link, next_address: Address) -> float:
        links = [link for link in (asked, self._shared_links.get(next_address)) if link is not None and link.alive]
        return min(map(_scale_head_start, links), default=LONGEST_HEAD_START_SECONDS)

    def _is_responsive(self, address: Address) -> bool:
        link = self._shared_links.get(address)
        return link is not None and link.is_responsive(_scale_head_start(link))

    def _demote(self, address: Address) -> None:
        """Ask this broker last."""
        self._addresses.sort(key=lambda each: each == address)


def _scale_head_start(link: Link) -> float:
    return min(link.latency.scale(SHORTEST_HEAD_START_SECONDS), LONGEST_HEAD_START_SECONDS)


def _ignore_result(task: "asyncio.Task[T]") -> None:
    if not task.cancelled():
        task.exception()
