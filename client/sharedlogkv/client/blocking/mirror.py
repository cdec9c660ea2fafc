"""The mirror for blocking callers: its reads, its callback, and its restart in a forked child."""

import contextlib
import inspect
import os
import sys
import threading
import weakref
from collections.abc import Callable, ItemsView, KeysView, ValuesView
from types import FrameType
from typing import Any, Final, Self

from sharedlogkv.client import checks
from sharedlogkv.client.blocking.follower import Follower
from sharedlogkv.client.blocking.session import CallAbandoned, Sessions
from sharedlogkv.client.blocking.threads import Activity, get_original, start_thread, this_process
from sharedlogkv.client.mirror import Mirror
from sharedlogkv.client.mirror_content import MirrorContent, OnChange, State, Value
from sharedlogkv.client.store import Store

RESTART_DELAY_SECONDS: Final = 0.25
"""A child restarts its mirrors after this time, because it may first close files, fork again or patch modules."""

RELOAD_WAIT_SECONDS: Final = 1.0
"""A read that restarts a mirror waits this long for the load. It then gets the inherited content."""

_mirrors: Final["weakref.WeakValueDictionary[int, BlockingMirror[Any]]"] = weakref.WeakValueDictionary()


class BlockingMirror(MirrorContent[Value]):
    """A `Mirror` that a background thread keeps fresh. `BlockingStore.mirror` loads it, so it needs no `with`.

    Any thread may read it, and no read waits for a lock. `copy()`, `dict(mirror)`, `items()` and `values()` show the
    store at one revision. Two separate reads may see two revisions. Each burst of changes copies the dictionary.

    In a forked child, it has the inherited content until it has loaded again, which it does by itself. It follows
    the store until `close`. Without a callback, it also ends when nothing refers to it.
    """

    def __init__(
        self,
        sessions: Sessions,
        prefix: bytes,
        create: Callable[[Store], Mirror],
        *,
        decode: Callable[[str], Value] | None,
        on_change: OnChange[Value] | None,
    ) -> None:
        super().__init__(prefix, decode)
        if inspect.iscoroutinefunction(on_change):
            raise TypeError("on_change must be a plain function, because BlockingStore awaits nothing")
        self._on_change = None if on_change is None else checks.function("on_change", on_change, ("changes",))
        self._sessions = sessions
        self._create = create
        self._is_closed = False
        self._listings = threading.local()
        self._follower = follower = self._start_follower(State())

        def has_loaded() -> bool:
            if follower.has_loaded:  # Take the first values at once, so that the callback misses no change.
                self._reported = follower.state.values
            return follower.has_loaded

        try:
            follower.wait_until(has_loaded)
        except BaseException:
            follower.stop()
            raise
        _mirrors[id(self)] = self
        self._start_reports()

    def __getitem__(self, key: str) -> Value:
        if (listing := getattr(self._listings, "last", None)) is not None:
            call_site, values = listing
            if call_site == _identify_call(sys._getframe(1)):
                return self._look_up(values, key)
            self._listings.last = None
        return super().__getitem__(key)

    def keys(self) -> KeysView[str]:
        """Return the keys at one revision."""
        values = self._read().values
        # `dict(mirror)` and `{**mirror}` call this method, and then look up each key, all within one instruction of
        # their caller. Those look-ups get the same values. Otherwise the copy could have half of a transaction.
        self._listings.last = _identify_call(sys._getframe(1)), values
        return values.keys()

    def items(self) -> ItemsView[str, Value]:
        """Return the keys and values at one revision."""
        return self.copy().items()

    def values(self) -> ValuesView[Value]:
        """Return the values at one revision."""
        return self.copy().values()

    def wait(self, state: str | int, timeout_seconds: float | None = None) -> None:
        """Return when the mirror includes a consistency token or a revision. See `Mirror.wait`.

        Raises:
            TimeoutError: the time has passed.
        """
        timeout_seconds = checks.optional(checks.seconds, "timeout_seconds", timeout_seconds)
        goal, follower = self._read().locate(state), self._follower
        if not follower.wait_until(lambda: follower.state.includes(*goal), timeout_seconds):
            raise TimeoutError(f"the mirror is at revision {follower.state.revision}, and not yet at {goal[1]}")

    def close(self) -> None:
        """Stop following the store, and keep the content. A callback that is running may finish. Idempotent."""
        with this_process().lock:
            self._is_closed = True
            self._follower.stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __reduce__(self) -> str:
        raise TypeError("a mirror can't be copied or pickled; `mirror.copy()` returns its content as a dict")

    def _peek(self) -> State:
        return self._follower.state

    def _read(self) -> State:
        if self._restart_after_fork():
            follower = self._follower
            with contextlib.suppress(CallAbandoned, RuntimeError):  # It was closed meanwhile.
                follower.wait_until(lambda: follower.has_loaded, RELOAD_WAIT_SECONDS)
        return self._follower.state

    def _restart_after_fork(self) -> bool:
        """Follow the store in this process, and return True, unless the mirror does so already or is closed."""
        process = this_process()
        if self._follower.session.process is process:
            return False
        with process.lock:
            if self._follower.session.process is process or not self._is_open:
                return False
            self._follower = self._start_follower(self._follower.state)
            self._start_reports()
        return True

    @property
    def _is_open(self) -> bool:
        return not (self._is_closed or self._sessions.is_closed or sys.is_finalizing())

    def _start_follower(self, state: State) -> Follower:
        follower = Follower(self._sessions.get(), self._create, state)
        follower.start()
        weakref.finalize(self, follower.stop).atexit = False
        return follower

    def _start_reports(self) -> None:
        if (on_change := self._on_change) is not None:
            start_thread(lambda: self._report(on_change))

    def _report(self, on_change: OnChange[Value]) -> None:
        """Call the callback until the mirror is closed. A child repeats a call that the fork has interrupted."""
        follower, activity = self._follower, Activity()
        with contextlib.suppress(CallAbandoned, RuntimeError):  # The mirror or the store is closed.
            while follower.wait_until(lambda: follower.state.values is not self._reported) and self._is_open:
                values = follower.state.values
                with activity:
                    try:
                        if changes := self._list_changes(self._reported, values):
                            on_change(changes)
                    except BaseException as error:  # noqa: BLE001 -- `sys.exit` would silently end the reports
                        self._log_failed_callback(error)
                    self._reported = values
        activity.end()


def _identify_call(frame: FrameType) -> object:
    return id(frame), frame.f_code, frame.f_lasti


def _restart_in_child() -> None:
    """Restart the mirrors in the worker of a server. It may have only a callback, or get its first request late."""
    if any(mirror._is_open for mirror in _mirrors.values()):
        start_thread(_restart_later)


def _restart_later() -> None:
    get_original("time", "sleep")(RESTART_DELAY_SECONDS)
    for reference in _mirrors.valuerefs():
        if (mirror := reference()) is not None:
            mirror._restart_after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_restart_in_child)
