"""The store that a restore fills, as its status describes it before the first step."""

import asyncio
import contextlib
import math
import time
from dataclasses import dataclass
from typing import Final, Self

from sharedlogkv.cli.terminal.text import format_count
from sharedlogkv.client import Unavailable
from sharedlogkv.client.messages import Request
from sharedlogkv.client.model import Json
from sharedlogkv.client.transport import Transport

_POLL_SECONDS: Final = 0.2


@dataclass(frozen=True, slots=True)
class Target:
    """A store before a restore.

    Attributes:
        name: `<cluster>/<namespace>/<name>`; empty if the store has none.
        restore_state: `None`, `Awaited`, `Running` or `Finished`.
        keys: the number of its keys.
        leases: the number of its leases.
        item_limit_bytes: size of the largest key with its value that it accepts.
        records_origin: False if the replica is too old to record the id of the backup.
        backup_revision: revision of the backup of its last restore; 0 if there is none.
    """

    name: str
    restore_state: str
    keys: int
    leases: int
    item_limit_bytes: float
    records_origin: bool
    backup_revision: int

    @classmethod
    async def ask(cls, transport: Transport) -> Self:
        """Ask a replica, and wait until it has read its log. Raises the errors of the client."""
        deadline = time.monotonic() + transport.timeout_seconds
        while not (status := await _read_status(transport))["restore"]:
            if time.monotonic() > deadline:
                raise Unavailable(f"the replica is not ready: {status['reason']}: {status['message']}")
            await asyncio.sleep(_POLL_SECONDS)
        store = status["store"]
        limit_bytes = store.get("itemLimitBytes", math.inf)
        name, state = store.get("name", ""), status["restore"]["state"]
        return cls(
            name,
            state,
            store["keys"],
            store["leases"],
            limit_bytes,
            records_origin="id" in store,
            backup_revision=status["restore"].get("backupRevision", 0),
        )

    def describe_content(self) -> str:
        """Return the numbers of keys and leases for a message."""
        return f"{format_count(self.keys, 'key')} and {format_count(self.leases, 'lease')}"


async def _read_status(transport: Transport) -> Json:
    answer = await transport.call(Request("GET", "/v1/status", answer_has_token=False))
    with contextlib.suppress(ValueError):
        if isinstance(status := answer.json(), dict) and "restore" in status:
            return status
    raise Unavailable("the answer is not the status of a store; check the URL and any proxy")
