"""Reads the log of one pod across broken connections and restarts of its container, and repeats no line."""

from collections import Counter
from collections.abc import Callable
from datetime import datetime
from typing import NamedTuple

from sharedlogkv.api.names import CONTAINER
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.kubectl import Kubectl, Manifest
from sharedlogkv.cli.plugin.logs.lines import LogLine, parse_line


class Container(NamedTuple):
    """The replica's container in a pod. `has_previous` is True if it has ended before.

    The kubelet keeps one ended container. While no container runs, this is the current log, and `--previous` may fail.
    """

    pod: str
    restarts: int
    is_running: bool
    has_previous: bool


def find_container(pod: Manifest) -> Container | None:
    """Return None if the container has never run, and so has no log."""
    for status in pod["status"].get("containerStatuses", ()):
        state, last = status.get("state", {}), status.get("lastState", {})
        has_ended, has_previous = ("containerID" in each.get("terminated", {}) for each in (state, last))
        if status["name"] == CONTAINER and ("running" in state or has_ended or has_previous):
            return Container(pod["metadata"]["name"], status["restartCount"], "running" in state, has_previous)
    return None


class PodLog:
    """A position in a pod's log. Each read continues there, and may raise `CommandFailed`."""

    def __init__(self, kubectl: Kubectl, pod: str, *, since: datetime | None) -> None:
        self._kubectl = kubectl
        self._pod = pod
        self._since = since
        self._newest: list[LogLine] = []  # the lines that have the latest time so far
        self._restarts = 0
        self._finished: Container | None = None

    async def read_past(self, container: Container, *, tail: int | None, previous: bool) -> list[LogLine]:
        """Return the existing lines. Even with a `tail` of 0, one line is read, which gives the position."""
        lines: list[LogLine] = []
        self._restarts, previous = container.restarts, previous and container.is_running
        await self._read(lines.append, tail=None if tail is None else max(tail, 1), previous=previous)
        return [] if tail == 0 else lines

    async def follow(self, container: Container, receive: Callable[[LogLine], None]) -> None:
        """Pass on new lines until the container or the connection ends.

        Kubernetes can't select a container by its id. So unread lines are skipped if the container is replaced between
        the listing of the pods and the start of kubectl.
        """
        if container == self._finished and not container.is_running:
            return
        has_restarted, self._restarts = container.restarts > self._restarts, container.restarts
        if has_restarted and container.has_previous and container.is_running:  # Its end may be unread.
            await self._read(receive, previous=True)
        await self._read(receive, follow=True)
        self._finished = container

    async def _read(
        self,
        receive: Callable[[LogLine], None],
        *,
        tail: int | None = None,
        previous: bool = False,
        follow: bool = False,
    ) -> None:
        """Skip the known lines, which return because `--since-time` has whole seconds."""
        known, position = Counter(self._newest), self._position
        since = self._newest[0].time if self._newest else self._since

        def parse(text: str) -> None:
            if (line := parse_line(self._pod, text)) is None:
                raise CommandFailed(text, ExitStatus.UNAVAILABLE)
            if known[line]:
                known[line] -= 1
            elif line.unix_nanoseconds >= position:
                self._advance(line)
                receive(line)

        options = [f"--container={CONTAINER}", "--timestamps"]
        options += [] if since is None else [f"--since-time={since.isoformat(timespec='seconds')}"]
        options += [] if tail is None else [f"--tail={tail}"]
        options += ["--previous"] if previous else []
        await self._kubectl.read_log(self._pod, options, parse, follow=follow)

    @property
    def _position(self) -> int:
        return self._newest[0].unix_nanoseconds if self._newest else 0

    def _advance(self, line: LogLine) -> None:
        if line.unix_nanoseconds > self._position:
            self._newest = [line]
        elif line.unix_nanoseconds == self._position:
            self._newest.append(line)
