"""TLS as a thin layer between a TCP transport and a protocol (docs/internals/adr/0013-a-thin-tls-transport.md).

    TCP transport <-- records --> `TlsTransport` <-- plain text --> protocol

Output is encrypted at once and passed on. So the only write buffer belongs to the TCP transport, which also handles
partial writes and flow control.

The input ends with the alert close_notify, or with the end of the TCP stream. An attacker can forge the second, so the
protocol must delimit its messages itself. HTTP requests and the peers' frames do.
"""

import asyncio
import contextlib
import logging
import re
import ssl
from collections.abc import Callable, Iterable
from typing import Any, Final, cast

from sharedlogkv.inputs.files import set_verification_rule
from sharedlogkv_replica.aio.half_close import half_close
from sharedlogkv_replica.aio.long_work import WorkQueue

logger = logging.getLogger(__name__)

_RECORD_BYTES: Final = 16 * 1024
"""Most plain text in one record (RFC 8446 section 5.1). OpenSSL gets all data in pieces of this size, because a
`MemoryBIO` keeps its largest allocation until the connection ends."""

_HTTP_REQUEST: Final = re.compile(rb"[A-Z]{3,7} ")
_HTTP_RESPONSE: Final = (
    b"HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\n\r\n"
    b"This port needs TLS. Use https:// instead of http://.\n"
)


def create_context(*, is_server: bool) -> ssl.SSLContext:
    """Return a context for TLS 1.2 and later, with forward-secret AEAD ciphers only. It trusts no CA yet."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if is_server else ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.set_ciphers("@SECLEVEL=2:ECDHE+AESGCM:ECDHE+CHACHA20")
    context.options |= ssl.OP_NO_RENEGOTIATION
    set_verification_rule(context)
    return context


class TlsTransport(asyncio.Protocol):
    """One TLS connection: the protocol of a TCP transport, and the transport of `protocol`.

    It has the methods of `asyncio.Transport` that our protocols use. The owner must limit the time until `on_handshake`
    or `on_lost` is called.

    Args:
        protocol: gets `connection_made` after the handshake, and no call at all if the handshake fails.
        context: the TLS settings.
        server_name: the name that a client verifies; None for a server.
        on_handshake: called after a successful handshake, before `protocol`. It may refuse with an `SSLError`.
        on_lost: called when the TCP connection has ended.
        steps: the input of the handshake waits here, because its cryptography is long work. None means no wait.

    Attributes:
        error: the TLS error that ended the connection, if any.
        got_plain_http: whether the client sent an HTTP request instead of a handshake.
    """

    __deletable__ = ("_ssl", "_incoming", "_outgoing")  # for mypyc

    def __init__(
        self,
        protocol: asyncio.Protocol,
        context: ssl.SSLContext,
        *,
        server_name: str | None,
        on_handshake: Callable[["TlsTransport"], None],
        on_lost: Callable[["TlsTransport"], None],
        steps: WorkQueue | None = None,
    ) -> None:
        self._protocol = protocol
        self._on_handshake = on_handshake
        self._on_lost = on_lost
        self._steps = steps
        self._step_input = b""
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._ssl = context.wrap_bio(self._incoming, self._outgoing, server_name is None, server_name)
        self._tcp: asyncio.Transport
        self._info: dict[str, object] = {"ssl_object": self._ssl}
        self._plain_text: list[bytes] = []  # decrypted, and not yet passed to the protocol
        self._is_connected = self._is_established = self._is_closing = self._read_paused = False
        self._input_ended = self._eof_delivered = self._output_ended = False
        self.error: ssl.SSLError | None = None
        self.got_plain_http = False

    # --- events of the TCP transport ---

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Begin the handshake, if this is the client."""
        self._tcp = cast("asyncio.Transport", transport)
        self._is_connected = True
        self._info["peername"] = transport.get_extra_info("peername")
        if self._is_closing:
            self.abort()
        elif not self._ssl.server_side:
            self._decrypt(b"")
            self._flush()

    def data_received(self, data: bytes) -> None:
        """Process the input, or keep it for a later step of the handshake.

        Input larger than one TLS record is processed at once, so that anonymous clients can't hold much memory.
        """
        if self._is_established or self._steps is None or self._input_ended or len(data) > _RECORD_BYTES:
            self._receive(data)
        else:
            self._step_input = data
            self._tcp.pause_reading()
            self._steps.add(self._take_step)

    def _take_step(self) -> None:
        data, self._step_input = self._step_input, b""
        if self._is_closing:
            return
        self._tcp.resume_reading()
        try:
            self._receive(data)
        except Exception:  # as the event loop does for `data_received`; the caller may be serving another connection
            logger.exception("a connection failed")
            self.abort()

    def _receive(self, data: bytes) -> None:
        """Continue the handshake, and pass all complete records to the protocol in one call."""
        was_established = self._is_established
        try:
            for start in range(0, len(data), _RECORD_BYTES):
                self._decrypt(data[start : start + _RECORD_BYTES])
        except ssl.SSLError as error:
            self._is_established = was_established  # the protocol has not heard of a handshake that ended just now
            self._fail(error.with_traceback(None), data)
            return
        self._flush()
        if self._is_established:
            if not was_established:
                self._protocol.connection_made(cast("asyncio.Transport", self))
            self._deliver()

    def eof_received(self) -> bool:
        """End the input. Before the end of the handshake, this closes the connection."""
        self._input_ended = True
        if self._is_established:
            self._deliver()
        return self._is_established

    def connection_lost(self, exc: Exception | None) -> None:
        """Tell the owner and the protocol."""
        self._is_closing = self._output_ended = True
        # This object and its protocol form a cycle. OpenSSL's memory must not wait for the garbage collector.
        del self._ssl, self._incoming, self._outgoing, self._info["ssl_object"]
        if self._steps is not None:
            self._steps.discard(self._take_step)
        self._on_lost(self)
        if self._is_established:
            self._protocol.connection_lost(self.error or exc)

    def pause_writing(self) -> None:
        """Tell the protocol that the write buffer is full."""
        if self._is_established:
            self._protocol.pause_writing()

    def resume_writing(self) -> None:
        """Tell the protocol that the write buffer has room again."""
        if self._is_established:
            self._protocol.resume_writing()

    # --- input ---

    def _decrypt(self, data: bytes) -> None:
        """Pass `data` to OpenSSL, and collect the plain text. At most an incomplete record stays in OpenSSL."""
        if self._input_ended:
            return
        self._incoming.write(data)
        try:
            if not self._is_established:
                self._ssl.do_handshake()
                self._info["peercert"] = self._ssl.getpeercert()
                self._on_handshake(self)
                self._is_established = True
            while self._incoming.pending:  # much cheaper than reading until SSLWantReadError
                text = self._ssl.read(_RECORD_BYTES)
                if not text:
                    self._input_ended = True
                    return
                self._plain_text.append(text)
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLZeroReturnError:  # close_notify, after this side has sent its own
            self._input_ended = True

    def _deliver(self) -> None:
        """Pass the plain text and then the end of the input to the protocol, as long as it reads."""
        if self._plain_text and self.is_reading():
            text = b"".join(self._plain_text)
            self._plain_text.clear()
            self._protocol.data_received(text)
        if self._input_ended and not self._eof_delivered and self.is_reading():
            self._eof_delivered = True
            if not self._protocol.eof_received():
                self.close()

    def _fail(self, error: ssl.SSLError, data: bytes) -> None:
        """Tell the other side why the connection ends."""
        self.error = error
        if "peercert" in self._info:  # the handshake is over, so the owner's time limit may be over too
            self._flush()
            self.abort()
            return
        if self._ssl.server_side and _HTTP_REQUEST.match(data):
            self.got_plain_http = True
            self._tcp.write(_HTTP_RESPONSE)
        else:
            self._flush()
        # Drop input until the other side closes. Closing now could cause a reset that overtakes the explanation.
        self._input_ended = True
        self.write_eof()

    def is_reading(self) -> bool:
        """Return whether the protocol gets input."""
        return not (self._read_paused or self._is_closing)

    def pause_reading(self) -> None:
        """Pass nothing to the protocol until `resume_reading`."""
        self._read_paused = True
        self._tcp.pause_reading()

    def resume_reading(self) -> None:
        """Pass input to the protocol again, from the next turn of the loop on."""
        self._read_paused = False
        self._tcp.resume_reading()
        asyncio.get_running_loop().call_soon(self._deliver)

    # --- output ---

    def write(self, data: bytes | bytearray) -> None:
        """Encrypt and send `data`. After the end of the output, it is dropped."""
        if self._output_ended:
            return
        records = []
        for start in range(0, len(data), _RECORD_BYTES):
            self._ssl.write(data[start : start + _RECORD_BYTES])
            records.append(self._outgoing.read())
        self._tcp.write(b"".join(records))

    def writelines(self, list_of_data: Iterable[bytes]) -> None:
        """Encrypt and send the parts together."""
        self.write(b"".join(list_of_data))

    def _flush(self) -> None:
        """Send OpenSSL's own messages: the handshake and alerts."""
        if self._outgoing.pending:
            records = self._outgoing.read()
            if not (self._output_ended or self._tcp.is_closing()):
                self._tcp.write(records)

    def get_write_buffer_size(self) -> int:
        """Return the number of encrypted bytes that wait for the socket."""
        return self._tcp.get_write_buffer_size()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Set the sizes at which the protocol is told to pause and to resume writing."""
        self._tcp.set_write_buffer_limits(high, low)

    # --- ending ---

    def _end_output(self) -> None:
        """Send close_notify once."""
        if self._is_established and not self._output_ended:
            with contextlib.suppress(ssl.SSLError):  # `unwrap` also wants to read the other side's close_notify
                self._ssl.unwrap()
            self._flush()
        self._output_ended = True

    def write_eof(self) -> None:
        """End the output after the buffered data. Input continues."""
        self._end_output()
        half_close(self._tcp)

    def close(self) -> None:
        """Close the connection after the buffered data, without waiting for the other side's close_notify."""
        self._is_closing = True
        self._end_output()
        self._tcp.close()

    def abort(self) -> None:
        """Close the connection at once. The owner may call this even before TCP is connected."""
        self._is_closing = self._output_ended = True
        if self._is_connected:
            self._tcp.abort()

    def is_closing(self) -> bool:
        """Return whether the connection is closing or closed."""
        return self._tcp.is_closing()

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return `peername`, `peercert`, `ssl_object`, `socket` or `sockname`, as asyncio does."""
        if name in ("socket", "sockname"):
            return self._tcp.get_extra_info(name, default)
        return self._info.get(name, default)
