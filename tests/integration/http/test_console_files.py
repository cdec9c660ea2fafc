"""The data port serves the console's files, describes caller and replica, and accepts its own origin."""

import pytest

from sharedlogkv_replica.http_api import console
from sharedlogkv_replica.log.open import name_log
from tests.support.replica.access import bearer, build_policy, build_user
from tests.support.replica.http import serving

pytestmark = pytest.mark.asyncio
POLICY = build_policy(build_user("shop", "read", "write", prefix="shop/"), build_user("monitor", "monitor"))


async def test_the_page_has_a_strict_policy_and_is_revalidated() -> None:
    async with serving(policy=POLICY, ready=False) as service:
        page = await service.ask("GET", "/ui/")
        again = await service.ask("GET", "/ui/", if_none_match=page.header("etag"))
        redirects = [await service.ask("GET", path) for path in ("/ui", "/")]
    assert (page.status, page.header("content-type"), again.status) == (200, "text/html; charset=utf-8", 304)
    assert page.header("content-security-policy").startswith("default-src 'none'; script-src 'self';")
    assert "unsafe" not in page.header("content-security-policy")
    assert [(each.status, each.header("location")) for each in redirects] == [(308, "ui/"), (307, "ui/")]


@pytest.mark.parametrize("path", ["/ui/missing.js", "/ui/../openapi.yaml", "/ui/..%2Fapp.py", "/ui/index.html/"])
async def test_only_the_files_of_the_console_are_served(path: str) -> None:
    async with serving() as service:
        assert (await service.ask("GET", path)).problem == "no-such-path"


@pytest.mark.parametrize(("record", "cause"), [('{"problem": "no route"}', b"no route"), (None, b"has not run")])
async def test_without_its_libraries_the_page_names_cause_and_remedy(tmp_path, monkeypatch, record, cause) -> None:
    if record:
        (tmp_path / "record.json").write_text(record)
    monkeypatch.setattr(console, "_LIBRARIES", tmp_path)
    async with serving() as service:
        page, keys = await service.ask("GET", "/ui/"), await service.ask("GET", "/v1/kv")
    assert (page.status, keys.status) == (404, 200)
    assert cause in page.body
    assert b"NPM_CONFIG_REGISTRY" in page.body


async def test_a_replica_that_is_not_ready_describes_the_caller_and_itself() -> None:
    async with serving(policy=POLICY, ready=False) as service:
        caller = await service.ask("GET", "/v1/whoami", authorization=bearer("shop"))
        status = await service.ask("GET", "/v1/status", authorization=bearer("monitor"))
    shop = [{"start": "shop/", "end": "shop0"}]
    store = {"writeMode": "Leaderless", "valueLimitBytes": 1 << 20, "store": "memory"}
    assert caller.json == {"user": "shop", "read": shop, "write": shop, "monitor": False, **store}
    assert (status.json["name"], status.json["ready"]) == ("test-0", False)


async def test_a_store_has_the_name_of_its_owner_or_else_of_its_log() -> None:
    async with serving(owner="east/shop/settings") as service:
        assert (await service.ask("GET", "/v1/whoami")).json["store"] == "east/shop/settings"
    urls = "kafka://a:9092,b/settings", "file:///data/my%20shop.slkv"
    assert [name_log(url) for url in urls] == ["settings", "my shop.slkv"]


@pytest.mark.parametrize(
    ("origin", "host", "site", "with_token", "if_open"),
    [
        ("http://127.0.0.1:8080", "127.0.0.1:8080", "same-origin", 204, 204),
        ("http://localhost:8080", "localhost:8080", None, 204, 204),
        ("http://[::1]:8080", "[::1]:8080", None, 204, 204),
        ("https://store.example", "behind-a-proxy", "same-origin", 204, 204),
        ("http://store.example", "store.example", None, 204, 403),  # may be DNS rebinding
        ("http://127.0.0.1.example", "127.0.0.1.example", "same-origin", 204, 403),
        ("http://localhost:3000", "localhost:8080", None, 403, 403),
        ("http://localhost:3000", "localhost:8080", "same-site", 403, 403),
        ("http://store.example", "store.example", "cross-site", 403, 403),  # a page without TLS calls the port with TLS
        ("null", "localhost", "same-origin", 403, 403),
    ],
)
async def test_only_the_own_origin_may_write(origin, host, site, with_token, if_open) -> None:
    head = f"PUT /v1/kv/shop/a HTTP/1.1\r\nHost: {host}\r\nOrigin: {origin}\r\nAuthorization: {bearer('shop')}\r\n"
    head += f"Sec-Fetch-Site: {site}\r\n" if site else ""
    for policy, has_console, status in ((POLICY, True, with_token), (None, True, if_open), (POLICY, False, 403)):
        async with serving(policy=policy, console=has_console) as service:
            client = await service.connect()
            await client.send(f"{head}Content-Length: 0\r\n\r\n".encode())
            reply = await client.reply()
        assert (reply.status, reply.header("access-control-allow-origin")) == (status, None)
