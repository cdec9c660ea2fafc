"""Tasks for code that waits with callbacks."""

import asyncio
from collections.abc import Coroutine
from typing import Any, TypeVar

T = TypeVar("T")


def start_task(work: Coroutine[Any, Any, T]) -> "asyncio.Task[T]":
    """Run `work` for one request. If the request has ended, and nobody takes an error, asyncio does not report it."""
    task = asyncio.create_task(work)
    task.add_done_callback(lambda _: task.cancelled() or task.exception())
    return task
