"""Sets Kafka's client quotas. librdkafka has no call for it."""

import asyncio
import struct

ALTER_CLIENT_QUOTAS = 49


async def set_producer_quota(broker: tuple[str, int], client_id: str, *, bytes_per_second: float | None) -> None:
    """Set the quota of a client id; None removes it."""

    def encode(*texts: str) -> bytes:
        return b"".join(struct.pack(">h", len(text)) + text.encode() for text in texts)

    request = struct.pack(">hhi", ALTER_CLIENT_QUOTAS, 0, 0) + encode("test")
    request += struct.pack(">ii", 1, 1) + encode("client-id", client_id)  # one entry, for one entity
    request += struct.pack(">i", 1) + encode("producer_byte_rate")
    request += struct.pack(">d??", bytes_per_second or 0, bytes_per_second is None, False)
    reader, writer = await asyncio.open_connection(*broker)
    writer.write(struct.pack(">i", len(request)) + request)
    *_, error_code = struct.unpack(">iiiih", await reader.readexactly(18))
    writer.close()
    await writer.wait_closed()
    assert error_code == 0
