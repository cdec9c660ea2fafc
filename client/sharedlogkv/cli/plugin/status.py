"""`kubectl slkv status`: collects the state of a store. Unreadable parts are listed under "Not shown"."""

import asyncio
import shutil
import sys
from argparse import Namespace
from collections.abc import Awaitable, Sequence
from datetime import UTC, datetime
from typing import Final, TypeVar

import aiohttp

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.discovery import Credentials, StoreResource, find_store, list_cluster_options
from sharedlogkv.cli.plugin.kubectl import LOOPBACK, Manifest
from sharedlogkv.cli.plugin.next_steps import choose_next_steps
from sharedlogkv.cli.plugin.report import build_report, is_running
from sharedlogkv.cli.plugin.screen import build_document, format_screen
from sharedlogkv.cli.terminal import streams
from sharedlogkv.inputs.files import UnusableFile, create_client_context, read_file
from sharedlogkv.inputs.typed import parse_path

ADMIN_PORT: Final = 9090
CONCURRENT_FORWARDS: Final = 8
"""Each replica needs its own kubectl process, and a store may have 100 replicas."""

_DETAILS: Final = "Role, revision, lag and memory"
_T = TypeVar("_T")


async def show_store(arguments: Namespace) -> None:
    """Print the state of the store that the arguments name."""
    store = await find_store(arguments)
    gaps: list[str] = []

    async def read_part(part: str, reading: Awaitable[_T]) -> _T | None:
        try:
            return await reading
        except CommandFailed as error:
            gaps.append(f"{part}: {error}")
            return None

    pods, events = await asyncio.gather(
        read_part("Replicas", store.list_pods()), read_part("Events", store.list_events())
    )
    running = [pod["metadata"]["name"] for pod in pods or () if is_running(pod)]
    statuses = await read_part(_DETAILS, _fetch_statuses(store, running, arguments, gaps)) if running else None
    report = build_report(store.manifest, pods=pods, statuses=statuses or {}, events=events, gaps=sorted(gaps))
    steps = choose_next_steps(report, options=list_cluster_options(arguments))
    if arguments.output == "json":
        streams.write_json(build_document(report, steps))
    else:
        columns = shutil.get_terminal_size().columns if streams.is_terminal() else sys.maxsize
        streams.write_lines(format_screen(report, steps, now=datetime.now(UTC), columns=columns))


async def _fetch_statuses(
    store: StoreResource, pods: Sequence[str], arguments: Namespace, gaps: list[str]
) -> dict[str, Manifest]:
    """Return the `/status` of each pod that answers, and add the errors of the other pods to `gaps`."""
    statuses: dict[str, Manifest] = {}
    errors: dict[str, CommandFailed] = {}
    forward_slots = asyncio.Semaphore(CONCURRENT_FORWARDS)

    async def fetch(pod: str, credentials: Credentials) -> None:
        try:
            async with forward_slots:
                statuses[pod] = await _fetch_status(store, pod, credentials)
        except CommandFailed as error:
            errors[pod] = error

    async with store.load_credentials(arguments) as credentials:
        await asyncio.gather(*(fetch(pod, credentials) for pod in pods))
    if not statuses and all(error.status is ExitStatus.ACCESS_DENIED for error in errors.values()):
        raise errors[pods[0]]
    gaps.extend(f"{_DETAILS} of {pod}: {error}" for pod, error in errors.items())
    return statuses


async def _fetch_status(store: StoreResource, pod: str, credentials: Credentials) -> Manifest:
    headers = {"Authorization": f"Bearer {credentials.read_token()}"} if credentials.read_token else {}
    timeout = aiohttp.ClientTimeout(total=store.kubectl.timeout_seconds)
    try:
        tls = create_client_context(read_file(parse_path(credentials.ca_file)) if credentials.ca_file else None)
        async with (
            store.kubectl.forward(pod, ADMIN_PORT) as forward,
            aiohttp.ClientSession(headers=headers, timeout=timeout) as session,
            session.get(
                f"https://{LOOPBACK}:{forward.port}/status", ssl=tls, server_hostname=store.server_name
            ) as response,
        ):
            document: Manifest = await response.json()
    except UnusableFile as error:
        raise CommandFailed(str(error)) from error
    except (aiohttp.ClientError, OSError, ValueError) as error:
        raise CommandFailed(f"no answer from port {ADMIN_PORT}: {str(error) or 'timeout'}") from error
    if response.status != 200:
        status = ExitStatus.ACCESS_DENIED if response.status in (401, 403) else ExitStatus.FAILED
        raise CommandFailed(f"status {response.status}: {document.get('detail')}", status)
    return document
