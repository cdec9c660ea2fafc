"""Reads and fills a whole store through its HTTP API, for comparisons key by key."""

import asyncio
import json
import time
import urllib.request
from datetime import UTC, datetime

from sharedlogkv.client import Put, Store


def read_contents(url, *, revision=None):
    """Return all items with their versions, and all leases."""
    at = "" if revision is None else f"&revision={revision}"
    return _read_all(f"{url}/v1/backup/keys?limit=1000{at}", "items"), _read_all(
        f"{url}/v1/backup/leases?limit=9", "leases"
    )


def _read_all(url, member):
    found, cursor = [], ""
    while True:
        with urllib.request.urlopen(f"{url}&consistency=linearizable{cursor}", timeout=30) as answer:
            page = json.load(answer)
        found += page[member]
        if "cursor" not in page:
            return found
        cursor = f"&cursor={page['cursor']}"


def with_store(url, work, **settings):
    """Return the result of the coroutine function `work`, which gets an open client."""

    async def run():
        async with Store(url, **settings) as store:
            return await work(store)

    return asyncio.run(run())


def read_values(url):
    """Return the present values by key."""
    return {item.key: item.value for item in with_store(url, lambda store: store.list(consistency="linearizable"))}


def take_moment():
    """Return a moment after all earlier writes and before all later ones. The log counts whole milliseconds."""
    moment = datetime.now(UTC)
    while time.time() < moment.timestamp() + 0.002:
        pass
    return moment.isoformat()


def fill(url, count, *, prefix="key/", value="value"):
    """Write `count` keys, and return the last revision."""

    async def work(store):
        for first in range(0, count, 128):
            puts = [Put(f"{prefix}{number:07}", value) for number in range(first, min(count, first + 128))]
            result = await store.transaction(then=puts)
        return result.revision

    return with_store(url, work)
