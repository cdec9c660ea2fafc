"""`slkv status`: the state of each URL, as far as the data port shows it."""

import asyncio
import dataclasses
from typing import Any

from sharedlogkv.cli.connection import Connection, translate_error
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.records import Arguments
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_lag, format_table
from sharedlogkv.client import StoreError
from sharedlogkv.client.consistency import UNUSED_PREFIX
from sharedlogkv.client.model import parse_token


async def show_endpoints(connection: Connection, arguments: Arguments) -> None:
    """Print a row for each URL.

    Raises:
        CommandFailed: a URL does not serve, or its linearizable reads fail. The first such URL sets the exit status.
    """
    probes = await asyncio.gather(*(_probe(connection, url) for url in connection.urls))
    if arguments.output == "json":
        streams.write_json({"endpoints": [document for document, _ in probes]})
    else:
        rows = [
            (each["url"], each["state"], each["revision"], format_lag(each["lagSeconds"]), each["logId"])
            for each, _ in probes
        ]
        streams.write_lines(format_table([("URL", "STATE", "REVISION", "LAG", "LOG"), *rows]))
    if failures := [(document["url"], failure) for document, failure in probes if failure is not None]:
        message = "; ".join(str(error) if url in str(error) else f"{url}: {error}" for url, error in failures)
        raise CommandFailed(message, failures[0][1].status)


async def _probe(connection: Connection, url: str) -> tuple[dict[str, Any], CommandFailed | None]:
    """Make an eventual and a linearizable read. Return the JSON object of the URL, and its error."""
    state, failure = "Failed", None
    async with dataclasses.replace(connection, urls=[url]).build_store() as store:
        try:
            await store.list(UNUSED_PREFIX, limit=1, consistency="eventual")
            state = "Stale"
            await store.list(UNUSED_PREFIX, limit=1, consistency="linearizable")
            state = "Serving"
        except StoreError as error:
            if error.code == "consistency-unavailable":
                state = "ReadOnly"
            else:
                failure = translate_error(error)
    log_id, revision = (None, None) if store.token is None else parse_token(store.token)
    facts = {"revision": revision, "lagSeconds": store.lag_seconds, "logId": log_id}
    return {"url": url, "state": state, **facts, "error": failure and str(failure)}, failure
