"""Decides whether the present keys may reach the command."""

from collections.abc import Mapping
from typing import Final, Protocol, TypeAlias

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client import HistoryGone, Mirror, Store
from sharedlogkv.client.model import to_bytes

STALE_SECONDS: Final = 15.0

Layers: TypeAlias = Mapping[bytes, Mapping[bytes, bytes]]
"""For each prefix, its keys without the prefix, with their values. A later prefix overrides an earlier one."""


class Target(Protocol):
    """The way in which a command gets its settings. `environ` is the environment for its next start."""

    environ: Mapping[str, str]

    def apply(self, layers: Layers) -> list[str]:
        """Take the keys, and return the names of the settings that have changed.

        Raises:
            CommandFailed: the keys are not usable. The settings stay as they were.
        """


class Settings:
    """Passes the keys of each prefix's mirror to a target, all at one revision.

    A store that was emptied, or a token that has lost a right, looks like a deletion of keys. A restart would then
    replace a command that works by one without its settings. So these states are refused. Only the prefixes
    after the first may become empty, because overrides come and go.
    """

    def __init__(self, store: Store, mirrors: Mapping[bytes, Mirror], target: Target, *, allows_empty: bool) -> None:
        self.target = target
        self._store = store
        self._mirrors = mirrors
        self._allows_empty = allows_empty
        self._filters = {prefix: mirror.access_filter for prefix, mirror in mirrors.items()}
        self._layers: Layers = {}
        self._is_stale = False

    @property
    def has_new_rights(self) -> bool:
        """True if the user may read other parts of a prefix than at the last update."""
        return any(mirror.access_filter != self._filters[prefix] for prefix, mirror in self._mirrors.items())

    def note_staleness(self) -> None:
        """Tell when the store has been away for long, and when it is back."""
        was_stale = self._is_stale
        self._is_stale = any(mirror.staleness_seconds > STALE_SECONDS for mirror in self._mirrors.values())
        if self._is_stale and not was_stale:
            streams.note("the store has not confirmed the keys for a while; the command keeps its settings")
        elif was_stale and not self._is_stale:
            streams.note("the store confirms the keys again")

    async def update(self) -> list[str]:
        """Apply the present keys, and return the names of the settings that have changed.

        Raises:
            CommandFailed: the keys are not usable. The settings stay as they were.
            StoreError: the prefixes can't be read at one revision now.
        """
        revision = max(mirror.revision for mirror in self._mirrors.values())
        layers, filters = {}, {}
        for prefix in self._mirrors:
            values, filters[prefix] = await self._read(prefix, revision)
            layers[prefix] = {name: value for name, value in values.items() if value or not _is_folder(name)}
        for prefix in layers:
            self._check(prefix, layers, filters[prefix])
        changed = self.target.apply(layers)
        self._filters, self._layers = filters, layers
        return changed

    async def _read(self, prefix: bytes, revision: int) -> tuple[dict[bytes, bytes], str | None]:
        """Return a prefix's keys and access filter. One mirror may have a transaction that another still lacks."""
        if (mirror := self._mirrors[prefix]).revision == revision:
            return {to_bytes(name): value for name, value in mirror.items()}, mirror.access_filter
        try:
            items = await self._store.list(prefix, revision=revision)
        except HistoryGone:  # The store keeps next to no history.
            items = await self._store.list(prefix)
        return {to_bytes(item.key).removeprefix(prefix): item.value for item in items}, items.access_filter

    def _check(self, prefix: bytes, layers: Layers, access_filter: str | None) -> None:
        scope, lost = Scope(prefix, is_prefix=True), self._layers.get(prefix, {}).keys() - layers[prefix].keys()
        if lost and access_filter not in (None, self._filters[prefix]):
            problem = f"the user's rights have changed, and may hide some of {scope.describe()}"
            raise CommandFailed(f"{problem}; give the rights back, or start `slkv run` again", ExitStatus.ACCESS_DENIED)
        if not layers[prefix] and not self._allows_empty:
            problem = scope.describe_no_match("that the user may read" if access_filter else "")
            if not any(layers.values()) or (lost and prefix == next(iter(layers))):
                raise CommandFailed(f"{problem}; to run without settings, pass --allow-empty", ExitStatus.NOT_FOUND)
            if not self._layers:
                streams.note(problem)


def _is_folder(name: bytes) -> bool:
    """Return True for a name such as `db/`. Consul marks a folder by such a key without a value."""
    return not name or name.endswith(b"/")


def list_changed(old: Mapping[bytes, bytes], new: Mapping[bytes, bytes]) -> list[str]:
    """Return the names that were added, removed or changed."""
    names = (name for name in old.keys() | new.keys() if old.get(name) != new.get(name))
    return sorted(name.decode("utf-8", "surrogateescape") for name in names)
