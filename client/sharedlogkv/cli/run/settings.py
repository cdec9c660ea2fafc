"""Decides whether the present keys may reach the command."""

from collections.abc import Mapping
from typing import Final, Protocol

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client import Mirror
from sharedlogkv.client.model import to_bytes

STALE_SECONDS: Final = 15.0


class Target(Protocol):
    """The way in which a command gets its settings. `environ` is the environment for its next start."""

    environ: Mapping[str, str]

    def apply(self, values: Mapping[bytes, bytes]) -> list[str]:
        """Take the keys, without their prefix, and return the names of the settings that have changed.

        Raises:
            CommandFailed: the keys are not usable. The settings stay as they were.
        """


class Settings:
    """Passes the keys of a mirror to a target, all at one revision.

    A store that was emptied, or a token that has lost a right, looks like a deletion of keys. A restart would then
    replace a command that works by one without its settings. So these states are refused.
    """

    def __init__(self, mirror: Mirror[bytes], target: Target, *, prefix: bytes, allows_empty: bool) -> None:
        self.target = target
        self._mirror = mirror
        self._scope = Scope(prefix, is_prefix=True)
        self._allows_empty = allows_empty
        self._access_filter = mirror.access_filter
        self._names: frozenset[bytes] = frozenset()
        self._is_stale = False

    @property
    def has_new_rights(self) -> bool:
        """True if the user may read other parts of the prefix than at the last update."""
        return self._mirror.access_filter != self._access_filter

    def note_staleness(self) -> None:
        """Tell when the store has been away for long, and when it is back."""
        was_stale, self._is_stale = self._is_stale, self._mirror.staleness_seconds > STALE_SECONDS
        if self._is_stale and not was_stale:
            streams.note("the store has not confirmed the keys for a while; the command keeps its settings")
        elif was_stale and not self._is_stale:
            streams.note("the store confirms the keys again")

    def update(self) -> list[str]:
        """Apply the present keys, and return the names of the settings that have changed.

        Raises:
            CommandFailed: the keys are not usable. The settings stay as they were.
        """
        values = {to_bytes(name): value for name, value in self._mirror.items() if value or not _is_folder(name)}
        access_filter = self._mirror.access_filter
        if access_filter is not None and self.has_new_rights and not self._names <= values.keys():
            problem = f"the user's rights have changed, and may hide some of {self._scope.describe()}"
            raise CommandFailed(f"{problem}; give the rights back, or start `slkv run` again", ExitStatus.ACCESS_DENIED)
        if not values and not self._allows_empty:
            problem = self._scope.describe_no_match("that the user may read" if access_filter else "")
            raise CommandFailed(f"{problem}; to run without settings, pass --allow-empty", ExitStatus.NOT_FOUND)
        changed = self.target.apply(values)
        self._access_filter, self._names = access_filter, frozenset(values)
        return changed


def _is_folder(name: str) -> bool:
    """Return True for a name such as `db/`. Consul marks a folder by such a key without a value."""
    return not name or name.endswith("/")


def list_changed(old: Mapping[bytes, bytes], new: Mapping[bytes, bytes]) -> list[str]:
    """Return the names that were added, removed or changed."""
    names = (name for name in old.keys() | new.keys() if old.get(name) != new.get(name))
    return sorted(name.decode("utf-8", "surrogateescape") for name in names)
