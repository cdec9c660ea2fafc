"""`kubectl slkv status`: collects the state of a store. Unreadable parts are listed under "Not shown"."""

import asyncio
import shutil
import sys
from collections.abc import Awaitable, Sequence
from datetime import UTC, datetime
from typing import Final, TypeVar

from sharedlogkv.api.status import ReplicaStatus
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.plugin.admin_port import fetch_statuses
from sharedlogkv.cli.plugin.discovery import StoreResource, find_store, warn_of_unused_credentials
from sharedlogkv.cli.plugin.next_steps import choose_next_steps
from sharedlogkv.cli.plugin.report import build_report, is_running
from sharedlogkv.cli.plugin.screen import build_document, format_screen
from sharedlogkv.cli.records import Arguments
from sharedlogkv.cli.terminal import streams

_DETAILS: Final = "Role, revision, lag and memory"
_T = TypeVar("_T")


async def show_store(arguments: Arguments) -> None:
    """Print the state of the store that the arguments name."""
    warn_of_unused_credentials(arguments, asks_admin_ports=True)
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
    steps = choose_next_steps(report, options=arguments.kubectl_words)
    if arguments.output == "json":
        streams.write_json(build_document(report, steps))
    else:
        columns = shutil.get_terminal_size().columns if streams.is_terminal() else sys.maxsize
        streams.write_lines(format_screen(report, steps, now=datetime.now(UTC), columns=columns))


async def _fetch_statuses(
    store: StoreResource, pods: Sequence[str], arguments: Arguments, gaps: list[str]
) -> dict[str, ReplicaStatus]:
    """Return the `/status` of each pod that answers, and add the errors of the other pods to `gaps`."""
    async with store.load_credentials(arguments) as credentials:
        statuses, errors = await fetch_statuses(store, pods, credentials)
    gaps.extend(f"{_DETAILS} of {pod}: {error}" for pod, error in errors.items())
    return statuses
