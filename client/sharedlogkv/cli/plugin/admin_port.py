"""Reaches the admin ports of a store's pods through `kubectl port-forward`."""

import asyncio
from collections.abc import Sequence
from typing import Final

import aiohttp
import msgspec

from sharedlogkv.api.names import ADMIN_PORT
from sharedlogkv.api.status import ReplicaStatus
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.discovery import Credentials, StoreResource
from sharedlogkv.cli.plugin.kubectl import LOOPBACK
from sharedlogkv.inputs.files import UnusableFile, create_client_context, read_file
from sharedlogkv.inputs.typed import parse_path

CONCURRENT_FORWARDS: Final = 8
"""Each replica needs its own kubectl process, and a store may have 100 replicas."""


async def fetch_statuses(
    store: StoreResource, pods: Sequence[str], credentials: Credentials, *, after_post: str | None = None
) -> tuple[dict[str, ReplicaStatus], dict[str, CommandFailed]]:
    """Return the `/status` of each pod that answers, and the errors of the other pods.

    Each pod first gets a POST to the path `after_post`. Raises `CommandFailed` if all pods deny the access.
    """
    statuses: dict[str, ReplicaStatus] = {}
    errors: dict[str, CommandFailed] = {}
    forward_slots = asyncio.Semaphore(CONCURRENT_FORWARDS)

    async def fetch(pod: str) -> None:
        try:
            async with forward_slots:
                statuses[pod] = await _fetch_status(store, pod, credentials, after_post)
        except CommandFailed as error:
            errors[pod] = error

    await asyncio.gather(*map(fetch, pods))
    if errors and not statuses and all(error.status is ExitStatus.ACCESS_DENIED for error in errors.values()):
        raise errors[pods[0]]
    return statuses, errors


async def _fetch_status(
    store: StoreResource, pod: str, credentials: Credentials, after_post: str | None
) -> ReplicaStatus:
    headers = {"Authorization": f"Bearer {credentials.read_token()}"} if credentials.read_token else {}
    timeout = aiohttp.ClientTimeout(total=store.kubectl.timeout_seconds)
    try:
        tls = create_client_context(read_file(parse_path(credentials.ca_file)) if credentials.ca_file else None)
        async with (
            store.kubectl.forward(pod, ADMIN_PORT) as forward,
            aiohttp.ClientSession(
                f"https://{LOOPBACK}:{forward.port}", headers=headers, timeout=timeout, raise_for_status=_check
            ) as session,
        ):
            if after_post is not None:
                async with session.post(after_post, ssl=tls, server_hostname=store.server_name) as response:
                    await response.read()
            async with session.get("/status", ssl=tls, server_hostname=store.server_name) as response:
                return msgspec.json.decode(await response.read(), type=ReplicaStatus)
    except UnusableFile as error:
        raise CommandFailed(str(error)) from error
    except (aiohttp.ClientError, OSError, ValueError, msgspec.DecodeError) as error:
        raise CommandFailed(f"no answer from port {ADMIN_PORT}: {str(error) or 'timeout'}") from error


async def _check(response: aiohttp.ClientResponse) -> None:
    if response.status not in (200, 202):
        status = ExitStatus.ACCESS_DENIED if response.status in (401, 403) else ExitStatus.FAILED
        raise CommandFailed(f"status {response.status}: {(await response.json()).get('detail')}", status)
