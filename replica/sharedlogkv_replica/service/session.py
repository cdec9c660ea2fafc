"""State of one connection (its credentials, and the revision of its writes), and the usage of one caller."""

import asyncio
import ssl
from typing import Any, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.access.access_policy import CallerLimits
from sharedlogkv_replica.core.access.authentication import ClientCertificate, Credentials
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.tenants.rate_limiter import LeakyBucket
from sharedlogkv_replica.core.tenants.shares import NO_TENANT


@final
class Usage:
    """Connections and requests of one caller, and their limits."""

    __slots__ = ("connection_limit", "connections", "name", "requests")

    def __init__(self, name: str) -> None:
        self.name = name
        self.connections = 0
        self.connection_limit = 0
        self.requests = LeakyBucket(0)

    def set_limits(self, limits: CallerLimits) -> None:
        """Change the limits, and keep the counts."""
        self.connection_limit = limits.connections
        self.requests.per_second = limits.requests_per_second

    def has_too_many_connections(self) -> bool:
        """Return whether the connections exceed their limit."""
        return 0 < self.connection_limit < self.connections

    def take_request(self) -> bool:
        """Count a request. Return False if it exceeds the limit."""
        return not self.requests.per_second or self.requests.take(clock.monotonic())


@final
class Session:
    """The client of one connection. A proxy may send the requests of several callers on it.

    Attributes:
        transport: the connection.
        certificate: the client's verified certificate; None if there is none.
        credentials: the latest valid credentials on this connection. They authorize no other request.
        usage: usage of the caller of the latest request, which includes this connection; None without a caller.
        tenant: the tenant of that caller. The connection and its memory count in this tenant's shares.
        told_revision: the highest revision in the results of this connection's writes, if the map lacked it then.
            Serializable reads of etcd's API wait for it.
        told_log_id: the log of that revision.
    """

    __slots__ = ("certificate", "credentials", "tenant", "told_log_id", "told_revision", "transport", "usage")

    def __init__(self, transport: asyncio.Transport) -> None:
        self.transport = transport
        self.certificate = _parse_certificate(transport.get_extra_info("peercert"))
        self.credentials: Credentials = None
        self.usage: Usage | None = None
        self.tenant = NO_TENANT
        self.told_revision = Revision(0)
        self.told_log_id: str | None = None

    def count_for(self, usage: Usage | None) -> None:
        """Count this connection for another caller, or for none."""
        if self.usage is not None:
            self.usage.connections -= 1
        if usage is not None:
            usage.connections += 1
        self.usage = usage


def _parse_certificate(certificate: dict[str, Any] | None) -> ClientCertificate | None:
    """Convert the result of `ssl.SSLSocket.getpeercert`. A subject with several common names matches no user."""
    if not certificate:
        return None
    names = [value for part in certificate.get("subject", ()) for name, value in part if name == "commonName"]
    expires_at = float(ssl.cert_time_to_seconds(certificate["notAfter"]))
    return ClientCertificate(names[0] if len(names) == 1 else "", expires_at)
