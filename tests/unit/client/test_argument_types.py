"""The client refuses wrong types before it sends anything. The store here is never opened, so it can't send."""

import inspect
import uuid
from datetime import timedelta
from pathlib import Path

import pytest

from sharedlogkv.client import Compare, Delete, Get, Item, Lease, Put, Store

URL = "http://127.0.0.1:1"
LEASE = Lease("00000000000000ab", 60)

MISTAKES = [
    (lambda s: s.put("k", {"s3cret": 1}), r"value must be str or bytes, not dict; use json\.dumps"),
    (lambda s: s.put("k", True), 'not bool; write a flag as "on"'),
    (lambda s: s.put("k", 5), r"not int; .* str\(value\)"),
    (lambda s: s.put("k", ["s3cret"]), "not list"),
    (lambda s: s.put(Path("k"), "v"), "key must be str or bytes"),
    (lambda s: s.put("k", "v", if_version=True), "if_version must be int, not bool"),
    (lambda s: s.put("k", "v", if_version="0"), "if_version must be int, not str"),
    (lambda s: s.put("k", "v", if_version=Item("k", b"s3cret", 1)), r"pass its `\.version`"),
    (lambda s: s.put("k", "v", lease=LEASE), r"pass `lease\.id`"),
    (lambda s: s.put("k", "v", ttl_seconds=1.5), "give whole seconds"),
    (lambda s: s.put("k", "v", ttl_seconds=timedelta(minutes=1)), "not timedelta"),
    (lambda s: s.put("k", "v", ttl_seconds="soon"), "ttl_seconds must be int"),
    (lambda s: s.get(5), "key must be"),
    (lambda s: s.get("k", revision=1.5), "revision must be"),
    (lambda s: s.get("k", consistency=True), "consistency must be"),
    (lambda s: s.get("k", max_lag_seconds="1"), "max_lag_seconds must be"),
    (lambda s: s.delete(None), "key must be"),
    (lambda s: s.delete("k", if_version=1.5), "if_version must be"),
    (lambda s: s.delete_in_parts(None), 'prefix must be .* "" means all keys'),
    (lambda s: s.delete_in_parts("p", on_progress=True), "on_progress must be a function"),
    (lambda s: s.list(["a", "b"]), "prefix must be"),
    (lambda s: s.list(start=1.5), "start must be"),
    (lambda s: s.list(end=True), "end must be"),
    (lambda s: s.list(limit="5"), "limit must be"),
    (lambda s: s.list(limit=float("inf")), "limit must be"),
    (lambda s: s.transaction(then=Put("k", "v")), "put it in brackets"),
    (lambda s: s.transaction(then=[("k", "s3cret")]), r"then\[0\] must be Put or Delete or Get, not tuple"),
    (lambda s: s.transaction(then={"k": "v"}), r"then\[0\] must be"),
    (lambda s: s.transaction(if_=[Get("k")]), r"if_\[0\] must be Compare"),
    (lambda s: s.transaction(if_=None), "if_ must be a list"),
    (lambda s: s.transaction(else_=[Compare("k", exists=True)]), r"else_\[0\] must be"),
    (lambda _: Put("k", None), r"Put\.value must be"),
    (lambda _: Put(1, "v"), r"Put\.key must be"),
    (lambda _: Put("k", "v", lease=LEASE), r"Put\.lease must be"),
    (lambda _: Put("k", "v", ttl_seconds=True), r"Put\.ttl_seconds must be"),
    (lambda _: Delete("", prefix=uuid.UUID(int=7)), r"Delete\.prefix must be True or False"),
    (lambda _: Delete("", prefix="users/"), r"Delete\.prefix must be True or False"),
    (lambda _: Delete("", prefix=["users/"]), r"Delete\.prefix must be True or False"),
    (lambda _: Delete("users", prefix="false"), r"Delete\.prefix must be True or False"),
    (lambda _: Delete(None, prefix=True), r"Delete\.key must be"),
    (lambda _: Get(1), r"Get\.key must be"),
    (lambda _: Compare("k", value=0), r"Compare\.value must be"),
    (lambda _: Compare("k", version=True), r"Compare\.version must be"),
    (lambda _: Compare("k", exists="no"), r"Compare\.exists must be"),
    (lambda _: Compare("k", lease=LEASE), r"Compare\.lease must be"),
    (lambda s: s.watch(1.5), "prefix must be"),
    (lambda s: s.watch(key=1), "key must be"),
    (lambda s: s.watch(after=1.5), "after must be"),
    (lambda s: s.watch(progress_seconds="5"), "progress_seconds must be"),
    (lambda s: s.mirror(None), "prefix must be"),
    (lambda s: s.mirror(decode="utf-8"), "decode must be a function"),
    (lambda s: s.mirror(decode=bool), "is_on"),
    (lambda s: s.mirror(on_change=[]), "on_change must be a function"),
    (lambda s: s.mirror(on_change=lambda key, value: None), r"is called as on_change\(changes\)"),
    (lambda s: s.mirror().wait(None), "state must be"),
    (lambda s: s.observe(5), "token must be str"),
    (lambda s: s.leases.grant(None), "ttl_seconds must be"),
    (lambda s: s.leases.hold(1.5).__aenter__(), "ttl_seconds must be"),
    (lambda s: s.leases.get(LEASE), "lease_id must be"),
    (lambda s: s.leases.revoke(LEASE), "lease_id must be"),
    (lambda s: s.leases.keep_alive(1), "lease_id must be"),
    (lambda s: anext(s.leases.renewals(LEASE)), "lease_id must be"),
    (lambda s: s.lock(1), "name must be"),
    (lambda s: s.lock("l", value=1).__aenter__(), "value must be"),
    (lambda s: s.lock("l", timeout_seconds="1").__aenter__(), "timeout_seconds must be"),
    (lambda s: s.election(None), "name must be"),
    (lambda s: s.election("e").campaign({"a": 1}).__aenter__(), "value must be"),
    (lambda _: Store(8080), "urls must be"),
    (lambda _: Store([URL, None]), r"urls\[1\] must be"),
    (lambda _: Store(URL, bearer_token=b"s3cret"), "bearer_token must be"),
    (lambda _: Store(URL, ca=Path("ca.crt")), "ca must be"),
    (lambda _: Store(URL, timeout_seconds=None), "timeout_seconds must be"),
]


@pytest.mark.asyncio
@pytest.mark.parametrize(("mistake", "message"), MISTAKES)
async def test_a_wrong_type_is_named_without_its_value(mistake, message: str) -> None:
    async def make_mistake() -> None:
        if inspect.isawaitable(result := mistake(Store(URL))):
            await result

    with pytest.raises(TypeError, match=message) as caught:
        await make_mistake()
    assert "s3cret" not in str(caught.value)


@pytest.mark.parametrize("create", [lambda store: store, Store.mirror, Store.watch])
def test_a_plain_with_says_what_to_use(create) -> None:
    with pytest.raises(TypeError, match=r"`async with.*BlockingStore"), create(Store(URL)):
        pass


@pytest.mark.parametrize(
    "read",
    [
        *(len, bool, list, dict, iter),
        lambda mirror: mirror.get("dark", b"default"),
        lambda mirror: "dark" in mirror,
        lambda mirror: mirror == {},
        lambda mirror: list(mirror.items()),
        lambda mirror: list(mirror.values()),
        lambda mirror: mirror.copy(),
        lambda mirror: mirror.is_on("dark"),
        lambda mirror: mirror.revision,
    ],
)
def test_a_mirror_that_is_not_loaded_warns_once(read, caplog) -> None:
    mirror = Store(URL).mirror("flags/")
    read(mirror)
    read(mirror)
    [warning] = caplog.messages
    assert "'flags/' is not loaded" in warning
