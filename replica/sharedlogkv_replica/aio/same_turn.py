"""Lets a chain of callbacks run in one turn of the event loop.

An acknowledged batch ends promises, their callbacks make responses, and connections flush these. Each stage waits until
the previous one is complete, so that it sees a consistent state, and handles all items at once. With `loop.call_soon`,
each stage would also wait for a turn, and so for all other work.

    with SameTurn():
        call_soon(flush)    # runs at the end of the block
    call_soon(flush)        # runs in the next turn
"""

import asyncio
import threading
from collections.abc import Callable
from types import TracebackType
from typing import Final, final

_blocks: Final[dict[int, "SameTurn"]] = {}  # the outermost block of each thread that is in one
_find_thread: Final = threading.get_ident


def call_soon(callback: Callable[[], object]) -> None:
    """Run `callback` at the end of the enclosing `SameTurn`. Without one, run it in the next turn of the loop."""
    block = _blocks.get(_find_thread())
    if block is None:
        asyncio.get_running_loop().call_soon(callback)
    else:
        block.callbacks.append(callback)


@final
class SameTurn:
    """A block without an `await`, at whose end any callback may run. Of nested blocks, only the outermost counts.

    If the block raises an exception, its callbacks run in the next turn.
    """

    def __init__(self) -> None:
        self.callbacks: Final[list[Callable[[], object]]] = []
        self._thread_id: Final = _find_thread()

    def __enter__(self) -> None:
        _blocks.setdefault(self._thread_id, self)

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if _blocks[self._thread_id] is not self:
            return
        try:
            for callback in self.callbacks:  # also visits those that callbacks add
                if error is None:
                    _run(callback)
                else:
                    asyncio.get_running_loop().call_soon(callback)
        finally:
            del _blocks[self._thread_id]


def _run(callback: Callable[[], object]) -> None:
    """Run a callback, and report its error. It can't wait, so its `CancelledError` is not meant for the task."""
    try:
        callback()
    except (Exception, asyncio.CancelledError) as error:  # noqa: BLE001 # as the loop does for its own callbacks
        asyncio.get_running_loop().call_exception_handler({"message": "a callback failed", "exception": error})
