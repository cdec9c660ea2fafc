"""A leader on another replica, behind one persistent connection. A lost connection is opened again.

A `RemoteLeader` has no queue. While its `is_ready` is false, the write router keeps the writes
(`replication/leadership/write_router.py`). The callback `on_ready` tells the router when to send again.
"""

import asyncio
import logging
import secrets
import ssl
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import TypeAlias

from sharedlogkv_replica.aio.tls_client import TlsClient
from sharedlogkv_replica.core.control_records import Term
from sharedlogkv_replica.core.leadership.election_events import Hint
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.errors import PeerFault, PeerRefused
from sharedlogkv_replica.peers.address import parse_address
from sharedlogkv_replica.peers.client_connection import PeerClientConnection, ResponseHandler
from sharedlogkv_replica.peers.counters import PeerCounters
from sharedlogkv_replica.peers.failure_detector import FailureDetector
from sharedlogkv_replica.peers.forwarded_writes import ForwardedWrites
from sharedlogkv_replica.peers.handshake import NONCE_BYTES, ClientHandshake, PeerIdentity
from sharedlogkv_replica.peers.limits import PeerLimits
from sharedlogkv_replica.peers.messages import (
    HandOverRequest,
    HandOverResponse,
    LeadershipRequest,
    LeadershipResponse,
    PeerRequest,
    PeerResponse,
    ReadIndexRequest,
    ReadIndexResponse,
    ReportResponse,
)
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.leadership.leader import HandoverNotice, MapSummary, PeerReport

logger = logging.getLogger(__name__)

Connect: TypeAlias = Callable[[asyncio.Protocol, str], Awaitable[None]]
"""Function that connects a protocol object to `host:port`. It raises OSError or ValueError if it fails."""


async def connect_tcp(protocol: asyncio.Protocol, address: str, *, tls: TlsClient | None = None) -> None:
    """Connect `protocol` to `address` by TCP, encrypted if `tls` is given."""
    host, port = parse_address(address)
    if tls is None:
        await asyncio.get_running_loop().create_connection(lambda: protocol, host, port)
    else:
        await tls.connect(protocol, host, port)


@dataclass(slots=True)
class PeerConnector:
    """Connects to other replicas, and keeps the connections to leaders.

    Attributes:
        identify: returns the current identity of this replica. Raises `PeerRefused` if there is no secret or no log
            yet.
        report: returns the state that is sent to the leader once a second.
        limits: limits of each connection.
        counters: counters of all connections together.
        connect: connects a protocol object to an address.
        summarize_map: returns the summary of this replica's map.
        on_notice: called with each notice of a leader.
    """

    identify: Callable[[], PeerIdentity]
    report: Callable[[], PeerReport]
    limits: PeerLimits = field(default_factory=PeerLimits)
    counters: PeerCounters = field(default_factory=PeerCounters)
    connect: Connect = connect_tcp
    summarize_map: Callable[[], MapSummary] = MapSummary
    on_notice: Callable[[HandoverNotice], None] = lambda _: None
    _leaders: "dict[RemoteLeader, None]" = field(default_factory=dict)

    def connect_to(self, address: str, on_ready: Callable[[], None], on_hint: Callable[[Hint], None]) -> "RemoteLeader":
        """Return the leader at `address`, and start to connect. See `ConnectLeader` for the callbacks."""
        leader = RemoteLeader(self, address, on_ready, on_hint)
        self._leaders[leader] = None
        leader.task.add_done_callback(lambda _: self._leaders.pop(leader))
        return leader

    def send_report(self) -> None:
        """Report to the leader now."""
        for leader in self._leaders:
            leader.send_report()

    async def open(
        self,
        address: str,
        *,
        counters: PeerCounters,
        on_ready: Callable[[], None] = lambda: None,
        on_heard: Callable[[], None] = lambda: None,
        on_report_response: ResponseHandler = lambda _, *, was_sent: None,
        on_notice: Callable[[HandoverNotice], None] = lambda _: None,
    ) -> PeerClientConnection:
        """Return a connection on which both sides have proved the secret. `PeerClientConnection` has the arguments.

        Raises:
            PeerRefused: the peer can't be reached, refuses this replica, or does not answer in time.
        """
        handshake = ClientHandshake(self.identify(), nonce=secrets.token_bytes(NONCE_BYTES))
        connection = PeerClientConnection(
            handshake,
            limits=self.limits,
            counters=counters,
            report=self.report,
            on_ready=on_ready,
            on_heard=on_heard,
            on_report_response=on_report_response,
            on_notice=on_notice,
        )
        try:
            async with asyncio.timeout(self.limits.handshake_seconds):
                await self.connect(connection, address)
                await connection.authenticated
        except TimeoutError as error:
            connection.abort()
            text = f"the peer did not answer within {self.limits.handshake_seconds:g} s"
            raise PeerRefused(PeerFault.TIMEOUT, text) from error
        except ssl.SSLError as error:
            connection.abort()
            raise PeerRefused(PeerFault.TLS, f"the TLS handshake failed: {error}") from error
        except (OSError, ValueError) as error:
            connection.abort()
            raise PeerRefused(PeerFault.UNREACHABLE, f"the peer can't be reached: {error}") from error
        except BaseException:
            connection.abort()
            raise
        return connection

    async def ask_about_map(self, address: str) -> MapSummary | None:
        """See `AskPeer`. The answer to the first report of a connection has the summary."""
        responses: asyncio.Queue[PeerResponse | None] = asyncio.Queue()

        def add(response: PeerResponse | None, /, *, was_sent: bool) -> None:
            del was_sent
            responses.put_nowait(response)

        try:
            connection = await self.open(address, counters=PeerCounters(), on_report_response=add)
        except PeerRefused as refused:
            if _is_refusal(refused) or refused.fault is PeerFault.LOG:
                return None
            raise
        try:
            response = await responses.get()
        finally:
            connection.abort()
        if not isinstance(response, ReportResponse):
            raise PeerRefused(PeerFault.UNREACHABLE, "the peer has not answered")
        return response.map

    async def close(self) -> None:
        """Close all connections at once, and return when every write on them has failed."""
        tasks = [leader.task for leader in self._leaders]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)


class RemoteLeader:
    """Implements `Leader` for a replica at an address, until `retire` or `PeerConnector.close`.

    Attributes:
        task: keeps the connection open.
        connection_failure: see `Leader`.
        is_stalled: see `Leader`.
    """

    def __init__(
        self, connector: PeerConnector, address: str, on_ready: Callable[[], None], on_hint: Callable[[Hint], None]
    ) -> None:
        self._address = address
        self._connector = connector
        self._on_ready = on_ready
        self._connection: PeerClientConnection | None = None
        self._on_hint = on_hint
        self._detector = FailureDetector(connector.limits, ping=self.send_report, on_hint=self._process_hint)
        self._connected_or_refused = asyncio.Event()
        self._is_retired = False
        self._writes = ForwardedWrites(connector.counters)
        self.connection_failure: PeerRefused | None = None
        self.is_stalled = False
        self.task = asyncio.create_task(self._run(), name=f"leader-connection-{address}")
        self.task.add_done_callback(lambda _: self._detector.stop())

    # --- requests ---

    @property
    def is_ready(self) -> bool:
        """See `Leader`."""
        return self._connection is not None and self._connection.is_ready

    @property
    def open_writes(self) -> int:
        """See `Leader`."""
        return len(self._writes)

    def write(self, pending: PendingWrite) -> None:
        """See `Leader`."""
        connection = self._connection
        assert connection is not None, "a write was sent before the leader was ready"
        self._writes.send(pending, connection)

    async def read_index(self) -> Offset | None:
        """See `Leader`."""
        self._connector.counters.read_indexes += 1
        response = await self._ask(ReadIndexRequest(self._connector.summarize_map()))
        index = response.index if isinstance(response, ReadIndexResponse) else None
        self._connector.counters.read_index_failures += index is None
        return index

    async def holds_term(self, term: Term) -> bool | None:
        """See `Leader`. Waits for the connection unless it is refused, so the caller sets a timeout."""
        await self._connected_or_refused.wait()
        response = await self._ask(LeadershipRequest(term))
        return response.is_leader if isinstance(response, LeadershipResponse) else None

    async def hand_over(self, term: Term) -> bool:
        """See `Leader`."""
        response = await self._ask(HandOverRequest(term)) if self.is_stalled else None
        return isinstance(response, HandOverResponse) and response.has_stepped_down

    async def _ask(self, request: PeerRequest) -> PeerResponse | None:
        """Return the response to `request`; None if it can't be sent, or if the connection is lost."""
        return None if self._connection is None else await self._connection.ask(request)

    def retire(self) -> Sequence[PendingWrite]:
        """See `Leader`. The connection is closed after the last response, or as soon as the leader is silent."""
        self._is_retired = True
        if self._connection is None:
            self.task.cancel()
        else:
            self._connection.close_when_idle()
            self._abort_if_silent()
        return self._writes.take_repeatable()

    # --- the failure detector ---

    def send_report(self) -> None:
        """Send a report, if there is a connection. It also serves as a ping."""
        if self._connection is not None:
            self._connection.send_report()

    def _note_report_response(self, response: PeerResponse | None, /, *, was_sent: bool) -> None:
        del was_sent
        self.is_stalled = isinstance(response, ReportResponse) and response.is_stalled
        if self.is_stalled:
            self._process_hint(Hint.STALLED)

    def _process_hint(self, hint: Hint) -> None:
        if self._is_retired:
            self._abort_if_silent()
        else:
            self._on_hint(hint)

    def _abort_if_silent(self) -> None:
        """End the open writes of a replaced leader that is silent, so that their clients can turn to the next one."""
        if self._connection is not None and self._detector.hint is Hint.SILENT:
            self._connection.abort()

    # --- the connection ---

    async def _run(self) -> None:
        connector, limits = self._connector, self._connector.limits
        pause = limits.first_backoff_seconds
        was_open = False  # since the last open connection, no attempt was refused or has timed out
        while not self._is_retired:
            try:
                connection = await connector.open(
                    self._address,
                    counters=connector.counters,
                    on_ready=self._on_ready,
                    on_heard=self._detector.note_heard,
                    on_report_response=self._note_report_response,
                    on_notice=connector.on_notice,
                )
            except PeerRefused as refused:
                self._count_failure(refused)
                is_refused = _is_refusal(refused)
                if is_refused:
                    self._connected_or_refused.set()
                    if was_open:
                        self._detector.note_refused()
                else:
                    self._connected_or_refused.clear()
                was_open = was_open and not is_refused and not isinstance(refused.__cause__, TimeoutError)
            else:
                was_open = True
                pause = limits.first_backoff_seconds
                await self._use(connection)
            if not self._is_retired:
                await asyncio.sleep(pause)
                pause = min(2 * pause, limits.last_backoff_seconds)

    async def _use(self, connection: PeerClientConnection) -> None:
        """Use `connection` until it ends."""
        self._connection = connection
        self.connection_failure = None
        self._connected_or_refused.set()
        logger.info("connected to the leader", extra={"peer": connection.peer, "address": self._address})
        self._on_ready()
        try:
            refused = await asyncio.shield(connection.ended)
        except asyncio.CancelledError:
            connection.abort()
            await connection.ended
            raise
        finally:
            self._connected_or_refused.clear()
            self._connection, self.is_stalled = None, False
        if not self._is_retired:
            self._count_failure(refused)

    def _count_failure(self, refused: PeerRefused) -> None:
        """Count a failure, and log it if its kind differs from the last one."""
        self._connector.counters.failures[refused.fault] += 1
        previous, self.connection_failure = self.connection_failure, refused
        if previous is None or refused.fault is not previous.fault:
            logger.warning(
                "no connection to the leader",
                extra={"address": self._address, "fault": refused.fault.value, "detail": str(refused)},
            )


def _is_refusal(failure: PeerRefused) -> bool:
    """Return whether the peer is not listening: the connection was refused, or closed during the handshake.

    A proxy in front of the peer, such as the sidecar of a service mesh, accepts the connection before it tries its
    target. A replica that is alive tells its reason before it closes.
    """
    cause = failure.__cause__
    return failure.fault is PeerFault.UNREACHABLE and (cause is None or isinstance(cause, ConnectionError))
