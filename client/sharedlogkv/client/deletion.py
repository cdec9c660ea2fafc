"""Deletes a prefix of any size, in many small transactions.

The walk visits each key once, in the order of the keys. It needs no history, because each page is a new list. It leaves
out keys that were written after its start, so other writers can't keep it busy.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from sharedlogkv.client.errors import Forbidden, NotDone, OutcomeUnknown, Refused, ResultsLost
from sharedlogkv.client.messages import Request
from sharedlogkv.client.model import PAGE_ITEMS, parse_key, to_bytes
from sharedlogkv.client.transactions import Delete, Operation, TransactionResult
from sharedlogkv.client.transport import Transport

PART_KEYS: Final = 128
"""The most operations that a replica accepts in a transaction."""


@dataclass(frozen=True, slots=True)
class Deleted:
    """The result of `Store.delete_in_parts`: the number of deleted keys, and a revision that has all deletions."""

    count: int
    revision: int


class Transact(Protocol):
    """`Store.transaction`."""

    async def __call__(self, *, then: Sequence[Operation]) -> TransactionResult:
        """See `Store.transaction`."""


class PrefixDeletion:
    """One run of `Store.delete_in_parts`."""

    def __init__(self, transport: Transport, transact: Transact, prefix: bytes) -> None:
        self._transport = transport
        self._transact = transact
        self._prefix = prefix
        self._start_revision: int | None = None
        self._revision = 0
        self._may_have_deleted = False

    async def run(self, on_progress: Callable[[int, int], None] | None) -> Deleted:
        """Delete the keys. With `on_progress`, count them first."""
        try:
            return await self._run(on_progress)
        except NotDone as error:  # It would say that nothing was written.
            if not self._may_have_deleted:
                raise
            unknown = OutcomeUnknown(f"only some keys were deleted; repeat the deletion: {error}", error.problem)
            unknown.retry_after_seconds = error.retry_after_seconds
            raise unknown from error

    async def _run(self, on_progress: Callable[[int, int], None] | None) -> Deleted:
        total = count = 0
        if on_progress is not None:
            async for keys in self._walk():
                total += len(keys)
                on_progress(0, total)
        async for keys in self._walk():
            parts = [keys[index : index + PART_KEYS] for index in range(0, len(keys), PART_KEYS)]
            for outcome in await asyncio.gather(*map(self._delete, parts), return_exceptions=True):
                if isinstance(outcome, BaseException):
                    raise outcome
                count += outcome
            if on_progress is not None:
                on_progress(count, max(count, total))
        return Deleted(count, self._revision)

    async def _walk(self) -> AsyncIterator[list[str]]:
        """Yield the keys page by page."""
        start = self._prefix
        while True:
            # Later pages include the first one's revision by the client's token.
            level = "linearizable" if self._start_revision is None else "eventual"
            answer = await self._transport.call(
                Request(
                    "GET", "/v1/kv", {"prefix": self._prefix, "start": start, "limit": PAGE_ITEMS, "consistency": level}
                )
            )
            if "SLKV-Filter" in answer.headers:
                raise Forbidden("deleting a prefix in parts needs the actions read and write on the whole prefix")
            page = answer.json()
            if self._start_revision is None:
                self._start_revision = self._revision = page["revision"]
            yield [parse_key(item) for item in page["items"] if item["version"] <= self._start_revision]
            if "cursor" not in page:
                return
            start = to_bytes(parse_key(page["items"][-1])) + b"\0"

    async def _delete(self, keys: Sequence[str]) -> int:
        """Delete keys, and return how many existed. Long keys may exceed a small limit of the store or the topic."""
        try:
            result = await self._transact(then=[Delete(key) for key in keys])
        except OutcomeUnknown:
            self._may_have_deleted = True
            raise
        except Refused as error:
            if error.code not in ("transaction-too-large", "value-too-large") or len(keys) == 1:
                raise
            return await self._delete(keys[: len(keys) // 2]) + await self._delete(keys[len(keys) // 2 :])
        self._may_have_deleted = True
        self._revision = max(self._revision, result.revision)
        try:
            return sum(each.deleted or 0 for each in result.results)
        except ResultsLost:
            return len(keys)
