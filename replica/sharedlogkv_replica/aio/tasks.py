"""Tasks for code that waits with callbacks."""

import asyncio
from collections.abc import Coroutine
from typing import Any, TypeVar

T = TypeVar("T")


def start_task(work: Coroutine[Any, Any, T]) -> "asyncio.Task[T]":
    """Run `work` for one request. The request may end first, so asyncio does not report an unread error."""
    task = asyncio.create_task(work)
    task.add_done_callback(lambda _: task.cancelled() or task.exception())
    return task
