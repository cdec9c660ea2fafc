"""The writes that one command has made. Their revisions are its way back."""

import asyncio
import contextlib
from typing import Final

from sharedlogkv.client import NotDone, Refused, Store
from sharedlogkv.client.plans import PreparedWrite

SETTLE_SECONDS: Final = 3.0


class Receipt:
    """Sends writes, and records their outcomes.

    Attributes:
        revisions: the number of keys that each confirmed revision has written.
        in_doubt: the number of keys of each write without an answer.
        skipped: the number of planned keys that were left out while writing.
        done_by_others: the number of planned keys that got their wanted value from another client.
    """

    def __init__(self, store: Store) -> None:
        self.revisions: dict[int, int] = {}
        self.in_doubt: dict[PreparedWrite, int] = {}
        self.skipped = self.done_by_others = 0
        self._store = store

    async def send(self, write: PreparedWrite, keys: int) -> None:
        """Send a write of so many keys. Raises the errors of the client."""
        is_repeated = write in self.in_doubt
        self.in_doubt[write] = keys
        try:
            self.revisions[await write.send(self._store)] = keys
        except NotDone as error:
            if isinstance(error, Refused) or not is_repeated:
                del self.in_doubt[write]
            raise
        del self.in_doubt[write]

    async def settle(self) -> None:
        """After an interruption, try briefly to learn the outcomes of the writes in doubt."""
        sendings = [self.send(write, keys) for write, keys in self.in_doubt.items()]
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(asyncio.gather(*sendings, return_exceptions=True), SETTLE_SECONDS)
