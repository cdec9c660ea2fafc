"""The brokers of a cluster, and all links of one client to them.

A lost node or a frozen broker refuses nothing. So a request that any broker can answer also goes to the next broker if
the first is slow. The first answer wins, and its broker is asked first from then on.

The bootstrap addresses always stay among the brokers to ask. So all brokers may disappear for any time, and may return
at any address that the bootstrap addresses lead to.
"""

import asyncio
import collections
import weakref
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Final, TypeVar

from confluent_kafka import KafkaError

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.link import Connect, Link
from sharedlogkv.kafka.cluster.metadata import Metadata
from sharedlogkv.network.steps import Step, StepFailed

T = TypeVar("T")

SHORTEST_HEAD_START_SECONDS: Final = 0.1
LONGEST_HEAD_START_SECONDS: Final = 1.0
"""Bounds of the time after which the next broker is asked too. Between them, it follows the latency."""

FAILURES_LIMIT: Final = 3
"""A request fails once this many brokers have failed. So a wrong password is not tried on a whole cluster at once."""

COSTLY_RETRY_SECONDS: Final = 1.0
"""Pause before one request repeats a failed look-up, TLS handshake or login, while it waits for a silent broker."""

SUSPICION_SECONDS: Final = 10.0
"""A broker that has failed or was slow counts as healthy again if the cluster lists it after this time."""

CLOSE_SECONDS: Final = 1.0
"""Releasing a socket waits for no broker, so only a bug reaches this limit."""


class Brokers:
    """One client of a cluster. It connects on demand. Use it within one event loop.

    Args:
        bootstrap: configured addresses of one or more brokers.
        connect: opens a connection. Tests inject faults here.
    """

    def __init__(self, bootstrap: Sequence[Address], connect: Connect) -> None:
        self._bootstrap = tuple(bootstrap)
        self._connect = connect
        self._addresses = list(dict.fromkeys(bootstrap))  # the most promising first
        self._failed_at: dict[Address, float] = {}  # by the event loop's clock
        self._shared_links: dict[Address, Link] = {}
        self._links: weakref.WeakSet[Link] = weakref.WeakSet()
        self._is_closed = False

    @property
    def problem(self) -> str:
        """The message for a caller of `ask` whose time is up."""
        links = [self._shared_links[address] for address in self._addresses if address in self._shared_links]
        return "; ".join(link.problem for link in links[:FAILURES_LIMIT]) or "no answer in time"

    def shared_link(self, address: Address) -> Link:
        """Return the link for short requests to this broker."""
        if address not in self._shared_links:
            self._shared_links[address] = self.create_link(address)
        return self._shared_links[address]

    def create_link(self, address: Address) -> Link:
        """Return a new link for batches or fetches, which would hold up other requests. The caller closes it."""
        link = Link(address, self._connect)
        self._links.add(link)
        if self._is_closed:
            link.close()
        return link

    async def describe(
        self, topic: str | None, *, with_operations: bool = False, avoid: Address | None = None
    ) -> Metadata:
        """Return the brokers and a topic. See `ask`."""

        async def describe(connection: BrokerConnection) -> Metadata:
            metadata = await connection.describe(topic, with_operations=with_operations)
            if metadata.error_code == KafkaError.TOPIC_AUTHORIZATION_FAILED:
                connection.retire()  # a new connection may have new credentials
            return metadata

        metadata = await self.ask(describe, avoid=avoid)
        self._note_brokers(metadata.brokers.values())
        return metadata

    async def ask(self, request: Callable[[BrokerConnection], Awaitable[T]], *, avoid: Address | None = None) -> T:
        """Return the first answer of any broker. The request must do no harm if it runs twice, or is cancelled.

        The caller limits the time. The broker at `avoid` is asked after the other healthy ones.

        Raises:
            ConnectionError: the error of the first broker, if all that were asked have failed.
        """

        async def run(link: Link) -> T:
            if error := errors.get(link):
                was_costly = isinstance(error, StepFailed) and error.step is not Step.TCP
                await asyncio.sleep(COSTLY_RETRY_SECONDS if was_costly else SHORTEST_HEAD_START_SECONDS)
            return await request(await link.connection())

        loop = asyncio.get_running_loop()
        waiting = collections.deque(sorted(self._addresses, key=lambda each: (each in self._failed_at, each == avoid)))
        failures_limit = min(FAILURES_LIMIT, len(waiting))
        running: dict[asyncio.Task[T], Link] = {}
        slow_at: dict[Link, float] = {}
        errors: dict[Link, ConnectionError] = {}
        try:
            # A broker that has not failed yet may still answer, so it is awaited beyond the limit.
            while len(errors) < failures_limit or any(link not in errors for link in running.values()):
                seconds = None
                if waiting:
                    link = self.shared_link(waiting.popleft())
                    running[asyncio.create_task(run(link))] = link
                    slow_at[link] = loop.time() + (_scale_head_start(link) if link.alive else 0.0)
                    seconds = self._choose_head_start(link, waiting[0]) if waiting else None
                done, _ = await asyncio.wait(running, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
                for task in [task for task in running if task in done]:
                    link = running.pop(task)
                    try:
                        answer = task.result()
                    except ConnectionError as error:
                        errors[link] = error
                        self._demote(link.address)
                        waiting.append(link.address)  # It may return while another broker is silent.
                    else:
                        self._promote(link.address)
                        return answer
        finally:
            for task, link in running.items():
                if loop.time() + 0.001 >= slow_at[link]:  # uvloop's timers count milliseconds
                    self._demote(link.address)
                task.add_done_callback(_ignore_result)
                task.cancel()
        raise next(iter(errors.values()))

    def prefer_another(self) -> None:
        """Ask another broker first. A broker that has lost its controller answers with old metadata."""
        self._failed_at = {each: at for each, at in self._failed_at.items() if not self.shared_link(each).alive}
        self._addresses.insert(FAILURES_LIMIT - 1, self._addresses.pop(0))  # Only a few get a connection.

    async def close(self) -> None:
        """Close all links, and wait until the sockets are released. Requests raise `ConnectionError` from now on."""
        self._is_closed = True
        if releases := [release for link in list(self._links) for release in link.close()]:
            await asyncio.wait(releases, timeout=CLOSE_SECONDS)

    def _choose_head_start(self, asked: Link, next_address: Address) -> float:
        for link in (asked, self._shared_links.get(next_address)):
            if link is not None and link.alive:
                return _scale_head_start(link)
        return LONGEST_HEAD_START_SECONDS

    def _promote(self, address: Address) -> None:
        """Ask this broker first."""
        self._addresses.sort(key=lambda each: each != address)
        self._failed_at.pop(address, None)

    def _demote(self, address: Address) -> None:
        """Ask this broker last."""
        self._addresses.sort(key=lambda each: each == address)
        self._failed_at[address] = asyncio.get_running_loop().time()

    def _note_brokers(self, live: Collection[Address]) -> None:
        """Add the brokers that the cluster lists. Forget the others, except the bootstrap addresses."""
        known = dict.fromkeys([*live, *self._bootstrap])
        self._addresses = [address for address in dict.fromkeys([*self._addresses, *known]) if address in known]
        forgiven_before = asyncio.get_running_loop().time() - SUSPICION_SECONDS
        for address, failed_at in list(self._failed_at.items()):
            if address not in known or (address in live and failed_at < forgiven_before):
                del self._failed_at[address]
        for address in self._shared_links.keys() - known.keys():
            if not self._shared_links[address].alive:
                del self._shared_links[address]


def _scale_head_start(link: Link) -> float:
    return min(link.latency.scale(SHORTEST_HEAD_START_SECONDS), LONGEST_HEAD_START_SECONDS)


def _ignore_result(task: "asyncio.Task[T]") -> None:
    if not task.cancelled():
        task.exception()
