"""Reads the keys and leases in the memory of one replica. The log may be damaged, so it never supplies a page."""

from collections.abc import AsyncIterator
from dataclasses import dataclass

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.origins import Page
from sharedlogkv.cli.past.states import read_pages
from sharedlogkv.client import HistoryGone, Unavailable
from sharedlogkv.client.messages import Query
from sharedlogkv.client.model import Json
from sharedlogkv.client.transport import Transport


@dataclass(frozen=True, slots=True)
class MemoryState:
    """The memory of the replica to which `transport` is pinned. `summary` is its answer to `GET /v1/backup`."""

    transport: Transport
    summary: Json

    @property
    def revision(self) -> int:
        """The revision of the keys."""
        return int(self.summary["revision"])

    async def read_leases(self) -> AsyncIterator[list[Json]]:
        """Yield the pages of the present leases."""
        async for page in self._read_pages("/v1/backup/leases", {}):
            yield page.document["leases"]

    async def read_keys(self) -> AsyncIterator[Page]:
        """Yield the pages of the keys."""
        keys = 0
        async for page in self._read_pages("/v1/backup/keys", {"revision": self.revision}):
            keys += len(page.document["items"])
            yield page
        if keys < self.summary["keys"]:
            raise _build_failure(f"the replica had {self.summary['keys']:,} keys, and has listed only {keys:,}")

    async def _read_pages(self, path: str, query: Query) -> AsyncIterator[Page]:
        try:
            async for page in read_pages(self.transport, path, {**query, "consistency": "eventual"}):
                if page.document.get("replica") != self.summary.get("replica"):
                    problem = "a proxy spreads the requests of one connection over several replicas"
                    raise CommandFailed(f"{problem}; name the replicas' own URLs, or use `kubectl slkv backup`")
                yield page
        except HistoryGone as error:
            raise _build_failure(f"later writes have pushed revision {self.revision} out of the history") from error
        except Unavailable as error:
            raise _build_failure(str(error)) from error


def _build_failure(problem: str) -> CommandFailed:
    return CommandFailed(f"{problem}; no backup was saved, so repeat the command", ExitStatus.UNAVAILABLE)
