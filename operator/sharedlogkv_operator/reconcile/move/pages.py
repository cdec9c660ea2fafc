"""Passes the data of a store from an old replica to a new one. The operator neither parses nor keeps a page."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Final

from sharedlogkv_operator.clients.replicas import Page, ReplicaClient
from sharedlogkv_operator.core.access.store_secrets import ReplicaLogin
from sharedlogkv_operator.core.errors import MoveBlocked

COPY_TIME: Final = timedelta(seconds=10)
"""After this time, the pass reports the progress, and gives way to other stores."""


@dataclass(slots=True)
class Copy:
    """One attempt to copy a store.

    Attributes:
        ends: the addresses of the old replica, and of the new leader.
        cursor: the place of the next page; None before the first page.
        keys: the number of copied keys.
    """

    ends: tuple[str, str]
    cursor: str | None = None
    keys: int = 0

    async def advance(self, client: ReplicaClient, login: ReplicaLogin, now: Callable[[], datetime]) -> str | None:
        """Copy for about `COPY_TIME`. Return the content once both ends have the same.

        Raises:
            MoveBlocked: the finished copy differs from its source.
            ReplicaUnreachable: a replica has refused a request, or has not answered.
        """
        (source, leader), deadline = self.ends, now() + COPY_TIME

        async def read_next(page: Page) -> Page | None:
            is_due = page.cursor is not None and now() < deadline
            return await client.read_page(source, login, cursor=page.cursor) if is_due else None

        page: Page | None = await client.read_page(source, login, cursor=self.cursor)
        while page is not None:
            self.cursor, self.keys = page.cursor, self.keys + page.keys
            # Both requests end before an error is raised, so that no page of this attempt arrives in the next one.
            results = await asyncio.gather(
                client.load_page(leader, login, data=page.data), read_next(page), return_exceptions=True
            )
            if errors := [each for each in results if isinstance(each, BaseException)]:
                raise errors[0]
            page = results[1] if isinstance(results[1], Page) else None
        if self.cursor is not None:
            return None
        old, new = await client.read_content(source, login), await client.read_content(leader, login)
        if old != new:
            raise MoveBlocked(f"the copy with {new.keys} keys differs from its source with {old.keys} keys")
        return old.content
