"""The requests with which `slkv` restores a backup."""

import asyncio
import base64
import contextlib
import math
import re
import secrets
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final, Self

from sharedlogkv.client.errors import ConditionFailed, Forbidden, Refused, Unauthenticated, Unavailable
from sharedlogkv.client.messages import Request
from sharedlogkv.client.model import Json, encode_json, parse_member
from sharedlogkv.client.past.pages import split_origins
from sharedlogkv.client.store import Store

PART_BYTES: Final = 512 << 10
"""A larger page is sent in halves."""

_OVERLAP_FRACTION: Final = 1 / 20
"""A page that will take more than this fraction of the timeout is sent alone. It could make the next one time out."""

_UNKNOWN_ORIGIN: Final = re.compile("unknown field `(time|user)`")
"""The refusal of a replica of an earlier release."""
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
        is_encrypted: True if its log is encrypted.
    """

    name: str
    restore_state: str
    keys: int
    leases: int
    item_limit_bytes: float
    records_origin: bool
    backup_revision: int
    is_encrypted: bool = False

    @classmethod
    async def ask(cls, client: Store) -> Self:
        """Ask a replica, and wait until it has read its log. Raises the errors of the client."""
        deadline = time.monotonic() + client.transport.timeout_seconds
        while not (status := await read_status(client))["restore"]:
            if time.monotonic() > deadline:
                raise Unavailable(f"the replica is not ready: {status['reason']}: {status['message']}")
            await asyncio.sleep(_POLL_SECONDS)
        store, restore = status["store"], status["restore"]
        sizes = store["keys"], store["leases"], store.get("itemLimitBytes", math.inf)
        revision, is_encrypted = restore.get("backupRevision", 0), bool(status.get("encryption"))
        return cls(store.get("name", ""), restore["state"], *sizes, "id" in store, revision, is_encrypted)


async def read_status(store: Store) -> Json:
    """Return the answer of `GET /v1/status`. Raises the errors of the client."""
    answer = await store.transport.call(Request("GET", "/v1/status", answer_has_token=False))
    with contextlib.suppress(ValueError):
        if isinstance(status := answer.json(), dict) and "restore" in status:
            return status
    raise Unavailable("the answer is not the status of a store; check the URL and any proxy")


class ClosedByLogin(Forbidden):
    """The last step was sent again, and the store that it has closed refuses it."""


class Restore:
    """The steps of one restore. The store ignores a repeated step, so they need no idempotency key.

    Attributes:
        manages_users: False if restored users can't log in at this store.
        has_lost_origins: True if a replica has refused the times and users of items.
        kept: the `roles` and `users` of which the store keeps its own version.
        withheld: by role, the users that did not get it.
    """

    def __init__(self, store: Store) -> None:
        self.manages_users = True
        self.has_lost_origins = False
        self.kept: dict[str, list[str]] = {"roles": [], "users": []}
        self.withheld: dict[str, list[str]] = {}
        self._transport = store.transport
        self._enables_auth = False
        self._bytes_per_second = 0.0  # of the last step
        self._path = f"/v1/restores/{secrets.token_hex(8)}"
        self._revision = 0  # of the store, after `begin`

    async def cancel(self) -> None:
        """Restore an empty backup, which removes an unfinished restore."""
        await self.begin({"backupRevision": 0, "checksum": "0", "cancel": True})
        await self.finish(0)

    async def begin(self, members: Json) -> None:
        """Close the store for its clients, and empty it. `members` describe the backup, as in `openapi.yaml`."""
        self._enables_auth = "accounts" in members and members["accounts"]["authEnabled"]
        try:
            while not (answer := await self._send("begin", encode_json(members)))["done"]:
                pass
        except Refused as error:
            if error.code != "bad-request" or "accounts" not in members:
                raise
            problem = "the replica is of an earlier release, which can't restore users"
            raise ConditionFailed(f"{problem}; upgrade it, or add --no-users") from error
        self._revision, self.manages_users = answer["revision"], answer.get("userManagement", True)

    async def load(self, pages: Iterable[tuple[str, list[Json]]], advance: Callable[[int], object]) -> None:
        """Send all pages. The store writes one page of items while the next one is read and sent.

        Items may arrive in any order, but only after their leases. Users need their roles.
        """
        loads: list[asyncio.Task[None]] = []
        try:
            for kind, page in pages:
                body = self._encode({kind: page})
                loads.append(asyncio.create_task(self._load_page(kind, page, body)))
                is_quick = len(body) < self._bytes_per_second * self._transport.timeout_seconds * _OVERLAP_FRACTION
                while len(loads) > (1 if kind == "items" and is_quick else 0):
                    await loads[0]
                    del loads[0]
                advance(len(page) if kind == "items" else 0)
            await asyncio.gather(*loads)
        finally:
            for load in loads:
                load.cancel()
            await asyncio.gather(*loads, return_exceptions=True)

    async def _load_page(self, kind: str, page: Sequence[Json], body: bytes) -> None:
        try:
            await self._load(kind, page, body)
        except Refused as error:
            if error.code != "bad-request" or not _UNKNOWN_ORIGIN.search(str(error)):
                raise
            self.has_lost_origins = True
            await self._load(kind, split_origins(page)["items"])

    async def _load(self, kind: str, page: Sequence[Json], body: bytes = b"") -> None:
        body = body or self._encode({kind: page})
        if len(page) <= 1:
            is_large = kind == "items" and len(body) > PART_BYTES
            await self._send("load", self._encode({kind: [_with_base64_value(page[0])]}) if is_large else body)
        elif len(body) > PART_BYTES or not await self._try_load(body):
            await self._load(kind, page[: len(page) // 2])
            await self._load(kind, page[len(page) // 2 :])

    async def _try_load(self, body: bytes) -> bool:
        """Return False if the store or its topic has a lower limit than the size of `body`."""
        try:
            await self._send("load", body)
        except Refused as error:
            if error.code not in ("transaction-too-large", "value-too-large"):
                raise
            return False
        return True

    async def finish(self, keys: int, *, is_decrypted: bool = False) -> None:
        """Open the store, which must have this many keys. `is_decrypted` appears in its status."""
        enable = {"authEnabled": True} if self._enables_auth else {}  # earlier releases refuse these members
        decrypted = {"decrypted": True} if is_decrypted else {}
        try:
            await self._send("finish", self._encode({"keys": keys, **enable, **decrypted}))
        except Unauthenticated as error:
            if not self._enables_auth:
                raise
            problem = "the answer to the last step was lost, and the store now needs a login, as the backup's store did"
            advice = "check as one of its users that `slkv status` shows a finished restore"
            raise ClosedByLogin(f"{problem}; {advice}") from error
        except Refused as error:
            if not is_decrypted or "unknown field `decrypted`" not in str(error):
                raise
            await self.finish(keys)  # the status of an earlier release can't tell it

    def _encode(self, members: Json) -> bytes:
        return encode_json({"revision": self._revision, **members})

    async def _send(self, step: str, body: bytes) -> Json:
        request = Request("POST", f"{self._path}/{step}", headers={"Content-Type": "application/json"}, body=body)
        began = time.monotonic()
        answer: Json = (await self._transport.call(request)).json()
        self._bytes_per_second = len(body) / max(time.monotonic() - began, 0.001)
        for kind, names in answer.get("kept", {}).items():
            self.kept[kind] += names
        for user, roles in answer.get("withheld", {}).items():
            for role in roles:
                self.withheld.setdefault(role, []).append(user)
        return answer


def _with_base64_value(item: Json) -> Json:
    """Return an item whose JSON is at most a third larger than its value. Escapes can make text six times as long."""
    rest = {name: member for name, member in item.items() if name != "value"}
    return rest | {"valueBase64": base64.b64encode(parse_member(item, "value")).decode()}
