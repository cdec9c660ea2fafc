"""The variables that the client reads, and the types that it accepts beside the annotated ones."""

import os
from collections.abc import AsyncIterator
from decimal import Decimal
from pathlib import Path

import pytest
import pytest_asyncio
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from sharedlogkv.cli.connection import build_token_reader
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.client import BlockingStore, Compare, Put, Store
from sharedlogkv.inputs.store_access import read_store_access


@pytest_asyncio.fixture
async def echo_url(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[str]:
    """Yield the URL of a server at which each key has the request's credentials as its value. It is in SLKV_URL."""

    async def echo(request: web.BaseRequest) -> web.Response:
        return web.Response(text=request.headers.get("Authorization", ""), headers={"SLKV-Token": "a:1", "ETag": '"1"'})

    async with RawTestServer(echo) as server:
        monkeypatch.setattr(os, "environ", {"SLKV_URL": (url := str(server.make_url("/")))})
        yield url


async def read_credentials(store: Store) -> bytes:
    async with store:
        return (await store.get("key")).value


@pytest.mark.asyncio
async def test_the_variables_count_only_without_a_url(echo_url: str) -> None:
    os.environ.update(SLKV_TOKEN="one\n", SLKV_TOKEN_FILE="")
    assert await read_credentials(Store()) == await read_credentials(Store.from_environment()) == b"Bearer one"
    assert await read_credentials(Store(bearer_token="two")) == b"Bearer two"
    assert await read_credentials(Store(bearer_token="")) == await read_credentials(Store(bearer_token=False)) == b""
    os.environ.update(SLKV_CA_FILE="/no/file")
    assert await read_credentials(Store(echo_url)) == b""


@pytest.mark.asyncio
@pytest.mark.usefixtures("echo_url")
async def test_a_token_file_takes_precedence_and_is_followed(tmp_path: Path) -> None:
    os.environ.update(SLKV_TOKEN="text", SLKV_TOKEN_FILE=str(path := tmp_path / "token"))
    path.write_text("old\n")
    store = Store()
    path.write_text("new\n")
    assert await read_credentials(store) == b"Bearer new"


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"SLKV_URL": ""}, "URL is empty"),
        ({"SLKV_TOKEN": "two words"}, "SLKV_TOKEN must contain only the token"),
        ({"SLKV_TOKEN_FILE": "/no/token"}, "/no/token can't be read"),
        ({"SLKV_CA_FILE": "/no/ca"}, "/no/ca can't be read"),
        ({"SLKV_CERT_FILE": "/no/cert"}, "/no/cert can't be read"),
        ({"SLKV_KEY_FILE": "/no/key"}, "without cert_file"),
    ],
)
def test_a_wrong_variable_fails_at_once(variables: dict, message: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "environ", variables)
    with pytest.raises((OSError, ValueError), match=message):
        Store()


@pytest.mark.asyncio
async def test_a_text_may_have_several_urls_as_in_the_variable(echo_url: str) -> None:
    for urls in (f"{echo_url},{echo_url}", f" {echo_url}/, {echo_url},\n", [echo_url, echo_url]):
        assert await read_credentials(Store(urls, bearer_token="one")) == b"Bearer one"
    for client in (Store, BlockingStore):
        with pytest.raises(ValueError, match="at least one URL"):
            client(" , ")


def test_the_default_address_is_that_of_slkv_serve() -> None:
    assert read_store_access({}).list_urls() == ["http://127.0.0.1:8080"]


def test_a_token_file_that_disappears_later_does_not_end_a_command(tmp_path: Path) -> None:
    (path := tmp_path / "token").write_text("one")
    used, unused = build_token_reader(str(path)), build_token_reader(str(path))
    assert used() == "one"
    path.unlink()
    with pytest.raises(OSError, match="can't read the token"):
        used()
    with pytest.raises(CommandFailed, match="can't read the token"):
        unused()


@pytest.mark.asyncio
async def test_buffers_and_numbers_as_text_are_accepted(store: Store) -> None:
    first = await store.put(bytearray(b"key"), memoryview(b"one"), ttl_seconds="10m")
    await store.put(memoryview(b"key"), bytearray(b"two"), if_version=str(first.revision), lease=first.lease.encode())
    puts = (Put(bytearray(b"key"), memoryview(value)) for value in [b"three"])
    await store.transaction(if_=[Compare("key", value=bytearray(b"two"))], then=puts)
    assert (await store.get("key", revision=str(first.revision))).value == b"one"
    assert [item.value for item in await store.list(bytearray(b"k"))] == [b"three"]


@pytest.mark.asyncio
async def test_a_watch_continues_at_a_token_that_was_stored_as_a_value(store: Store) -> None:
    await store.put("jobs/a", "")
    written = await store.put("checkpoint", store.token)
    async with store.watch(None, key="checkpoint", after=(await store.get("checkpoint")).value) as watch:
        assert (await anext(watch)).revision == written.revision


@pytest.mark.asyncio
async def test_other_forms_that_worked_before_the_checks_are_accepted(store: Store) -> None:
    first = await store.put("key", "one", if_version=False, ttl_seconds=b"600")
    await store.put("key", "two", if_version=Decimal(first.revision))
    assert (await store.get("key", revision=b"%d" % first.revision)).value == b"one"
    assert [item.key for item in await store.list(None, start="k")] == ["key"]
    async with store.lock("job", value=None) as lock, store.mirror() as mirror:
        assert (mirror[lock.key], mirror.get(None, "default"), None in mirror) == (b"", "default", False)
