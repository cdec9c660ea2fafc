"""The cache with an index that lags behind the API server."""

import contextlib

import pytest

from sharedlogkv_operator.clients.cache import Cache, Entry, ObjectKey
from sharedlogkv_operator.core.constants import KIND
from sharedlogkv_operator.core.errors import KubeUnavailable
from sharedlogkv_operator.core.json_fields import JsonObject

pytestmark = pytest.mark.asyncio

STORE = ObjectKey(KIND, "demo", "store")
SECRET = ObjectKey("Secret", "demo", "login")


def build_store(version: int) -> JsonObject:
    return {"metadata": {"namespace": "demo", "name": "store", "resourceVersion": str(version)}}


class Cluster:
    """An API server with one store, and a cache that sees changes only after `sync`."""

    def __init__(self) -> None:
        self.version: int | None = 9
        self.requests: list[ObjectKey] = []
        self.cache = Cache()
        self.secrets = self.cache.add_index("Secret", None)
        self.secrets.is_watching = True
        self.index = self.cache.add_index(KIND, None)
        self.index.is_watching = True
        self.sync()

    def sync(self) -> None:
        self.index.clear()
        if self.version is not None:
            self.index.put(KIND, build_store(self.version))

    def write(self, version: int | None) -> None:
        with self.cache.writing(STORE):
            self.version = version

    async def fetch(self, key: ObjectKey) -> JsonObject | None:
        self.requests.append(key)
        return None if self.version is None else build_store(self.version)

    async def list_stores(self) -> list[JsonObject] | None:
        keys = self.cache.find_stores(KIND, None, ())
        return None if keys is None else [store for key in keys if (store := await self.get(key))]

    async def get(self, key: ObjectKey = STORE, *, fresh: bool = False) -> JsonObject | None:
        return await self.cache.get(key, self.fetch, fresh=fresh)


async def test_a_synced_index_answers_without_a_request() -> None:
    cluster = Cluster()
    assert await cluster.get() == build_store(9)
    assert await cluster.get(STORE._replace(name="absent")) is None
    assert await cluster.list_stores() == [build_store(9)]
    assert cluster.requests == []


async def test_an_incomplete_index_does_not_answer() -> None:
    cluster = Cluster()
    cluster.index.clear()
    cluster.index.unindexed_uids.add("uid")
    assert await cluster.get() == build_store(9)
    assert await cluster.list_stores() is None


@pytest.mark.parametrize(("old", "new"), [(9, 10), (None, 10), (9, None)], ids=["change", "creation", "deletion"])
async def test_reads_show_a_write_before_the_index_does(old: int | None, new: int | None) -> None:
    cluster = Cluster()
    cluster.version = old
    cluster.sync()
    cluster.write(new)
    store = build_store(new) if new else None
    for _ in range(2):
        assert await cluster.get() == store
        assert await cluster.list_stores() == ([store] if store else [])
    cluster.sync()
    await cluster.get()
    cluster.requests.clear()
    assert await cluster.get() == store
    assert cluster.requests == []


@pytest.mark.parametrize("is_indexed", [False, True])
async def test_the_response_to_a_write_saves_the_request_once_the_index_has_its_version(is_indexed: bool) -> None:
    cluster = Cluster()
    with cluster.cache.writing(STORE) as responses:
        cluster.version = 10
        responses.append(build_store(10))
    if is_indexed:
        cluster.sync()
    assert await cluster.get() == build_store(10)
    assert cluster.requests == ([] if is_indexed else [STORE])


async def test_the_response_to_a_write_does_not_hide_a_later_write_without_one() -> None:
    cluster = Cluster()
    with cluster.cache.writing(STORE) as responses:
        cluster.version = 10
        cluster.sync()
        cluster.write(11)
        responses.append(build_store(10))
    assert await cluster.get() == build_store(11)


async def test_reads_show_a_write_that_lost_its_response() -> None:
    cluster = Cluster()
    with contextlib.suppress(KubeUnavailable), cluster.cache.writing(STORE):
        cluster.version = 10
        raise KubeUnavailable("no answer")
    assert await cluster.get() == build_store(10)


@pytest.mark.parametrize("is_read_meanwhile", [False, True])
async def test_a_slow_read_does_not_hide_a_later_write(is_read_meanwhile: bool) -> None:
    cluster = Cluster()

    async def fetch_slowly(key: ObjectKey) -> JsonObject | None:
        response = await cluster.fetch(key)
        cluster.write(10)
        if is_read_meanwhile:
            await cluster.get()
        return response

    await cluster.cache.get(STORE, fetch_slowly, fresh=True)
    assert await cluster.get() == build_store(10)


async def test_no_read_is_older_than_an_earlier_fresh_read() -> None:
    cluster = Cluster()
    cluster.version = 10
    assert await cluster.get() == build_store(9)
    assert await cluster.get(fresh=True) == build_store(10)
    assert await cluster.get() == build_store(10)


@pytest.mark.parametrize("version", [9, None])
async def test_a_secret_is_remembered_while_its_watch_works(version: int | None) -> None:
    cluster = Cluster()
    cluster.version = version
    assert await cluster.get(SECRET) == await cluster.get(SECRET)
    assert cluster.requests == [SECRET]
    cluster.secrets.is_watching, cluster.version = False, 10
    assert await cluster.get(SECRET) == build_store(10)


async def test_a_slow_read_does_not_hide_the_change_of_a_secret() -> None:
    cluster = Cluster()

    async def fetch_slowly(key: ObjectKey) -> JsonObject | None:
        response = await cluster.fetch(key)
        cluster.version = 10
        cluster.cache.invalidate(key)
        return response

    await cluster.cache.get(SECRET, fetch_slowly)
    assert await cluster.get(SECRET) == build_store(10)


async def test_a_secret_is_read_again_on_demand_and_after_a_write() -> None:
    cluster, key = Cluster(), SECRET
    await cluster.get(key)
    cluster.version = 10
    assert await cluster.get(key, fresh=True) == build_store(10)
    with cluster.cache.writing(key):
        cluster.version = 11
    assert await cluster.get(key) == build_store(11)


async def test_the_clones_of_a_store_are_found_without_decoding_other_jobs(monkeypatch: pytest.MonkeyPatch) -> None:
    cache, decoded, decode = Cache(), list[Entry](), Entry.decode
    index = cache.add_index("Job", None)
    index.is_watching = True
    for store, source in (("copy", "store"), ("other", "third")):
        labels = {"sharedlog.dev/store": store, "sharedlog.dev/source": source}
        metadata = {"namespace": "demo", "name": store, "uid": store, "resourceVersion": "1", "labels": labels}
        index.put("Job", {"metadata": metadata})
    monkeypatch.setattr(Entry, "decode", lambda entry: decoded.append(entry) or decode(entry))
    for selector in ("sharedlog.dev/source=store", "sharedlog.dev/store=copy"):
        assert [job["metadata"]["name"] for job in cache.list_labelled("Job", "demo", selector)] == ["copy"]
    assert len(decoded) == 2
    index.remove("copy")
    assert cache.list_labelled("Job", "demo", "sharedlog.dev/source=store") == []
