"""A call without a transport, for the tests of handlers."""

import asyncio
from collections.abc import Iterator

from sharedlogkv_replica.grpc_server.call import CallContext, RpcCall, parse_authorization
from sharedlogkv_replica.grpc_server.status import CANCELLED, OK, StatusError
from sharedlogkv_replica.service.session import Session
from tests.support.replica.transport import RecordingTransport


def new_session() -> Session:
    """Return the session of a connection that does not exist."""
    return Session(RecordingTransport(asyncio.Protocol()))


class MemoryCall:
    """Starts a call of `path`, and plays its client. It implements `Carrier`.

    Attributes:
        call: the call as its handler sees it.
        messages: the responses that the test has not taken.
        status: code and message; None while the call is open.
    """

    def __init__(
        self,
        context: CallContext,
        path: str,
        *,
        token: str | None = None,
        metadata: dict[bytes, bytes] | None = None,
        session: Session | None = None,
    ) -> None:
        self.messages: list[bytes] = []
        self.status: tuple[int, str] | None = None
        self._input: list[bytes | None] = []  # None is the half-close
        self._is_stalled = False
        self._changed = asyncio.Event()
        self.call = RpcCall(context, self, context.api.methods[path.encode()], path.encode(), session or new_session())
        self.call.authority, self.call.metadata = b"test:2379", metadata or {}
        self.call.authorization = parse_authorization(None if token is None else token.encode())
        self.call.admit()

    def send(self, message: bytes) -> None:
        """Send a request."""
        self._input.append(message)
        self._deliver()

    def half_close(self) -> None:
        """Send no more requests."""
        self._input.append(None)
        self._deliver()

    def cancel(self) -> None:
        """Go away."""
        self.call.cancel(StatusError(CANCELLED, "context canceled"))

    def stall(self) -> None:
        """Stop reading."""
        self._is_stalled = True

    def catch_up(self) -> None:
        """Read again."""
        self._is_stalled = False
        self.call.wake()
        self._deliver()

    async def receive(self) -> bytes:
        """Return the next response.

        Raises:
            StatusError: the call has ended, also with `OK`.
        """
        async with asyncio.timeout(30):
            while not self.messages:
                if self.status is not None:
                    raise StatusError(*self.status)
                self._changed.clear()
                await self._changed.wait()
        return self.messages.pop(0)

    async def ask(self, message: bytes) -> bytes:
        """Send a request, and return the next response."""
        self.send(message)
        return await self.receive()

    def write(self, parts: list[bytes], *, is_last: bool) -> None:
        """See `Carrier`."""
        self.messages.append(b"".join(parts))
        self._changed.set()
        if is_last:
            self.write_status(OK, "")

    def write_lazily(self, size_bytes: int, pieces: Iterator[bytes], held_bytes: int) -> None:
        """See `Carrier`."""
        self.write(list(pieces), is_last=True)
        assert len(self.messages[-1]) == size_bytes

    def write_status(self, code: int, message: str) -> None:
        """See `Carrier`."""
        assert self.status is None
        self.status = code, message
        self._changed.set()

    def is_blocked(self) -> bool:
        """See `Carrier`."""
        return self._is_stalled

    def resume_input(self) -> None:
        """See `Carrier`."""
        asyncio.get_running_loop().call_soon(self._deliver)

    def _deliver(self) -> None:
        while self._input and not (self.call.is_input_paused or self._is_stalled):
            message = self._input.pop(0)
            if message is None:
                self.call.half_close()
            else:
                self.call.deliver(message)
