"""Watchers that move from replica to replica, and resume each watch after the last received revision."""

import asyncio
import json
import random
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Any, Final

from sharedlogkv_replica.aio import clock
from tests.chaos.history import now_ns
from tests.chaos.http_client import NoAnswer, NotSent, Refused, stream_lines
from tests.chaos.robustness.api import parse_item, parse_oldest_revision
from tests.chaos.robustness.clients import Context
from tests.chaos.robustness.observations import HistoryRefusal, Item, KeyEvent, Keys, RecordedWatch, WatchLine
from tests.chaos.workload import BACK_OFF_SECONDS

_WATCH_SECONDS: Final = (0.3, 1.5, 6.0)  # durations of a watch; the longest outlasts a failover
_SILENCE_SECONDS: Final = 3.0  # three progress intervals


class Watcher:
    """One watcher.

    Args:
        context: the common state of all clients.
        number: number of the client. It also selects the first replica.
        choose_keys: returns the keys for the next watch.
        has_previous: True to ask for previous values.
        varies_start: False to always resume. True to begin some watches at a past revision, at `oldest`, or now.

    Attributes:
        revision: the watcher has all events up to this revision, or was told that they are gone.
    """

    def __init__(
        self,
        context: Context,
        number: int,
        choose_keys: Callable[[random.Random], Keys],
        *,
        has_previous: bool,
        varies_start: bool,
    ) -> None:
        self.revision = context.seen.first_list.revision
        self._context = context
        self._number = number
        self._choose_keys = choose_keys
        self._has_previous = has_previous
        self._varies_start = varies_start
        self._chance = random.Random(f"{context.seed}/robustness/{number}")
        self._last_replica: str | None = None  # sent the line with `revision`; None after a skip

    async def run(self) -> None:
        """Watch at one replica after the other, until cancelled."""
        shared, turn = self._context.shared, self._number
        while True:
            turn += 1
            replica, host = list(shared.hosts.items())[turn % len(shared.hosts)]
            start = self._choose_start()
            try:
                # The first watches are short, so that even a short run moves to each replica.
                await self._watch(
                    replica, host, start, seconds=self._chance.choice(_WATCH_SECONDS[: turn - self._number])
                )
                continue
            except (NotSent, NoAnswer):
                pass
            except Refused as refusal:
                if refusal.answer.status == 410 and isinstance(start, int):
                    self._skip_gone_history(replica, start, parse_oldest_revision(refusal.answer))
                elif refusal.answer.status not in (503, 504):
                    shared.unexpected_answers.append(f"a watch from {start} at {replica}: {refusal.answer}")
            await asyncio.sleep(BACK_OFF_SECONDS)

    def _choose_start(self) -> int | str | None:
        """Return the parameter `from` of the next watch; None for a watch from now."""
        if not self._varies_start or self._context.stop.is_set() or self._chance.random() < 0.5:
            return self.revision
        self._last_replica = None
        past = self._context.choose_past_revision(self._chance)
        starts: list[int | str | None] = [past, past, "oldest", None]
        return self._chance.choice(starts)

    async def _watch(self, replica: str, host: str, start: int | str | None, *, seconds: float) -> None:
        keys = self._choose_keys(self._chance)
        query = {"prefix" if keys.is_prefix else "key": keys.key, "from": start, "progress": "1s"}
        query |= {"consistency": "eventual", "previous": "true" if self._has_previous else None}
        target = "/v1/watch?" + "&".join(f"{name}={value}" for name, value in query.items() if value not in (None, ""))
        access_token = self._context.shared.access_token
        async with stream_lines(host, target, silence_seconds=_SILENCE_SECONDS, access_token=access_token) as lines:
            first = json.loads(await anext(lines))
            after = start if isinstance(start, int) else first["revision"]
            if first.get("revision") != after or first.get("complete") is not True:
                self._context.shared.unexpected_answers.append(f"{target} at {replica} begins with {first}")
            watch = RecordedWatch(
                client=self._number,
                replica=replica,
                keys=keys,
                has_previous=self._has_previous,
                after=after,
                is_moved=self._last_replica not in (None, replica),
            )
            self._context.seen.watches.append(watch)
            self.revision = after
            await self._follow(watch, lines, until=clock.monotonic() + seconds)

    async def _follow(self, watch: RecordedWatch, lines: AsyncIterator[bytes], *, until: float) -> None:
        while clock.monotonic() < until:
            line = json.loads(await anext(lines))
            if problem := line.get("error"):
                if "oldestRevision" in problem:
                    self._skip_gone_history(watch.replica, self.revision, problem["oldestRevision"])
                elif problem["status"] != 503:
                    self._context.shared.unexpected_answers.append(f"a watch at {watch.replica} ends with {problem}")
                return
            events = [_parse_event(event) for event in line.get("events", ())]
            watch.lines.append(WatchLine(now_ns(), line["revision"], events))
            self.revision, self._last_replica = line["revision"], watch.replica

    def _skip_gone_history(self, replica: str, revision: int, oldest_revision: int) -> None:
        self._context.seen.refusals.append(HistoryRefusal(replica, revision, oldest_revision))
        # Skip to the present, because a busy replica would drop `oldest_revision` before the next watch begins.
        self.revision, self._last_replica = max(oldest_revision, self._context.shared.token or 0), None


def _parse_event(event: Mapping[str, Any]) -> KeyEvent:
    key, previous = event["key"], event.get("previous")
    item = parse_item(event) if event["type"] == "put" else None
    return KeyEvent(key, item, Item(key, previous["value"], previous["version"]) if previous else None)
