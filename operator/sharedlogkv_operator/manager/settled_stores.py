"""Remembers the settled stores, and asks Kafka about their topics.

The stores of one cluster and login form a group, which has its own task. So a dead cluster delays no other group. If
a topic differs from what the store's last pass saw, the store gets a pass. That pass asks Kafka again, and decides.
"""

import asyncio
import weakref
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, TypeAlias

from sharedlogkv_operator.clients.kafka import ListedTopic
from sharedlogkv_operator.core.errors import KafkaUnavailable, OperatorError
from sharedlogkv_operator.core.model.kafka_login import StoreLogin
from sharedlogkv_operator.core.model.resource import Resource
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.reconcile.schedule import SOON_SECONDS
from sharedlogkv_operator.reconcile.settled import SettledStore, is_kafka_down

POLLS_LIMIT: Final = 4
"""The most groups that query one cluster at a time, so that passes do not wait behind a thousand logins."""

ListTopics: TypeAlias = Callable[[Resource, Sequence[str]], Awaitable[Mapping[str, ListedTopic]]]
"""Lists topics with the cluster and the login of a store."""


class _Group(NamedTuple):
    bootstrap_servers: str
    login: StoreLogin
    is_down: bool


@dataclass(slots=True)
class Entry:
    """A settled store.

    Attributes:
        store: the results of its last pass or check.
        checked_at: the time of these results, by the event loop's clock.
        checks_left: the number of checks until the next pass.
    """

    store: SettledStore
    checked_at: float
    checks_left: int


class SettledStores:
    """The settled stores by their keys."""

    def __init__(
        self, list_topics: ListTopics, *, choose_interval: Callable[[], float], wake: Callable[[str], None]
    ) -> None:
        """Begin without stores. `wake` requests a pass of a store whose topic may have changed."""
        self._list_topics = list_topics
        self._choose_interval = choose_interval
        self._wake = wake
        self._group_by_key: dict[str, _Group] = {}
        self._groups: dict[_Group, dict[str, Entry]] = {}
        self._tasks: dict[_Group, asyncio.Task[None]] = {}
        self._places: weakref.WeakValueDictionary[str, asyncio.Semaphore] = weakref.WeakValueDictionary()

    def get(self, key: str) -> Entry | None:
        """Return the store's entry, or None if it is not settled."""
        group = self._group_by_key.get(key)
        return None if group is None else self._groups[group][key]

    def add(self, key: str, entry: Entry) -> None:
        """Add a store that has no entry."""
        store = entry.store
        group = _Group(store.resource.spec.kafka.bootstrap_servers, store.login, is_kafka_down(store.outcome))
        self._group_by_key[key] = group
        self._groups.setdefault(group, {})[key] = entry
        if group not in self._tasks:
            self._tasks[group] = asyncio.create_task(self._follow(group))

    def remove(self, key: str) -> None:
        """Remove a store, if it has an entry."""
        if (group := self._group_by_key.pop(key, None)) is not None:
            del self._groups[group][key]

    async def aclose(self) -> None:
        """Stop asking Kafka."""
        for task in self._tasks.values():
            task.cancel()
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)

    async def _follow(self, group: _Group) -> None:
        entries = self._groups[group]
        places = self._places.setdefault(group.bootstrap_servers, asyncio.Semaphore(POLLS_LIMIT))
        while entries:
            seconds = self._choose_interval()
            await asyncio.sleep(min(seconds, SOON_SECONDS) if group.is_down else seconds)
            async with places:
                asked = {key: entry.store for key, entry in entries.items()}
                for key in await self._find_changed(group, asked) if asked else ():
                    if key in entries:
                        entries[key].checks_left = 0
                        self._wake(key)
        del self._groups[group], self._tasks[group]

    async def _find_changed(self, group: _Group, stores: Mapping[str, SettledStore]) -> Sequence[str]:
        names = {key: store.resource.spec.topic.name for key, store in stores.items()}
        try:
            listed = await self._list_topics(next(iter(stores.values())).resource, sorted(set(names.values())))
        except OperatorError as error:
            return () if group.is_down and isinstance(error, KafkaUnavailable) else list(stores)
        except Exception as error:  # noqa: BLE001 -- the supervising loop: the passes still notice a lost topic
            log.exception("topics were not listed because of a bug", error, kafka=group.bootstrap_servers)
            return list(stores)
        return [key for key, store in stores.items() if not store.has_same_topic(listed.get(names[key]))]
