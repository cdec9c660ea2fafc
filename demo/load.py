"""Sends GETs or PUTs to a store as fast as it answers: `python load.py GET`. It runs in a pod, with a user's Secret.

Like most clients, it opens a new connection only when the store has ended one. It uses no HTTP library, because a
library would need far more CPU than the replicas that it should overload.
"""

import asyncio
import os
import re
import ssl
import sys
from contextlib import closing
from urllib.parse import urlsplit

CONNECTIONS = 32


async def send_until_closed(host: str, port: int, tls: ssl.SSLContext, request: bytes) -> None:
    """Repeat a request on one connection until the replica ends it."""
    reader, writer = await asyncio.open_connection(host, port, ssl=tls)
    with closing(writer):
        head = b""
        while b"connection: close" not in head:
            writer.write(request)
            head = (await reader.readuntil(b"\r\n\r\n")).lower()
            if length := re.search(rb"content-length: (\d+)", head):
                await reader.readexactly(int(length[1]))


async def main(method: str) -> None:
    """Send requests until the pod is deleted."""
    url, tls = urlsplit(os.environ["SLKV_URL"]), ssl.create_default_context(cadata=os.environ["SLKV_CA"])
    head = (
        f"{method} /v1/kv/load HTTP/1.1\r\nHost: {url.netloc}\r\nAuthorization: Bearer {os.environ['SLKV_TOKEN']}\r\n"
    )
    request = head + ("Content-Length: 5\r\n\r\nvalue" if method == "PUT" else "\r\n")

    async def keep_sending() -> None:
        while True:
            try:
                await send_until_closed(url.hostname or "", url.port or 443, tls, request.encode())
            except (OSError, asyncio.IncompleteReadError) as error:
                print(f"a connection failed: {error!r}")
                await asyncio.sleep(1)

    await asyncio.gather(*(keep_sending() for _ in range(CONNECTIONS)))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
