"""Decides which reads of Kubernetes objects need a request. ADR 1 gives the reasons.

- Stores, children and pods come from an index, while its watch works.
- After a write, the object is read from the API server until the index has caught up.
- Secrets are read when they are needed, and remembered until their watch reports a change.
- An index by topic names the stores that may use a topic. `reconcile.topic_conflicts` explains why it is enough.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

import msgspec

from sharedlogkv.api import names
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.json_fields import JsonObject, get_object

LISTED_KINDS: Final = ("Pod", "Job")
"""A store has several objects of these kinds. They are indexed by the name of their store, so only lists are cached."""

INDEXED_LABELS: Final = (names.STORE_LABEL, constants.SOURCE_LABEL)
"""The labels that name the stores of a pod or a Job: its own store, and the store that it copies."""


class ObjectKey(NamedTuple):
    """The address of a Kubernetes object."""

    kind: str
    namespace: str
    name: str


class ObjectMeta(msgspec.Struct, frozen=True, rename="camel"):
    """The metadata of a Kubernetes object, as far as the client needs it."""

    name: str
    namespace: str = ""
    uid: str = ""
    resource_version: str = ""
    labels: dict[str, str] = {}


def parse_metadata(body: JsonObject) -> ObjectMeta:
    """Return the metadata of an object or a manifest."""
    return msgspec.convert(body["metadata"], ObjectMeta)


def list_stores(labels: Mapping[str, str]) -> set[str]:
    """Return the names of the stores in `INDEXED_LABELS`."""
    return {labels[label] for label in INDEXED_LABELS if labels.get(label)}


Fetch = Callable[[ObjectKey], Awaitable[JsonObject | None]]
"""Reads an object from the API server. Returns None if the object does not exist."""


class Entry(NamedTuple):
    """An object in an index.

    Attributes:
        version: the resourceVersion. Versions of one kind are increasing integers (KEP-5504).
        json: the object without its version. JSON takes less memory than dicts, and gives each reader its own copy.
    """

    version: int
    json: bytes

    def decode(self) -> JsonObject:
        """Return the object."""
        body = msgspec.json.decode(self.json, type=dict[str, Any])
        body["metadata"]["resourceVersion"] = str(self.version)
        return body


class Index:
    """The watched objects of one kind, and the state of their watch.

    Attributes:
        entries: the objects by namespace and name, and then by uid. For `LISTED_KINDS`, the name is the
            store's name. Secrets have no entries.
        unindexed_uids: objects of the latest list that are not in the index yet.
        is_watching: True while the API server has accepted the latest watch request.
    """

    def __init__(self) -> None:
        self.entries: dict[tuple[str, str], dict[str, Entry]] = {}
        self.unindexed_uids: set[str] = set()
        self.is_watching = False
        self._keys_by_uid: dict[str, Collection[tuple[str, str]]] = {}

    @property
    def is_synced(self) -> bool:
        """True if the index is complete and receives changes."""
        return self.is_watching and not self.unindexed_uids

    def find(self, namespace: str, name: str) -> Collection[Entry]:
        """Return the entries that have this name."""
        return self.entries.get((namespace, name), {}).values()

    def put(self, kind: str, body: JsonObject) -> bool:
        """Add or replace an object. Return True if more than its version has changed."""
        metadata = parse_metadata(body)
        former = self.remove(metadata.uid)
        unversioned = {**body, "metadata": {**get_object(body, "metadata"), "resourceVersion": ""}}
        entry = Entry(int(metadata.resource_version), msgspec.json.encode(unversioned, order="deterministic"))
        found_by = list_stores(metadata.labels) if kind in LISTED_KINDS else [metadata.name]
        keys = self._keys_by_uid[metadata.uid] = [(metadata.namespace, name) for name in found_by]
        for key in keys:
            self.entries.setdefault(key, {})[metadata.uid] = entry
        return former is None or former.json != entry.json

    def remove(self, uid: str) -> Entry | None:
        """Remove and return an object, if it is present."""
        self.unindexed_uids.discard(uid)
        entry = None
        for key in self._keys_by_uid.pop(uid, ()):
            entry = self.entries[key].pop(uid)
            if not self.entries[key]:
                del self.entries[key]
        return entry

    def clear(self) -> None:
        """Remove all objects."""
        self.entries.clear()
        self.unindexed_uids.clear()
        self._keys_by_uid.clear()


class _UnknownVersion:
    """Marks an object that must be read from the API server. Each write creates a new instance."""


class Cache:
    """The objects in memory. Without indices, every read goes to the API server."""

    def __init__(self) -> None:
        self._indices: dict[tuple[str, str | None], Index] = {}
        self._kinds: set[str] = set()
        self._min_versions: dict[ObjectKey, int | _UnknownVersion] = {}
        self._secrets: dict[ObjectKey, bytes | _UnknownVersion] = {}  # JSON, with null for a missing Secret
        self._topic_users: dict[str, tuple[ObjectKey, ...]] = {}

    def add_index(self, kind: str, namespace: str | None) -> Index:
        """Return a new index for a watch to fill. The namespace None stands for the whole cluster."""
        self._kinds.add(kind)
        index = self._indices[kind, namespace] = Index()
        return index

    def is_synced(self, namespace: str) -> bool:
        """Return True if all watches of the namespace work, so that each change causes an event."""
        return all(index.is_synced for kind in self._kinds if (index := self._find_index(kind, namespace)))

    async def get(self, key: ObjectKey, fetch: Fetch, *, fresh: bool = False) -> JsonObject | None:
        """Return a store, a child or a Secret. It is at least as new as all finished reads and writes of it."""
        index = self._find_index(key.kind, key.namespace)
        if index is None or key.kind in LISTED_KINDS:
            return await fetch(key)
        if key.kind == "Secret":
            return await self._get_secret(key, fetch, fresh=fresh or not index.is_synced)
        if index.is_synced and not fresh:
            entry = max(index.find(key.namespace, key.name), default=None)
            if entry is None and key not in self._min_versions:
                return None
            min_version = self._min_versions.get(key, 0)
            if entry is not None and isinstance(min_version, int) and entry.version >= min_version:
                self._min_versions.pop(key, None)
                return entry.decode()
        return await self._fetch(key, fetch, index)

    def add_topic_user(self, namespace: str, name: str, topics: Iterable[str]) -> None:
        """Record that a store or one of its pods uses these topics, which are given by name or id.

        Nothing is ever removed, because the watch of the pods may not show the pods of a deleted store yet.
        """
        store = ObjectKey(constants.KIND, namespace, name)
        for topic in topics:
            if store not in (users := self._topic_users.get(topic, ())):
                self._topic_users[topic] = (*users, store)

    def find_stores(self, kind: str, namespace: str | None, topics: Collection[str]) -> list[ObjectKey] | None:
        """Return the stores of a served namespace that have had one of the topics; without topics, all its stores.

        Some of them may be gone. Return None unless the index of `kind`, stores or pods, is synced.
        """
        index = self._indices.get((kind, namespace))
        if index is None or not index.is_synced:
            return None
        if topics:
            keys = {key for topic in topics for key in self._topic_users.get(topic, ())}
        else:
            keys = {ObjectKey(constants.KIND, *key) for key in index.entries}
            keys |= {key for key in self._min_versions if key.kind == constants.KIND}
        return sorted(key for key in keys if namespace in (None, key.namespace))

    def list_labelled(self, kind: str, namespace: str, selector: str) -> Sequence[JsonObject] | None:
        """Return the pods or Jobs that match `selector` (`a=b,c=d`).

        Return None without a synced index, or if the selector names no store.
        """
        index, labels = self._find_index(kind, namespace), dict(term.split("=") for term in selector.split(","))
        if index is None or not index.is_synced or not (stores := list_stores(labels)):
            return None
        objects = (entry.decode() for entry in index.find(namespace, stores.pop()))
        return [each for each in objects if labels.items() <= parse_metadata(each).labels.items()]

    @contextmanager
    def writing(self, key: ObjectKey) -> Iterator[list[JsonObject]]:
        """Invalidate the object after a write. A failed or cancelled write counts too, because it may have happened.

        If the caller adds the response to the yielded list, reads use the index again once it has that version.
        """
        responses: list[JsonObject] = []
        try:
            yield responses
        finally:
            earlier = self._min_versions.get(key, 0)
            self.invalidate(key)
            if responses and isinstance(earlier, int) and key in self._min_versions:
                self._min_versions[key] = max(earlier, int(parse_metadata(responses[0]).resource_version))

    def invalidate(self, key: ObjectKey) -> None:
        """Make the next `get` of the object ask the API server."""
        self._secrets.pop(key, None)
        # Pods, Jobs and Secrets are not indexed by their name, so no `get` would ever remove their mark.
        if key.kind not in (*LISTED_KINDS, "Secret") and self._find_index(key.kind, key.namespace) is not None:
            self._min_versions[key] = _UnknownVersion()

    def invalidate_secrets(self) -> None:
        """Forget all Secrets, after their watch may have missed a change."""
        self._secrets.clear()

    def _find_index(self, kind: str, namespace: str | None) -> Index | None:
        return self._indices.get((kind, namespace)) or self._indices.get((kind, None))

    async def _fetch(self, key: ObjectKey, fetch: Fetch, index: Index) -> JsonObject | None:
        """Read the object from the API server, and note the version that the index must reach."""
        before = self._min_versions.get(key)
        body = await fetch(key)
        after = self._min_versions.get(key)
        if isinstance(after, _UnknownVersion) and after is not before:
            return body  # The response may be older than a write that has finished meanwhile.
        if body is not None:
            version = int(parse_metadata(body).resource_version)
            self._min_versions[key] = max(version, after) if isinstance(after, int) else version
        elif index.find(key.namespace, key.name):
            self.invalidate(key)
        elif after is before:
            self._min_versions.pop(key, None)
        return body

    async def _get_secret(self, key: ObjectKey, fetch: Fetch, *, fresh: bool) -> JsonObject | None:
        known = self._secrets.get(key)
        if isinstance(known, bytes) and not fresh:
            secret: JsonObject | None = msgspec.json.decode(known)
            return secret
        mark = self._secrets[key] = _UnknownVersion()
        secret = await fetch(key)
        if self._secrets.get(key) is mark:  # Otherwise the response may be older than a change.
            self._secrets[key] = msgspec.json.encode(secret)
        return secret
