"""TCP between simulated processes: delays, back pressure, resets, and links that are cut or slow in one direction.

Bytes on a cut link wait until it is healed, as TCP's retransmissions make them do.
"""

import asyncio
import hashlib
import itertools
from collections import deque
from collections.abc import Callable
from typing import Any, Final, TypeAlias

from tests.simulation.world.scheduler import Process, Scheduler

Link: TypeAlias = tuple[str, str]
"""A sending and a receiving host."""

_KERNEL_BYTES: Final = 128 * 1024
"""Bytes of a connection that the two kernels hold. Further unread bytes count as the sender's write buffer."""
_SPLIT_SHARE: Final = 0.03  # of the writes arrive in two parts
_LATE_SHARE: Final = 0.01  # of the packets take much longer
_LATE_FACTOR: Final = 20


class Network:
    """The links between all hosts.

    Args:
        scheduler: delivers the packets.
        delay_seconds: mean time of a packet on its way.

    Attributes:
        servers: the listening ports, by host and port.
        slow: additional delay of some links, in seconds.
        far: the same for all links of some hosts, during the whole run.
        trace: digest of all bytes that were sent, with their times.
    """

    def __init__(self, scheduler: Scheduler, *, delay_seconds: float) -> None:
        self.scheduler = scheduler
        self.servers: dict[tuple[str, int], Server] = {}
        self.slow: dict[Link, float] = {}
        self.far: dict[str, float] = {}
        self.trace = hashlib.blake2b(digest_size=8)
        self._delay_seconds = delay_seconds
        self._cuts: list[Link] = []  # a link is there once for each fault that cuts it
        self._blocked: dict[Channel, None] = {}

    def cut(self, *links: Link) -> None:
        """Let nothing pass these links."""
        self._cuts += links

    def heal(self, *links: Link) -> None:
        """Undo `cut`."""
        for link in links:
            self._cuts.remove(link)
        blocked, self._blocked = self._blocked, {}
        for channel in blocked:
            channel.schedule()

    def is_cut(self, link: Link) -> bool:
        """Return whether the link is cut."""
        return link in self._cuts

    def wait_for_healing(self, channel: "Channel") -> None:
        """Let the channel try again after the next `heal`."""
        self._blocked[channel] = None

    def draw_delay(self, link: Link) -> float:
        """Return the time that the next packet takes, in seconds."""
        chance = self.scheduler.chance
        factor = _LATE_FACTOR if chance.random() < _LATE_SHARE else 1
        added_seconds = self.slow.get(link, 0.0) + self.far.get(link[0], 0.0) + self.far.get(link[1], 0.0)
        return chance.expovariate(1 / self._delay_seconds) * factor + added_seconds

    async def travel(self, link: Link) -> None:
        """Return when a packet that is sent now has arrived."""
        arrived = asyncio.get_running_loop().create_future()
        Channel(self, link).send(lambda: arrived.done() or arrived.set_result(None))
        await arrived


class Channel:
    """One direction of a connection. Its packets arrive in order."""

    def __init__(self, network: Network, link: Link) -> None:
        self._network = network
        self._link = link
        self._packets: deque[tuple[float, Callable[[], object]]] = deque()  # each with its earliest arrival

    def send(self, on_arrival: Callable[[], object]) -> None:
        """Send a packet."""
        self._packets.append((self._network.scheduler.now + self._network.draw_delay(self._link), on_arrival))
        if len(self._packets) == 1:
            self.schedule()

    def schedule(self) -> None:
        """Deliver the first packet when its time has come."""
        self._network.scheduler.call_at(self._packets[0][0], self._deliver, None)

    def _deliver(self, _: None) -> None:
        if self._network.is_cut(self._link):
            self._network.wait_for_healing(self)
            return
        _, on_arrival = self._packets.popleft()
        if self._packets:
            self.schedule()
        on_arrival()


class Server:
    """A listening port. It has the methods of `asyncio.Server`, and of its socket, that a replica uses."""

    def __init__(self, process: "HostProcess", port: int, create_protocol: Callable[[], asyncio.Protocol]) -> None:
        self.process = process
        self.create_protocol = create_protocol
        self.sockets = [self]
        self._address = process.host, port

    def getsockname(self) -> tuple[str, int]:
        return self._address

    def setsockopt(self, *_: object) -> None:
        pass

    def close(self) -> None:
        if self.process.network.servers.get(self._address) is self:
            del self.process.network.servers[self._address]


class HostProcess(Process):
    """A process with a network. Other arguments are those of `Process`.

    Attributes:
        host: its address.
        sockets: its open connections.
    """

    def __init__(self, network: Network, host: str, **clocks: float) -> None:
        super().__init__(network.scheduler, host, **clocks)
        self.network = network
        self.host = host
        self.sockets: dict[Socket, None] = {}
        self._ports = itertools.count(40_000)

    def kill(self) -> None:
        """Pause for ever. The kernel closes the ports and resets the connections."""
        super().kill()
        for server in [each for each in self.network.servers.values() if each.process is self]:
            server.close()
        for socket in list(self.sockets):
            socket.abort()

    async def create_server(self, protocol_factory, host=None, port=None, **_: object) -> Server:
        if (self.host, port) in self.network.servers:
            raise OSError(f"the port {port} of {self.host} is in use")
        server = self.network.servers[self.host, port] = Server(self, port, protocol_factory)
        return server

    async def create_connection(self, protocol_factory, host=None, port=None, **_: object):
        await self.network.travel((self.host, host))
        server = self.network.servers.get((host, port))
        await self.network.travel((host, self.host))
        if server is None or self.network.servers.get((host, port)) is not server:
            raise ConnectionRefusedError(f"nobody listens at {host}:{port}")
        address = self.host, next(self._ports)
        near, far = Socket(self, address, (host, port)), Socket(server.process, (host, port), address)
        near.other, far.other = far, near
        server.process.call_soon(lambda: far.attach(server.create_protocol()))
        near.attach(protocol_factory())
        return near, near.get_protocol()


class Socket(asyncio.Transport):
    """One end of a connection. It calls its protocol only in the turns of its process."""

    other: "Socket"

    def __init__(self, process: HostProcess, address: tuple[str, int], peer: tuple[str, int]) -> None:
        super().__init__({"sockname": address, "peername": peer})
        self._process = process
        self._network = process.network
        self._channel = Channel(process.network, (address[0], peer[0]))
        self._protocol: Any = None
        self._received: list[bytes] = []
        self._has_eof = False  # after `_received`
        self._has_sent_eof = False
        self._is_reading = True
        self._is_read_due = False
        self._unread_bytes = 0  # of those that this end has written
        self._high_bytes, self._low_bytes = 64 * 1024, 16 * 1024
        self._is_writing_paused = False
        self._is_closing = False
        self._is_closed = False
        process.sockets[self] = None

    def attach(self, protocol: asyncio.Protocol) -> None:
        """Tell the protocol of its connection."""
        self._protocol = protocol
        protocol.connection_made(self)

    def get_protocol(self):
        return self._protocol

    def set_protocol(self, protocol) -> None:
        self._protocol = protocol

    # --- sending -----------------------------------------------------------------------------------------------------

    def write(self, data) -> None:
        if self._is_closing or not data:
            return
        assert not self._has_sent_eof, "a write after write_eof"
        data, scheduler = bytes(data), self._network.scheduler
        self._network.trace.update(b"%.9f %b" % (scheduler.now, data))
        self._unread_bytes += len(data)
        if len(data) > 1 and scheduler.chance.random() < _SPLIT_SHARE:
            middle = scheduler.chance.randrange(1, len(data))
            self._send(data[:middle])
            data = data[middle:]
        self._send(data)
        if self.get_write_buffer_size() > self._high_bytes and not self._is_writing_paused:
            self._is_writing_paused = True
            self._protocol.pause_writing()

    def _send(self, data: bytes) -> None:
        self._channel.send(lambda: self.other._receive(data))

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        if not self._has_sent_eof:
            self._has_sent_eof = True
            self._channel.send(self.other._receive_eof)

    def get_write_buffer_size(self) -> int:
        return 0 if self._is_closed else max(0, self._unread_bytes - _KERNEL_BYTES)

    def set_write_buffer_limits(self, high=None, low=None) -> None:
        self._high_bytes = 64 * 1024 if high is None else high
        self._low_bytes = self._high_bytes // 4 if low is None else low

    def _note_read(self, size_bytes: int) -> None:
        had_buffer = self.get_write_buffer_size() > 0
        self._unread_bytes -= size_bytes
        if had_buffer:
            self._process.call_soon(self._continue_writing)

    def _continue_writing(self) -> None:
        if self._is_closing:
            if not self.get_write_buffer_size():
                self._end(None)
        elif self._is_writing_paused and self.get_write_buffer_size() <= self._low_bytes:
            self._is_writing_paused = False
            self._protocol.resume_writing()

    # --- receiving ---------------------------------------------------------------------------------------------------

    def is_reading(self) -> bool:
        return self._is_reading and not self._is_closing

    def pause_reading(self) -> None:
        self._is_reading = False

    def resume_reading(self) -> None:
        self._is_reading = True
        self._read_soon()

    def _receive(self, data: bytes) -> None:
        if self._is_closed:
            self._send_reset()
        else:
            self._received.append(data)
            self._read_soon()

    def _receive_eof(self) -> None:
        self._has_eof = True
        self._read_soon()

    def _read_soon(self) -> None:
        if not self._is_read_due:
            self._is_read_due = True
            self._process.call_soon(self._read)

    def _read(self) -> None:
        self._is_read_due = False
        if not self.is_reading():
            return
        if self._received:
            data, self._received = b"".join(self._received), []
            self.other._note_read(len(data))
            if self._has_eof:
                self._read_soon()
            self._protocol.data_received(data)
        elif self._has_eof:
            self._has_eof = False
            if not self._protocol.eof_received():
                self.close()

    # --- ending ------------------------------------------------------------------------------------------------------

    def is_closing(self) -> bool:
        return self._is_closing

    def close(self) -> None:
        if not self._is_closing:
            self._is_closing = True
            self.write_eof()
            if not self.get_write_buffer_size():
                self._end(None)

    def abort(self) -> None:
        """Close at once. The bytes that were written still arrive before the reset, however late that is."""
        if not self._is_closed:
            self._send_reset()
            self._end(None)

    def reset(self) -> None:
        """Break the connection, as a proxy in between may do. Both ends see a reset."""
        self._send_reset()
        self._process.call_soon(self._end, ConnectionResetError("reset by the network"))

    def _send_reset(self) -> None:
        self._channel.send(
            lambda: self.other._process.call_soon(self.other._end, ConnectionResetError("reset by peer"))
        )

    def _end(self, error: Exception | None) -> None:
        if not self._is_closed:
            self._is_closing = self._is_closed = True
            del self._process.sockets[self]
            self._process.call_soon(lambda: self._protocol.connection_lost(error))
