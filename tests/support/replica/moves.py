"""The operator's requests during a move, for stores with the access file `OPEN_WITH_ADMIN`."""

import asyncio

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.eventually import eventually
from tests.support.replica.access import OPEN_WITH_ADMIN, bearer
from tests.support.replica.http import LOOPBACK, Client, Reply, Service

SOURCE = {"write_mode": WriteMode.LEADER, "policy": OPEN_WITH_ADMIN}
TARGET = {**SOURCE, "await_restore": True}
"""Settings for `serving`."""


async def command(store: Service, method: str, target: str, body: bytes | None = None) -> Reply:
    """Send one request to the admin port. The store may run in another thread."""
    client = Client(*await asyncio.open_connection(LOOPBACK, store.admin.port))
    try:
        return await client.ask(method, target, body=body, authorization=bearer("admin"))
    finally:
        await client.close()


async def stop_writes(store: Service) -> None:
    """Stop the writes, and wait until no write is in flight."""
    assert (await command(store, "POST", "/writes/stop")).status == 202
    await eventually(lambda: store.replica.write_path.status == "Stopped")


async def read_content(store: Service) -> str:
    """Return the hash of the content."""
    return str((await command(store, "GET", "/move/content")).json["content"])


async def read_pages(store: Service) -> list[Reply]:
    """Return all pages of a new copy."""
    pages = [await command(store, "GET", "/move/page")]
    while cursor := pages[-1].header("slkv-cursor"):
        pages.append(await command(store, "GET", f"/move/page?cursor={cursor}"))
    assert pages[-1].status == 200, pages[-1]
    return pages


async def load_pages(store: Service, pages: list[Reply]) -> None:
    """Send pages that the store must accept."""
    for page in pages:
        reply = await command(store, "POST", "/move/page", page.body)
        assert reply.status == 200, reply


async def open_copy(store: Service, content: str) -> int:
    """Return the status of the request to open the store."""
    return (await command(store, "POST", f"/move/open?content={content}")).status


async def copy_store(old: Service, new: Service) -> None:
    """Stop the writes of `old`, copy it, compare the copy, and open `new`."""
    await stop_writes(old)
    await load_pages(new, await read_pages(old))
    content = await read_content(old)
    assert await read_content(new) == content
    assert await open_copy(new, content) == 200
