"""Merges the logs of a store's replicas, and follows its changing pods."""

import asyncio
import contextlib
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from typing import Final

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.lifecycle import LogsArguments
from sharedlogkv.cli.plugin.discovery import RESOURCE, StoreResource, find_store, warn_of_unused_credentials
from sharedlogkv.cli.plugin.logs.lines import LogLine, format_json, format_text
from sharedlogkv.cli.plugin.logs.pod_log import Container, PodLog, find_container
from sharedlogkv.cli.terminal import streams

POLL_SECONDS: Final = 2.0
MERGE_SECONDS: Final = 0.5
"""A new line waits this long for earlier lines of other pods. The first lines of a new pod may come later."""


async def show_logs(arguments: LogsArguments) -> None:
    """Run `kubectl slkv logs`."""
    warn_of_unused_credentials(arguments)
    store = await find_store(arguments)
    log = MergedLog(store, format_json if arguments.output == "json" else format_text, since=arguments.since)
    unread = await log.show_past(tail=arguments.tail, previous=arguments.previous)
    if arguments.follow:
        await log.follow()
    elif unread:
        raise CommandFailed(f"the output lacks the log of {', '.join(unread)}", ExitStatus.UNAVAILABLE)


class MergedLog:
    """Prints the logs of all replicas. A missing right raises `CommandFailed`, and other failures are noted."""

    def __init__(self, store: StoreResource, format_line: Callable[[LogLine], str], *, since: datetime | None) -> None:
        self._store = store
        self._format_line = format_line
        self._since = since
        self._logs: dict[str, PodLog] = {}
        self._readers: dict[str, asyncio.Task[None]] = {}
        self._waiting: list[LogLine] = []
        self._failing: set[str] = set()

    async def show_past(self, *, tail: int | None, previous: bool) -> list[str]:
        """Print the existing lines, and return the pods that could not be read."""
        containers = [each for each in await self._list_containers() if each.has_previous or not previous]
        if not containers:
            cause = f"has no replica that has {'restarted' if previous else 'started'}"
            cause = "is suspended" if self._store.manifest["spec"].get("suspend") else cause
            streams.note(f"the store {self._store.name} {cause}, so there is no log now")
        lines: list[LogLine] = []

        async def read(container: Container) -> None:
            with self._noting_failure(container.pod):
                lines.extend(await self._open(container.pod).read_past(container, tail=tail, previous=previous))

        for result in await asyncio.gather(*map(read, containers), return_exceptions=True):
            if result is not None:
                raise result
        self._print(lines)
        return sorted(self._failing)

    async def follow(self) -> None:
        """Print new lines until the store and its pods are deleted."""
        watching = asyncio.create_task(self._watch_pods())
        try:
            while not watching.done():
                due = max((line.unix_nanoseconds for line in self._waiting), default=0)
                await asyncio.wait([watching], timeout=MERGE_SECONDS)
                streams.require_reader()
                self._print(line for line in self._waiting if line.unix_nanoseconds <= due)
                self._waiting[:] = (line for line in self._waiting if line.unix_nanoseconds > due)
            self._print(self._waiting)
            watching.result()
        finally:
            tasks = [watching, *self._readers.values()]
            for task in tasks:
                if not task.cancelling():  # A second cancellation would interrupt the wait for its kubectl.
                    task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _watch_pods(self) -> None:
        while True:
            with self._noting_failure("the list of pods"):
                # Readers that end during the listing wait for the next one, which shows why they have ended.
                for pod in [pod for pod, reader in self._readers.items() if reader.done()]:
                    self._readers.pop(pod).result()
                containers = await self._list_containers()
                for container in containers:
                    if container.pod not in self._readers:
                        self._readers[container.pod] = asyncio.create_task(self._follow_pod(container))
                if not containers and await self._store.kubectl.find(f"{RESOURCE}/{self._store.name}") is None:
                    streams.note(f"the store {self._store.name} was deleted")
                    return
            await asyncio.sleep(POLL_SECONDS)

    async def _follow_pod(self, container: Container) -> None:
        with self._noting_failure(container.pod):
            await self._open(container.pod).follow(container, self._waiting.append)

    async def _list_containers(self) -> list[Container]:
        return list(filter(None, map(find_container, await self._store.list_pods())))

    def _open(self, pod: str) -> PodLog:
        return self._logs.setdefault(pod, PodLog(self._store.kubectl, pod, since=self._since))

    def _print(self, lines: Iterable[LogLine]) -> None:
        streams.write_lines(map(self._format_line, sorted(lines, key=lambda line: line.unix_nanoseconds)))

    @contextlib.contextmanager
    def _noting_failure(self, source: str) -> Iterator[None]:
        """Note the first failure in a row. A pod that was just deleted is no failure."""
        try:
            yield
        except CommandFailed as error:
            if error.status is ExitStatus.ACCESS_DENIED:
                raise
            if source not in self._failing and f'"{source}" not found' not in str(error):
                streams.note(f"can't read {source}: {error}")
                self._failing.add(source)
        else:
            self._failing.discard(source)
