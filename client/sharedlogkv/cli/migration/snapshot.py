"""Reads all keys of etcd, or of a store, at one revision."""

import base64
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Final, NamedTuple, Self

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.migration.gateway import CallRefused, Gateway, Message, encode_bytes, revision_of

FIRST_PAGE_KEYS: Final = 16
MAX_PAGE_KEYS: Final = 1024
PAGE_BYTES: Final = 4 << 20
"""etcd limits a page only by its number of keys. That number follows the size of the previous page."""

_ALL_KEYS: Final = {"key": encode_bytes(b"\0"), "range_end": encode_bytes(b"\0")}


class KeyValue(NamedTuple):
    """A key as etcd describes it. `lease` is 0 if it has none."""

    key: bytes
    value: bytes
    lease: int
    create_revision: int
    mod_revision: int


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The keys that a server had at `revision`. They can be read until the server compacts this revision."""

    gateway: Gateway
    cluster_id: str
    revision: int
    key_count: int

    @classmethod
    async def take(cls, gateway: Gateway) -> Self:
        """Return the snapshot of the present revision."""
        response = await gateway.call("kv/range", **_ALL_KEYS, count_only=True)
        return cls(gateway, response["header"]["cluster_id"], revision_of(response), int(response.get("count", 0)))

    async def get(self, key: bytes) -> KeyValue | None:
        """Return one key; None if it does not exist."""
        found, _ = await self._read({"key": encode_bytes(key)})
        return found[0] if found else None

    async def read_pages(self, *, keys_only: bool = False) -> AsyncIterator[list[KeyValue]]:
        """Yield all keys in their order."""
        start, limit = b"\0", FIRST_PAGE_KEYS
        while True:
            query = {**_ALL_KEYS, "key": encode_bytes(start), "limit": limit, "keys_only": keys_only}
            try:
                page, has_more = await self._read(query)
            except CommandFailed as error:
                if error.status is not ExitStatus.UNAVAILABLE or limit <= FIRST_PAGE_KEYS:
                    raise
                limit = FIRST_PAGE_KEYS  # large values may have followed small ones, and made the page too slow
                continue
            yield page
            if not has_more:
                return
            start = page[-1].key + b"\0"
            size_bytes = sum(len(each.key) + len(each.value) for each in page)
            limit = min(MAX_PAGE_KEYS, 2 * limit, 1 + limit * PAGE_BYTES // size_bytes)

    async def _read(self, query: Message) -> tuple[list[KeyValue], bool]:
        try:
            response = await self.gateway.call("kv/range", **query, revision=str(self.revision))
        except CallRefused as error:
            if error.reason != "required revision has been compacted":
                raise
            problem = f"{self.gateway.name} has compacted revision {self.revision} during the copy"
            raise CommandFailed(f"{problem}; stop its clients first", ExitStatus.HISTORY_GONE) from error
        return [_parse_key_value(each) for each in response.get("kvs", [])], response.get("more", False)


def _parse_key_value(message: Message) -> KeyValue:
    key, value = base64.b64decode(message["key"]), base64.b64decode(message.get("value", ""))
    return KeyValue(key, value, *(int(message.get(name, 0)) for name in ("lease", "create_revision", "mod_revision")))
