"""TLS on one port: its certificate, its clients' CAs, and the limits of handshakes.

New files apply to new connections. Open connections continue, unless the CA of their client certificate was removed.
"""

import asyncio
import enum
import functools
import hashlib
import logging
import ssl
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

from sharedlogkv.inputs.certificate_names import NameMatch, match_name
from sharedlogkv.inputs.files import Content, load_key_pair
from sharedlogkv.inputs.saved import parse_certificates
from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.file_reloader import FileReloader
from sharedlogkv_replica.aio.long_work import WorkQueue
from sharedlogkv_replica.aio.tls_transport import TlsTransport, create_context

if TYPE_CHECKING:
    from cryptography.x509 import Certificate

logger = logging.getLogger(__name__)

_LOG_INTERVAL_SECONDS: Final = 10.0
_STEPS_PER_HANDSHAKE: Final = 2
_BUSY_STEPS: Final = 128
"""If this many steps wait, accepting a connection first runs two of them. This slows accepting, so a burst of clients
waits in the kernel's backlog, and does not exceed `max_handshakes`."""

_CaKeys: TypeAlias = frozenset[bytes]
"""Public keys of CAs. A CA that is renewed with the same key stays the same CA."""


class HandshakeFailure(enum.Enum):
    """Reason why a handshake failed. The values are labels of the metrics."""

    CLIENT_CERTIFICATE = "client-certificate"
    """The client's certificate is expired, or has another CA."""
    PLAIN_HTTP = "plain-http"
    """The client used `http://`."""
    PROTOCOL = "protocol"
    """The client rejected the server's certificate, shares no version or cipher with it, or does not speak TLS. A port
    accepts TLS 1.3, and TLS 1.2 with ECDHE and either AES-GCM or ChaCha20-Poly1305."""
    CLOSED = "closed"
    """The client closed the connection, as a TCP health check does. This is not logged."""
    TIMEOUT = "timeout"
    """The handshake took more than 10 seconds."""
    TOO_MANY_HANDSHAKES = "too-many-handshakes"
    """512 newer handshakes were in progress on the port."""


class Fallback(NamedTuple):
    """A second certificate for clients that ask for `name` (SNI). It is served only if the first lacks this name.

    No public CA signs the name of a Kubernetes Service, which the clients inside the cluster use.
    """

    name: str
    certificate_file: Path
    key_file: Path


class TlsServer:
    """Puts TLS under the connections that a `Listener` accepts.

    Args:
        port_name: name of the port in logs and metrics.
        reloader: watches the files.
        certificate_file: the server's certificate, followed by its chain.
        key_file: its private key.
        client_ca_file: CAs of the optional client certificates. Without it, clients are not asked for one.
        fallback: a second certificate.
        alpn: the application protocols, the preferred one first.
        handshake_seconds: time from the accepted connection to the end of its handshake.
        max_handshakes: handshakes in progress. A further one replaces the oldest, so silent connections can't keep
            other clients out.

    Attributes:
        certificate: the certificate in use.
        failures: failed handshakes by reason.

    Raises:
        ConfigError: a file is unreadable or broken.
    """

    def __init__(
        self,
        port_name: str,
        reloader: FileReloader,
        *,
        certificate_file: Path,
        key_file: Path,
        client_ca_file: Path | None = None,
        fallback: Fallback | None = None,
        alpn: tuple[str, ...] = ("http/1.1",),
        handshake_seconds: float = 10.0,
        max_handshakes: int = 512,
    ) -> None:
        self.port_name = port_name
        self._alpn = alpn
        self.failures = dict.fromkeys(HandshakeFailure, 0)
        self._next_log_at = dict.fromkeys(HandshakeFailure, 0.0)
        self._handshake_seconds, self._max_handshakes = handshake_seconds, max_handshakes
        self._handshakes: dict[TlsTransport, asyncio.TimerHandle] = {}  # oldest first
        self._steps = WorkQueue(is_urgent=True)
        self._certified: dict[TlsTransport, _CaKeys] = {}  # connections with a client certificate, and its issuers
        files = [certificate_file, key_file, *([client_ca_file] if client_ca_file else [])]
        self._fallback: tuple[str, Content, Content] | None = None  # name, chain and key
        reloader.watch(f"{port_name}-tls", files, self._load)
        if fallback is not None:  # A group of its own is renewed even while the other files are broken.
            load = functools.partial(self._load_fallback, fallback.name.lower())
            reloader.watch(f"{port_name}-fallback-tls", [fallback.certificate_file, fallback.key_file], load)

    def _load_fallback(self, name: str, chain: Content, key: Content) -> None:
        load_key_pair(create_context(is_server=True), chain, key)  # refuses broken files before they are kept
        self._fallback = name, chain, key
        self._load(*self._contents)

    def _load(self, chain: Content, key: Content, client_cas: Content | None = None) -> None:
        certificate = chain.parse(_parse_certificates)[0]
        authorities = [] if client_cas is None else client_cas.parse(_parse_certificates)
        context = self._build_context(chain, key, authorities)
        if self._fallback is not None:
            name, other_chain, other_key = self._fallback
            if match_name(certificate, name) is NameMatch.NONE:
                _switch_by_name(context, name, self._build_context(other_chain, other_key, authorities))
        self._contents: tuple[Content, Content, Content | None] = chain, key, client_cas
        self._trusted = _keys_of(authorities)
        self.certificate, self._context = certificate, context
        # A resumed session of TLS 1.2 has a certificate, but no chain. Only the context that made it can resume it.
        self._issuers_by_fingerprint: dict[bytes, _CaKeys] = {}
        for transport, issuers in list(self._certified.items()):
            if not issuers & self._trusted:
                transport.abort()

    def _build_context(self, chain: Content, key: Content, authorities: list["Certificate"]) -> ssl.SSLContext:
        from cryptography.hazmat.primitives.serialization import Encoding  # noqa: PLC0415 # see `_keys_of`

        context = create_context(is_server=True)
        context.set_alpn_protocols(self._alpn)
        # Python can't rotate the key of session tickets, and a long-lived key defeats forward secrecy.
        context.options |= ssl.OP_NO_TICKET
        context.num_tickets = 0
        load_key_pair(context, chain, key)
        for authority in authorities:
            context.load_verify_locations(cadata=authority.public_bytes(Encoding.DER))
        context.verify_mode = ssl.CERT_OPTIONAL if authorities else ssl.CERT_NONE
        return context

    def wrap(self, protocol: asyncio.Protocol) -> asyncio.Protocol:
        """Return the protocol for a new TCP connection. `protocol` is connected after the handshake."""
        if len(self._steps) >= _BUSY_STEPS:
            for _ in range(_STEPS_PER_HANDSHAKE):
                self._steps.run_until(deadline=0.0)
        if len(self._handshakes) >= self._max_handshakes:
            self._give_up(next(iter(self._handshakes)), HandshakeFailure.TOO_MANY_HANDSHAKES)
        admit = functools.partial(self._admit, issuers_by_fingerprint=self._issuers_by_fingerprint)
        transport = TlsTransport(
            protocol, self._context, server_name=None, on_handshake=admit, on_lost=self._forget, steps=self._steps
        )
        self._start_timeout(transport)
        return transport

    def _start_timeout(self, transport: TlsTransport) -> None:
        loop = asyncio.get_running_loop()
        self._handshakes[transport] = loop.call_later(self._handshake_seconds, self._time_out, transport)

    def _time_out(self, transport: TlsTransport) -> None:
        """End a slow handshake, unless the replica itself is behind with the steps. `max_handshakes` still holds."""
        if self._steps:
            self._start_timeout(transport)
        else:
            self._give_up(transport, HandshakeFailure.TIMEOUT)

    def abort_handshakes(self) -> None:
        """Close the connections that are still in their handshake."""
        for transport in list(self._handshakes):
            self._give_up(transport, HandshakeFailure.CLOSED)

    def _admit(self, transport: TlsTransport, *, issuers_by_fingerprint: dict[bytes, _CaKeys]) -> None:
        """Record a finished handshake. Refuse it if the client's CA was removed since the connection began."""
        session: ssl.SSLObject = transport.get_extra_info("ssl_object")
        if certificate := session.getpeercert(binary_form=True):
            fingerprint = hashlib.sha256(certificate).digest()
            if not session.session_reused:
                issuers_by_fingerprint[fingerprint] = _read_issuers(session)
            issuers = issuers_by_fingerprint.get(fingerprint, frozenset())
            if not issuers & self._trusted:
                raise ssl.SSLCertVerificationError("the CA of the client certificate was removed")
            self._certified[transport] = issuers
        self._handshakes.pop(transport).cancel()

    def _forget(self, transport: TlsTransport) -> None:
        self._certified.pop(transport, None)
        if transport in self._handshakes:
            self._give_up(transport, HandshakeFailure.CLOSED)

    def _give_up(self, transport: TlsTransport, reason: HandshakeFailure) -> None:
        """End a handshake, and count it. An earlier TLS error of the connection takes precedence over `reason`."""
        self._handshakes.pop(transport).cancel()
        transport.abort()
        if isinstance(transport.error, ssl.SSLCertVerificationError):
            reason = HandshakeFailure.CLIENT_CERTIFICATE
        elif transport.got_plain_http:
            reason = HandshakeFailure.PLAIN_HTTP
        elif transport.error is not None:
            reason = HandshakeFailure.PROTOCOL
        self.failures[reason] += 1
        now = clock.monotonic()
        if reason is not HandshakeFailure.CLOSED and now >= self._next_log_at[reason]:
            self._next_log_at[reason] = now + _LOG_INTERVAL_SECONDS
            address = (transport.get_extra_info("peername") or ("",))[0]
            detail = transport.error.args[-1] if transport.error else ""
            logger.warning(
                "TLS handshake failed",
                extra={"port": self.port_name, "reason": reason.value, "address": address, "detail": detail},
            )


def _switch_by_name(context: ssl.SSLContext, name: str, other: ssl.SSLContext) -> None:
    """Make `context` pass the handshakes that ask for `name` to `other`."""

    def switch(session: ssl.SSLObject | ssl.SSLSocket, asked: str | None, _: object) -> None:
        if asked is not None and asked.lower() == name:
            session.context = other

    context.sni_callback = switch
    # Otherwise a repeated ClientHello would call back into `context`, which a reload may have freed by then.
    other.sni_callback = lambda *_: None
    if getattr(sys.unraisablehook, "func", None) is not _hide_bad_server_name:
        sys.unraisablehook = functools.partial(_hide_bad_server_name, sys.unraisablehook)


def _hide_bad_server_name(report: Callable[[Any], object], unraisable: Any) -> None:
    """Pass an unraisable exception to `report`, unless a client's server name is not ASCII.

    Python decodes the name before it calls `sni_callback`, and would print a traceback for each such handshake.
    The handshake fails, so `TlsServer` counts and logs it.
    """
    traceback = unraisable.exc_traceback
    is_in_handshake = traceback is not None and traceback.tb_frame.f_code is ssl.SSLObject.do_handshake.__code__
    if not (is_in_handshake and unraisable.exc_type is UnicodeDecodeError):
        report(unraisable)


def _read_issuers(session: ssl.SSLObject) -> _CaKeys:
    """Return the keys in the verified chain of the client's certificate, which may be its own CA."""
    chain = session._sslobj.get_verified_chain()  # type: ignore[attr-defined] # public only since Python 3.13
    try:
        return _keys_of(_parse_certificates("".join(link.public_bytes() for link in chain).encode()))
    except ValueError as error:
        raise ssl.SSLCertVerificationError("the client's certificate chain is malformed") from error


def _parse_certificates(content: bytes) -> list["Certificate"]:
    """Return the certificates in a PEM file. `_keys_of` accepts them."""
    from cryptography import exceptions, x509  # noqa: PLC0415 # only a replica with TLS loads it

    pem = parse_certificates(content)
    try:
        certificates = x509.load_pem_x509_certificates(pem.encode())
        _keys_of(certificates)
    except (ValueError, x509.InvalidVersion) as error:
        raise ValueError("has a damaged certificate") from error
    except exceptions.UnsupportedAlgorithm as error:
        raise ValueError(f"has a certificate with an unsupported key: {error}") from error
    return certificates


def _keys_of(certificates: Iterable["Certificate"]) -> _CaKeys:
    # Only a replica with TLS loads this library.
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat  # noqa: PLC0415 # see above

    keys = (certificate.public_key() for certificate in certificates)
    return frozenset(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo) for key in keys)
