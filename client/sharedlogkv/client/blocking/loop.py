"""An event loop that shares nothing with a forked child, and needs nothing that the interpreter's exit takes away."""

import asyncio
import contextlib
import os
import selectors
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from sharedlogkv.client.blocking.threads import Activity, get_original, start_thread, this_process

# Not epoll: parent and child would share its list of sockets.
if TYPE_CHECKING or hasattr(selectors, "PollSelector"):
    _BaseSelector = selectors.PollSelector
else:
    _BaseSelector = selectors.SelectSelector

_open_selectors: Final[set[selectors.BaseSelector]] = set()


class _Selector(_BaseSelector):
    """Suspends an activity while it waits."""

    def __init__(self, activity: Activity) -> None:
        self._activity = activity
        super().__init__()
        _open_selectors.add(self)

    @staticmethod
    def _selector_cls() -> Any:
        """Return the poll object for the base class. gevent's replacement would need a second event loop."""
        return get_original("select", "poll")()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self._activity.__exit__()
        try:
            return super().select(timeout)
        finally:
            self._activity.__enter__()

    def close(self) -> None:
        _open_selectors.discard(self)
        super().close()


class BackgroundLoop(asyncio.SelectorEventLoop):
    """Run it inside `with activity`."""

    def __init__(self, activity: Activity) -> None:
        self._process = this_process()
        super().__init__(_Selector(activity))

    def _write_to_self(self) -> None:
        """Wake the loop, but not from a child. There, an async generator that is dropped would write to the socket."""
        if self._process.is_running:
            super()._write_to_self()  # type: ignore[misc] # The stubs lack private methods.

    async def getaddrinfo(self, host: bytes | str | None, port: bytes | str | int | None, **options: int) -> Any:
        """Look up a name. asyncio's executor would delay the exit, and refuses work once the main thread has ended."""
        addresses = self.create_future()

        def settle(setter: Callable[[Any], None], outcome: object) -> None:
            if not addresses.done():
                setter(outcome)

        def look_up() -> None:
            setter: Callable[[Any], None] = addresses.set_result
            with (activity := Activity()):
                try:
                    outcome = get_original("socket", "getaddrinfo")(host, port, **options)
                except (OSError, ValueError) as error:
                    setter, outcome = addresses.set_exception, error
            activity.end()
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                self.call_soon_threadsafe(settle, setter, outcome)

        start_thread(look_up)
        return await addresses


def _drop_inherited_sockets() -> None:
    """Give up the child's references to the sockets, or a connection would stay open after the parent has closed it.

    The numbers stay in use, because the inherited objects still have them.
    """
    if _open_selectors:
        with open(os.devnull, "rb", buffering=0) as null:  # noqa: PTH123 -- it is no path of the user
            for selector in _open_selectors:
                for key in selector.get_map().values():
                    os.dup2(null.fileno(), key.fd, inheritable=False)
        _open_selectors.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_drop_inherited_sockets)
