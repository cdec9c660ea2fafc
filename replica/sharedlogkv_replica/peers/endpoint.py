"""Client and server side of one replica's connections to its peers, put together."""

import functools
import logging
from collections.abc import Callable
from pathlib import Path

from sharedlogkv.inputs.files import UnusableFile
from sharedlogkv_replica.aio.tls_client import TlsClient
from sharedlogkv_replica.peers.counters import PeerCounters
from sharedlogkv_replica.peers.handshake import IdentityProvider, read_secret
from sharedlogkv_replica.peers.limits import PeerLimits
from sharedlogkv_replica.peers.messages import frame_limit_bytes
from sharedlogkv_replica.peers.remote_leader import PeerConnector, connect_tcp
from sharedlogkv_replica.peers.server import PeerServer
from sharedlogkv_replica.peers.server_state import PeerServerState
from sharedlogkv_replica.replication.leadership.leader import Leader, MapSummary, PeerReport
from sharedlogkv_replica.replication.start.donor import SnapshotDonor

logger = logging.getLogger(__name__)


class PeerEndpoint:
    """Builds the client side and the server side with one identity.

    Attributes:
        connector: connects to other replicas.
        client_counters: counters of the connections that this replica makes.
        server_counters: counters of the connections that it accepts on the peer port.
    """

    def __init__(
        self,
        name: str,
        secret_file: Path,
        *,
        tls: TlsClient | None,
        log_id: Callable[[], str | None],
        report: Callable[[], PeerReport],
        summarize_map: Callable[[], MapSummary],
    ) -> None:
        """Create the client side; connections are opened by `connector`.

        Args:
            name: name of this replica.
            secret_file: file with the secret that all replicas of the store share.
            tls: encrypts the connections to leaders; None means plain TCP.
            log_id: returns the id of the log that this replica follows; None before it follows one.
            report: returns the state that the client sends to the leader once a second.
            summarize_map: returns the summary of this replica's map.
        """
        try:
            read_secret(secret_file)
        except UnusableFile as error:
            logger.warning("the peer secret can't be used, so no write can be forwarded", extra={"detail": str(error)})
        self._identity_provider = IdentityProvider(name, log_id, secret_file)
        self.client_counters, self.server_counters = PeerCounters(), PeerCounters()
        self.connector = PeerConnector(
            self._identity_provider,
            report,
            counters=self.client_counters,
            connect=functools.partial(connect_tcp, tls=tls),
            summarize_map=summarize_map,
        )

    def build_server(
        self,
        leader: Leader,
        donor: SnapshotDonor,
        *,
        on_report: Callable[[str, PeerReport], None],
        on_peer_lost: Callable[[], None],
        value_limit_bytes: int,
    ) -> PeerServer:
        """Return the server of the peer port. It does not listen yet."""
        state = PeerServerState(
            leader,
            donor=donor,
            summarize_map=self.connector.summarize_map,
            on_report=on_report,
            on_peer_lost=on_peer_lost,
            identify=self._identity_provider,
            frame_limit_bytes=frame_limit_bytes(value_limit_bytes),
            limits=PeerLimits(),
            counters=self.server_counters,
        )
        return PeerServer(state)
