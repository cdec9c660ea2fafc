"""`/v1/keys` shows levels, counts and matches, of the readable keys only."""

import base64
import random
from collections import Counter
from collections.abc import Iterable
from urllib.parse import quote

import pytest

from sharedlogkv_replica.core.access.authorization import Action, Caller
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.service.key_tree import PAGE_PREFIXES, PAGE_STEPS, STEP_KEYS, TreeQuery, scan_tree
from tests.support.eventually import eventually
from tests.support.replica.access import bearer, build_policy, build_user
from tests.support.replica.http import Service, serving

pytestmark = pytest.mark.asyncio


async def fill(service: Service, keys: Iterable[bytes]) -> None:
    service.broker.append(Entry(key, b"value") for key in keys)
    await eventually(lambda: service.replica.position == service.broker.end, timeout_seconds=60)


async def read_pages(service: Service, query: str, **headers: str) -> list[dict]:
    pages: list[dict] = []
    while not pages or "cursor" in pages[-1]:
        cursor = f"&cursor={pages[-1]['cursor']}" if pages else ""
        reply = await service.ask("GET", f"/v1/keys?{query}{cursor}", **headers)
        assert reply.status == 200, reply
        pages.append(reply.json)
    return pages


def summarize(pages: list[dict]) -> list[tuple[bytes, int | None]]:
    """Return each prefix with its count, and each key with None."""

    def read_name(item: dict) -> bytes:
        name = "prefix" if "count" in item else "key"
        return item[name].encode() if name in item else base64.b64decode(item[f"{name}Base64"])

    return [(read_name(item), item.get("count")) for page in pages for item in page["items"]]


@pytest.mark.parametrize("delimiter", [b"/", b"\xff", b"//"])
@pytest.mark.parametrize("prefix", [b"", b"a", b"a/", b"\xff"])
async def test_a_level_groups_the_keys_after_the_delimiter(prefix: bytes, delimiter: bytes) -> None:
    draw = random.Random(1)
    keys = {bytes(draw.choices(b"ab/0\xff", k=draw.randint(1, 5))) for _ in range(400)}
    parts = [key[len(prefix) :].partition(delimiter) for key in keys if key.startswith(prefix)]
    groups = Counter(prefix + head + delimiter for head, found, _ in parts if found)
    expected = dict.fromkeys(prefix + head for head, found, _ in parts if not found) | groups
    async with serving() as service:
        await fill(service, keys)
        pages = await read_pages(service, f"prefix={quote(prefix)}&delimiter={quote(delimiter)}&limit=7")
    assert summarize(pages) == sorted(expected.items())
    assert {page["count"] for page in pages} == {len(parts)}


async def test_a_key_has_its_version_size_and_lease_but_no_value() -> None:
    async with serving(write_mode=WriteMode.LEADER) as service:
        written = await service.ask("PUT", "/v1/kv/a?ttl=60", body=b"12345")
        (page,) = await read_pages(service, "limit=1")
    version = int(written.header("etag").strip('"'))
    assert page["items"] == [{"key": "a", "version": version, "sizeBytes": 5, "lease": written.header("slkv-lease")}]


async def test_the_work_of_a_page_is_bounded() -> None:
    count = PAGE_STEPS * STEP_KEYS + 10
    async with serving() as service:
        await fill(service, [*(b"%06d/x" % number for number in range(count)), b"z/Needle"])
        search = await read_pages(service, "contains=nEEDLE")
        level = await service.ask("GET", "/v1/keys?delimiter=/&limit=1000")
    assert [summarize([page]) for page in search] == [[], [(b"z/Needle", None)]]
    assert len(level.json["items"]) == PAGE_PREFIXES


async def test_hidden_keys_change_no_answer() -> None:
    rules = [{"prefix": prefix, "actions": ["read"]} for prefix in ("app/a/", "app/c", "top")]
    queries = ("delimiter=/&limit=1", "prefix=app/&delimiter=/", "contains=1&limit=1", "prefix=other/")
    async with serving(policy=build_policy(build_user("shop", rules=rules))) as service:

        async def read_all() -> list[list[dict]]:
            answers = [await read_pages(service, query, authorization=bearer("shop")) for query in queries]
            return [[page | {"revision": 0} for page in pages] for pages in answers]

        await fill(service, [b"app/a/1", b"app/a/2", b"app/c1", b"top"])
        before = await read_all()
        await fill(service, [b"a1", b"other/1", b"z1", *(b"app/b/%d" % number for number in range(2 * STEP_KEYS))])
        assert await read_all() == before
    assert summarize(before[0]) == [(b"app/", 3), (b"top", None)]


async def test_a_page_begins_again_if_the_rules_change_between_its_steps() -> None:
    async with serving() as service:
        await fill(service, (b"%03d/x" % number for number in range(100)))
        step = scan_tree(service.replica.store, TreeQuery(b"", b"", 100, b"/"), Caller("a", [(Action.READ, b"")]))
        assert isinstance(step, TreeQuery)
        restricted = Caller("a", [(Action.READ, b"001/"), (Action.READ, b"099/")])
        while isinstance(step, TreeQuery):
            step = scan_tree(service.replica.store, step, restricted)
    assert step.items == [(b"001/", 1), (b"099/", 1)]


@pytest.mark.parametrize(
    "query", ["delimiter=", "contains=", "delimiter=/&contains=a", "cursor=x", "cursor=5.YQ", "prefix=b&cursor=0.YQ"]
)
async def test_a_wrong_query_is_refused(query: str) -> None:
    async with serving() as service:
        assert (await service.ask("GET", f"/v1/keys?{query}")).problem == "bad-request"
