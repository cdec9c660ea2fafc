"""Runs one store with real replicas, and records the pages of their admin port for the played replicas."""

import asyncio
import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.bench.operator.fleet import Fleet
from tests.bench.operator.process import run_operator
from tests.support.background import in_background
from tests.support.cluster.kubectl import ADMIN_PORT, DATA_PORT
from tests.support.cluster.kubernetes import KubeApi, unique, until
from tests.support.cluster.local_pods import local_pods, read_admin_credentials
from tests.support.credentials import Credentials
from tests.support.replica.client import ReplicaClient

_PAGES: Final = ("/status", "/metrics", "/readyz", "/livez")
_KEYS: Final = 100


@dataclass(frozen=True, slots=True)
class Page:
    """A response of the admin port. `headers` has no `Content-Length`."""

    headers: dict[str, str]
    body: str


@dataclass(frozen=True, slots=True)
class Sample:
    """The pages of the leader and of a follower, by path."""

    leader: dict[str, Page]
    follower: dict[str, Page]


async def take_sample(api: KubeApi, kafka: str, operator_command: Sequence[str], folder: Path) -> Sample:
    """Create a store, write some keys, record its pages, and delete it. `folder` gets the logs."""
    namespace = unique("sample")
    fleet = Fleet(api, kafka, namespace)
    await fleet.open()
    async with (
        in_background(fleet.watch_stores),
        run_operator([*operator_command, f"--namespace={namespace}"], folder / "sample-operator.log") as operator,
        local_pods(api, namespace, folder),
    ):
        (name,) = await fleet.grow(1, operator)
        credentials = await read_admin_credentials(api, namespace, name)
        addresses = [pod["status"]["podIP"] for pod in await api.list("Pod", namespace)]
        await asyncio.to_thread(_write_keys, addresses[0], credentials)

        async def read_roles() -> dict[str, dict[str, Page]] | None:
            pages = [await asyncio.to_thread(_read_pages, address, credentials) for address in addresses]
            roles = {json.loads(each["/status"].body)["leader"]["role"]: each for each in pages}
            return roles if roles.keys() == {"leader", "follower"} else None

        roles = await until(read_roles, what="a leader and its followers")
        await fleet.delete([name], operator)
    return Sample(roles["leader"], roles["follower"])


def _write_keys(address: str, credentials: Credentials) -> None:
    with ReplicaClient(address, DATA_PORT, credentials) as client:
        for number in range(_KEYS):
            reply = client.put(b"key-%d" % number, bytes(100))
            assert reply.status < 300, reply


def _read_pages(address: str, credentials: Credentials) -> dict[str, Page]:
    with ReplicaClient(address, ADMIN_PORT, credentials) as client:
        replies = {path: client.request("GET", path) for path in _PAGES}
    assert {reply.status for reply in replies.values()} == {200}, replies
    return {
        path: Page({k: v for k, v in reply.headers.items() if k.lower() != "content-length"}, reply.body.decode())
        for path, reply in replies.items()
    }
