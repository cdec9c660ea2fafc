"""A client of the gateway's WebSocket without a socket. It shares no code with the server."""

import json

from tests.support.eventually import eventually
from tests.support.replica.http import request
from tests.support.replica.transport import RecordingTransport

TEXT, CLOSE, PONG = 0x1, 0x8, 0xA
_HANDSHAKE = {
    "connection": "keep-alive, Upgrade",
    "upgrade": "websocket",
    "sec_websocket_version": "13",
    "sec_websocket_key": "dGhlIHNhbXBsZSBub25jZQ==",  # the example of RFC 6455
}


def build_handshake(path, host="test", **headers):
    return request("GET", path, **(_HANDSHAKE | headers)).replace(b"Host: test", b"Host: " + host.encode(), 1)


def build_frame(payload, first_byte=0x81):
    """Return a frame of a client; by default a whole text message. Its mask changes nothing."""
    size = len(payload)
    length = bytes([0x80 + size]) if size < 126 else b"\xfe" + size.to_bytes(2) if size < 65_536 else None
    return bytes([first_byte]) + (length or b"\xff" + size.to_bytes(8)) + bytes(4) + payload


class WebSocketClient:
    """One connection to `port`, which has sent its handshake."""

    def __init__(self, port, path, **headers):
        self.protocol = port.accept()
        self.transport = RecordingTransport(self.protocol)
        self.protocol.data_received(build_handshake(path, **headers))
        self.head = self.transport.output.partition(b"\r\n\r\n")[0]
        self._taken = 0

    @property
    def status(self):
        return int(self.head.split()[1])

    @property
    def messages(self):
        """Opcode and payload of all complete messages and control frames so far."""
        data, position, found, kind, text = self.transport.output, len(self.head) + 4, [], 0, b""
        while position + 2 <= len(data):
            first, size = data[position : position + 2]
            start = position + {126: 4, 127: 10}.get(size, 2)
            position = start + (size if size < 126 else int.from_bytes(data[position + 2 : start]))
            if position > len(data):
                break
            if first & 0x08:
                found.append((first & 0x0F, data[start:position]))
                continue
            kind, text = first & 0x0F or kind, text + data[start:position]
            if first & 0x80:
                found.append((kind, text))
                text = b""
        return found

    async def send(self, payload, first_byte=0x81):
        """Send a frame, as fast as the server reads."""
        data = build_frame(payload, first_byte)
        for start in range(0, len(data), 256 * 1024):
            await eventually(self.transport.is_reading)
            self.protocol.data_received(data[start : start + 256 * 1024])

    async def receive(self):
        """Return the next message: the document of a text, the code of a close, or the payload of a pong."""
        await eventually(lambda: len(self.messages) > self._taken)
        kind, payload = self.messages[self._taken]
        self._taken += 1
        assert kind in (TEXT, CLOSE, PONG)
        return json.loads(payload) if kind == TEXT else int.from_bytes(payload[:2]) if kind == CLOSE else payload

    async def close(self):
        self.transport.close()
