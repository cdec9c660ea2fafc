"""The API client with namespaces that refuse access, and with expired tokens."""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from contextlib import asynccontextmanager

import pytest
from aiohttp import web
from kubernetes.aio.client import Configuration

from sharedlogkv_operator.clients.kube import ApiServer
from sharedlogkv_operator.clients.kube_connection import load_configuration
from sharedlogkv_operator.core.errors import ConfigError, KubeRefused, KubeUnavailable
from sharedlogkv_operator.metrics import Metrics

pytestmark = pytest.mark.asyncio

PATH = "/apis/sharedlog.dev/v1alpha1/namespaces/{namespace}/sharedlogkvs"


@asynccontextmanager
async def serving(
    *namespaces: str,
    refusing: Collection[str] = (),
    installed: bool = True,
    token: str | None = None,
    reload: Callable[[], Awaitable[Configuration]] | None = None,
) -> AsyncIterator[ApiServer]:
    """Yield a client of a fake API server that has one store in each namespace.

    If `token` is set, the server requires it. The client starts without a token.
    """

    async def answer(request: web.Request) -> web.Response:
        namespace = request.match_info["namespace"]
        if token not in (None, request.headers.get("Authorization")):
            return web.json_response({"message": "Unauthorized"}, status=401)
        if namespace in refusing:
            return web.json_response({"message": f"forbidden in {namespace}"}, status=403)
        if not installed:
            return web.json_response({"message": "not found"}, status=404)
        return web.json_response({"metadata": {}, "items": [{"metadata": {"name": namespace}}]})

    async def name_cluster(request: web.Request) -> web.Response:
        if request.match_info["namespace"] in refusing:
            return web.json_response({"message": "forbidden in kube-system"}, status=403)
        return web.json_response({"metadata": {"name": "kube-system", "uid": "uid-1"}})

    async def issue_token(request: web.Request) -> web.Response:
        return web.json_response({"status": {"token": "{namespace} {name}".format_map(request.match_info)}})

    application = web.Application()
    application.router.add_post("/api/v1/namespaces/{namespace}/serviceaccounts/{name}/token", issue_token)
    application.router.add_get(PATH, answer)
    application.router.add_get("/api/v1/namespaces/{namespace}", name_cluster)
    runner = web.AppRunner(application)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    host, port = runner.addresses[0][:2]
    configuration = Configuration(host=f"http://{host}:{port}")
    client = ApiServer(configuration, metrics=Metrics(), namespaces=namespaces, reload=reload)
    try:
        yield client
    finally:
        await client.close()
        await runner.cleanup()


async def list_names(client: ApiServer, *, require_all: bool = False) -> list[object]:
    return [item["metadata"]["name"] for item in await client.list_resources(require_all=require_all)]  # type: ignore[index] # as served


async def test_a_list_skips_a_namespace_that_refuses_access() -> None:
    async with serving("a", "b", "c", refusing={"b"}) as client:
        assert await list_names(client) == ["a", "c"]


async def test_a_complete_list_fails_if_one_namespace_refuses_access() -> None:
    async with serving("a", "b", "c", refusing={"b"}) as client:
        with pytest.raises(KubeRefused, match="forbidden in b"):
            await list_names(client, require_all=True)
    async with serving("a", "b") as client:
        assert await list_names(client, require_all=True) == ["a", "b"]


async def test_a_list_fails_if_all_namespaces_refuse_access() -> None:
    async with serving("a", "b", refusing={"a", "b"}) as client:
        with pytest.raises(KubeRefused, match="forbidden in a"):
            await list_names(client)


@pytest.mark.parametrize("failures", [0, 1])
async def test_credentials_are_read_again_after_a_refused_token(
    failures: int,
) -> None:
    readings = iter([ConfigError("no way to log in to Kubernetes: half a file")] * failures)

    async def reload() -> Configuration:
        for error in readings:
            raise error
        return Configuration(api_key={"BearerToken": "Bearer new"})

    async with serving("a", token="Bearer new", reload=reload) as client:
        for _ in range(1 + failures):
            with pytest.raises(KubeUnavailable, match="Unauthorized"):
                await list_names(client)
        assert await list_names(client) == ["a"]


async def test_the_crd_is_looked_for_in_the_first_namespace_that_does_not_refuse() -> None:
    async with serving("a", "b", refusing={"a"}) as client:
        assert await client.is_crd_installed()
    async with serving("a", "b", refusing={"a"}, installed=False) as client:
        assert not await client.is_crd_installed()
    async with serving("a", "b", refusing={"a", "b"}) as client:
        with pytest.raises(KubeRefused, match="forbidden in a"):
            await client.is_crd_installed()


async def test_the_default_cluster_name_is_the_uid_of_kube_system() -> None:
    async with serving("a") as client:
        assert await client.get_cluster_name() == "uid-1"
    async with serving("a", refusing={"kube-system"}) as client:
        with pytest.raises(KubeRefused, match=r"set the operator's clusterName.*forbidden in kube-system"):
            await client.get_cluster_name()


@pytest.mark.asyncio
async def test_a_missing_kubeconfig_file_is_not_called_invalid(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "missing"))
    with pytest.raises(ConfigError, match=f"there is no kubeconfig file {tmp_path}/missing"):
        await load_configuration()


@pytest.mark.parametrize("name", ["../../b/serviceaccounts/store", "./store", "store/token?", "st%6Fre", "..", ""])
async def test_a_name_cannot_lead_to_another_object(name: str) -> None:
    async with serving("a") as client:
        assert await client.request_token("a", "store", "kafka", lifetime_seconds=600) == "a store"
        with pytest.raises(KubeRefused, match="is not a valid name"):
            await client.request_token("a", name, "kafka", lifetime_seconds=600)
