"""Requests and watches reach a fake API server in the same way: with proxies, server names and changing tokens."""

import asyncio
import base64
import contextlib
import datetime
import os
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace

import aiohttp
import pytest
import pytest_asyncio
import yaml
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from kubernetes.aio.config import incluster_config

from sharedlogkv_operator.clients import kube_connection
from sharedlogkv_operator.clients.kube import ApiServer
from sharedlogkv_operator.clients.kube_connection import create_watch_session, load_configuration
from sharedlogkv_operator.core.errors import ConfigError, KubeUnavailable
from sharedlogkv_operator.metrics import Metrics
from tests.support.certificates import create_authority, issue

pytestmark = pytest.mark.asyncio

Connect = Callable[[], contextlib.AbstractAsyncContextManager[Callable[[], Awaitable[object]]]]


@dataclass
class Site:
    """An API server and a proxy. The proxy leads only to this API server."""

    folder: Path
    patch: pytest.MonkeyPatch
    port: int = 0
    proxy_port: int = 0
    proxy_status: int = 200
    tunnels: list[str] = field(default_factory=list)
    tokens: list[str] = field(default_factory=list)
    connections: list[object] = field(default_factory=list)

    def use_kubeconfig(self, **cluster: str) -> None:
        cluster = {"server": f"https://127.0.0.1:{self.port}", "certificate-authority": "ca.crt", **cluster}
        document = {
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "clusters": [{"name": "c", "cluster": cluster}],
            "users": [{"name": "u", "user": {"token": "first"}}],
        }
        (self.folder / "kubeconfig").write_text(yaml.safe_dump(document))
        self.patch.setenv("KUBECONFIG", str(self.folder / "kubeconfig"))

    def use_service_account(self, host: str = "127.0.0.1") -> None:
        (self.folder / "token").write_text("first")
        self.patch.delenv("KUBECONFIG", raising=False)
        self.patch.setenv("KUBERNETES_SERVICE_HOST", host)
        self.patch.setenv("KUBERNETES_SERVICE_PORT", str(self.port))
        self.patch.setattr(incluster_config, "SERVICE_CERT_FILENAME", str(self.folder / "ca.crt"))
        for module in (incluster_config, kube_connection):
            self.patch.setattr(module, "SERVICE_TOKEN_FILENAME", str(self.folder / "token"))

    def pass_a_minute(self) -> None:
        """Set the library's clock to the time at which it reads the token's file again."""
        later = SimpleNamespace(now=lambda: datetime.datetime.now() + datetime.timedelta(seconds=61))  # noqa: DTZ005 -- as the library
        self.patch.setattr(incluster_config, "datetime", SimpleNamespace(datetime=later, timedelta=datetime.timedelta))

    async def answer(self, request: web.BaseRequest) -> web.Response:
        self.tokens.append(request.headers["Authorization"].split()[1])
        self.connections.append(request.transport)
        return web.json_response({"metadata": {}, "items": []})

    async def tunnel(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        self.tunnels.append((await from_client.readuntil(b"\r\n\r\n")).decode())
        to_client.write(f"HTTP/1.1 {self.proxy_status} X\r\nContent-Length: 0\r\n\r\n".encode())
        if self.proxy_status == 200:
            from_server, to_server = await asyncio.open_connection("127.0.0.1", self.port)
            await asyncio.gather(copy(from_client, to_server), copy(from_server, to_client))
        to_client.close()


async def copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    with contextlib.closing(target), contextlib.suppress(ConnectionError):
        while chunk := await source.read(1 << 16):
            target.write(chunk)


@pytest_asyncio.fixture
async def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    site, authority, context = Site(tmp_path, monkeypatch), create_authority(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    issue(authority, names=("127.0.0.1", "kubernetes")).load_into(context)
    (tmp_path / "ca.crt").write_text(authority.pem)
    server, tunnels = RawTestServer(site.answer), []
    await server.start_server(ssl=context)
    proxy = await asyncio.start_server(
        lambda *streams: tunnels.append(asyncio.create_task(site.tunnel(*streams))), "127.0.0.1", 0
    )
    site.port, site.proxy_port = server.port, proxy.sockets[0].getsockname()[1]
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HTTPS_PROXY", f"http://127.0.0.1:{site.proxy_port}")
    yield site
    proxy.close()
    await server.close()
    await asyncio.gather(*tunnels)


@contextlib.asynccontextmanager
async def connect_for_requests() -> AsyncIterator[Callable[[], Awaitable[object]]]:
    kube = ApiServer(await load_configuration(), metrics=Metrics())
    try:
        yield kube.is_crd_installed
    finally:
        await kube.close()


@contextlib.asynccontextmanager
async def connect_for_watches() -> AsyncIterator[Callable[[], Awaitable[object]]]:
    configuration = await load_configuration()

    async def get() -> object:
        async with session.get(configuration.host) as response:
            return await response.json()

    async with create_watch_session(configuration) as session:
        yield get


both_clients = pytest.mark.parametrize("connect", [connect_for_requests, connect_for_watches])


@both_clients
async def test_a_pod_reaches_the_api_server_directly(site: Site, connect: Connect) -> None:
    site.use_service_account()
    async with connect() as get:
        await get()
    assert (site.tokens, site.tunnels) == (["first"], [])


async def test_the_proxy_variables_count_only_with_a_kubeconfig_file(site: Site) -> None:
    site.use_service_account("10.96.0.1")
    assert (await load_configuration()).proxy is None
    site.use_kubeconfig(server="https://10.96.0.1")
    assert (await load_configuration()).proxy == f"http://127.0.0.1:{site.proxy_port}"
    site.patch.setenv("NO_PROXY", "10.96.0.0/12")
    assert (await load_configuration()).proxy is None


@both_clients
async def test_the_proxy_url_of_a_kubeconfig_file_outranks_the_variables(site: Site, connect: Connect) -> None:
    site.patch.setenv("NO_PROXY", "*")
    site.use_kubeconfig(**{"proxy-url": f"http://me:secret@127.0.0.1:{site.proxy_port}"})
    async with connect() as get:
        await get()
    [tunnel] = site.tunnels
    assert tunnel.startswith(f"CONNECT 127.0.0.1:{site.port} ")
    assert f"Proxy-Authorization: Basic {base64.b64encode(b'me:secret').decode()}" in tunnel
    assert "first" not in tunnel
    assert site.tokens == ["first"]


@both_clients
async def test_a_refusal_of_the_proxy_is_a_passing_fault_without_the_password(site: Site, connect: Connect) -> None:
    site.proxy_status = 407
    site.use_kubeconfig(**{"proxy-url": f"http://me:secret@127.0.0.1:{site.proxy_port}"})
    async with connect() as get:
        with pytest.raises(
            (KubeUnavailable, aiohttp.ClientConnectionError), match=r"the proxy http://127.0.0.1:\d+ answers 407$"
        ):
            await get()


@pytest.mark.parametrize("url", ["socks5://me:secret@127.0.0.1:1080", "http://me:secret@:x"])
async def test_an_unusable_proxy_is_reported_without_the_password(site: Site, url: str) -> None:
    site.use_kubeconfig(**{"proxy-url": url})
    with pytest.raises(ConfigError, match="correct proxy-url") as caught:
        await load_configuration()
    assert "secret" not in str(caught.value)


@both_clients
async def test_the_certificate_must_have_the_tls_server_name(site: Site, connect: Connect) -> None:
    site.use_kubeconfig(**{"tls-server-name": "kubernetes"})
    async with connect() as get:
        await get()
    site.use_kubeconfig(**{"tls-server-name": "another"})
    async with connect() as get:
        with pytest.raises((KubeUnavailable, aiohttp.ClientConnectionError), match="not valid for 'another'"):
            await get()


@both_clients
async def test_a_new_token_of_the_service_account_is_used_before_the_old_one_is_refused(
    site: Site, connect: Connect
) -> None:
    site.use_service_account()
    async with connect() as get:
        await get()
        (site.folder / "token").write_text("second")
        site.pass_a_minute()
        await get()
    assert site.tokens == ["first", "second"]


async def test_a_watch_keeps_its_token_if_the_file_is_missing(site: Site) -> None:
    site.use_service_account()
    async with connect_for_watches() as get:
        (site.folder / "token").unlink()
        site.pass_a_minute()
        await get()
    assert site.tokens == ["first"]


async def test_the_lease_has_a_connection_of_its_own(site: Site) -> None:
    site.use_kubeconfig()
    kube = ApiServer(await load_configuration(), metrics=Metrics())
    await kube.is_crd_installed()
    await kube.get_lease("ops", "operator")
    await kube.write_lease({"metadata": {"namespace": "ops", "name": "operator"}})
    await kube.close()
    other, reading, writing = site.connections
    assert reading is writing is not other
