"""The backups of one folder: their names, their order, and the choice of one to restore (ADR 22).

A folder may have the backups of several stores. A store *continues* another one if it has the same name, and was
restored from that store's newest backup or a later state, or has taken it over. A restore takes the newest backup of:

1. the only store that no other one continues, or else
2. the only such store with the name of the restore's target.

Otherwise it warns and takes the store that seems to have replaced the others. Without such a store, the user must
choose. A backup with `--consistency eventual` is a store's newest one only if it has a higher revision than the others,
and is complete.
"""

import itertools
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final, NamedTuple, Self

from sharedlogkv.cli.backup.header import NO_STORE, Header
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.points import Point, format_moment
from sharedlogkv.cli.terminal.text import format_count

UNKNOWN_STORE: Final = "unknown"
"""The word for `NO_STORE` in lists and in `--store`."""

_SHOWN_CHOICES: Final = 5
_NAME: Final = re.compile(
    r"(?P<time>[0-9]{8}T[0-9]{6}Z)-(?P<revision>[0-9]+)(?:-(?P<store>[0-9a-f.]+))?(?:-[0-9a-f]{8})?"
    r"(?:-eventual)?\.slkv\.(?:gz|age)"
)


class NameParts(NamedTuple):
    """The claims of a name that `build_name` may have made. They can raise a doubt, but prove nothing."""

    revision: int
    store: str
    time: str

    @classmethod
    def parse(cls, name: str) -> Self | None:
        """Return None if the name has another form."""
        match = _NAME.fullmatch(name)
        return None if match is None else cls(int(match["revision"]), match["store"] or NO_STORE, match["time"])

    def is_before(self, point: Point) -> bool:
        """Return whether the name claims a revision or a time before `point`."""
        return self.revision < point if isinstance(point, int) else self.time <= _compact(format_moment(point))


def _compact(time: str) -> str:
    return re.sub("[-:]", "", time)


def build_name(header: Header) -> str:
    """Return the name of a backup in a folder. No two backups get the same name.

    Earlier releases take a name with `-eventual` for a renamed backup. So their retention ignores it too.
    """
    ending = ("" if header.eventual is None else "-eventual") + (".slkv.age" if header.is_encrypted else ".slkv.gz")
    parts = [_compact(header.time), str(header.revision)]
    return "-".join(parts if header.store == NO_STORE else [*parts, header.store, header.id[:8]]) + ending


@dataclass(frozen=True, slots=True)
class Backup:
    """A file that begins as a backup does. `modified` is by the storage's clock, and None if it is not known."""

    name: str
    header: Header
    size_bytes: int = 0
    modified: datetime | None = None

    @property
    def order(self) -> tuple[int, bool, int, str, str]:
        """Sorts the backups of one store, the oldest first. The last two members only break ties."""
        return self.header.revision, self.header.eventual is None, self.header.sequence, self.header.time, self.name

    def is_before(self, point: Point) -> bool:
        """Return whether the backup is below a revision, or began before a moment by both clocks."""
        if isinstance(point, int):
            return self.header.revision < point
        times = [time for time in self.header.times if time is not None]
        return bool(times) and max(times) < point


class SeveralStores(CommandFailed):
    """The backups of several stores fit. `likely_store` seems to have replaced the others; None if no store does."""

    def __init__(self, choices: Sequence[Header], likely_store: str | None) -> None:
        problem = "the folder has backups of several stores; choose one with --store, or name a file"
        super().__init__(f"{problem}: {_describe(choices)}", ExitStatus.CONDITION_FAILED)
        self.likely_store = likely_store


def find_store_id(backups: Iterable[Backup], store_id: str, revision: int | None) -> str:
    """Return the id for the next backup of a store, which is at `revision` now. None skips the check.

    If the store is below one of its backups, it has lost records unnoticed, and its revisions may recur. It then goes
    on as `ID.2`, `ID.3` and so on.
    """
    pattern = re.compile(rf"{re.escape(store_id)}(?:\.([0-9]{{1,9}}))?")
    places = [(int(m[1] or 1), each.header.revision) for each in backups if (m := pattern.fullmatch(each.header.store))]
    timeline, highest = max(places, default=(1, 0))
    timeline += revision is not None and highest > revision
    return store_id if timeline == 1 else f"{store_id}.{timeline}"


def group_by_store(backups: Sequence[Backup]) -> dict[str, list[Backup]]:
    """Return the backups of each store, the oldest first. An adopted backup counts for the store that adopted it."""
    adopter = max((each.header for each in backups), key=lambda header: header.adopted_revision, default=None)
    groups: dict[str, list[Backup]] = {}
    for backup in sorted(backups, key=lambda each: each.order):
        store = backup.header.store
        if store == NO_STORE and adopter is not None and backup.header.revision <= adopter.adopted_revision:
            store = adopter.store
        groups.setdefault(store, []).append(backup)
    return groups


def choose_backup(
    backups: Sequence[Backup], *, store: str | None = None, target_name: str = "", before: Point | None = None
) -> Backup:
    """Return the backup to restore from a folder that has some.

    Args:
        backups: all backups of the folder.
        store: the id or the name of the store that the user has chosen.
        target_name: the name of the store that gets the data; empty if it has none.
        before: take the last backup before this point. It may be of a store from which the chosen one descends.

    Raises:
        CommandFailed: no backup fits, or several do. The message has one line, because a condition may show it.
    """
    groups = {name: _prefer_complete(group) for name, group in group_by_store(backups).items()}
    newest = [group[-1].header for group in groups.values()]
    named = [each for each in newest if store is None or _matches_store(each, store)]
    if not named:
        raise CommandFailed(f"the folder has no backup of {store}; it has {_describe(newest)}", ExitStatus.NOT_FOUND)
    latest = [each for each in named if not any(_continues(other, each) for other in named)] or named
    choices = _prefer_target(latest, target_name, newest)
    if len(choices) > 1:
        raise SeveralStores(choices, _guess_successor(choices, newest, backups))
    lineage = _trace(groups, choices[0].store)
    found = next((each for each in reversed(lineage) if before is None or each.is_before(before)), None)
    if found is None:
        wanted = format_moment(before) if isinstance(before, datetime) else f"revision {before}"
        oldest = f"the oldest one is of {lineage[0].header.time}, revision {lineage[0].header.revision}"
        raise CommandFailed(f"the store has no backup before {wanted}; {oldest}", ExitStatus.NOT_FOUND)
    return found


def _prefer_complete(backups: list[Backup]) -> list[Backup]:
    return [each for each in backups if each.header.is_complete] or backups


def _matches_store(header: Header, text: str) -> bool:
    is_name = bool(header.store_name) and f"/{header.store_name}".endswith(f"/{text}")
    return is_name or text.lower() == (header.store or UNKNOWN_STORE)


def _descends(child: Header, parent: Header) -> bool:
    """Return whether the store of `child` began with the backup `parent` or a later state, or has taken it over."""
    origin = child.restored_from
    if child.store == parent.store:
        return False
    if child.taken_over_from:
        # A later backup shows that the store which was taken over has returned.
        return child.taken_over_from == parent.store and parent.store_time <= child.store_time
    if origin is None:
        return False
    if origin.store and origin.store == parent.store and origin.id != parent.id:  # the file of a rescue is elsewhere
        return parent.revision <= origin.revision and parent.store_time <= child.store_time
    return origin.id == parent.id if origin.id else origin.revision == parent.revision


def _continues(child: Header, parent: Header) -> bool:
    return child.store_name == parent.store_name and _descends(child, parent)


def _prefer_target(choices: Sequence[Header], target_name: str, newest: Sequence[Header]) -> Sequence[Header]:
    """Return the choices with the target's namespace and name, if there are any.

    Among them, the target's cluster decides, unless its store is the ancestor of another one. It may have moved there.
    """
    path = target_name.split("/")[-2:]
    namesakes = [each for each in choices if target_name and each.store_name.split("/")[-2:] == path]
    local = [each for each in namesakes if each.store_name == target_name]
    has_moved = any(each.store in _list_ancestors(other, newest) for each in local for other in namesakes)
    return (namesakes if has_moved else local) or namesakes or choices


def _guess_successor(choices: Sequence[Header], newest: Sequence[Header], backups: Sequence[Backup]) -> str | None:
    """Return the store of the latest backup, as version 0.2 did; None if the folder speaks against that store."""
    last = max(choices, key=lambda each: (each.time, each.store_time, each.revision))
    ancestors = {NO_STORE, *_list_ancestors(last, newest)}
    if any(each.store_name != last.store_name and each.store not in ancestors for each in choices):
        return None
    # Version 0.2 wrote no falling revision. It shows that a store has lost its data, or runs beside its copy.
    for choice, other in itertools.product(choices, (each.header for each in backups)):
        if other.revision > choice.revision and (other.time, other.store_time) <= (choice.time, choice.store_time):
            return None
    return (last.store or UNKNOWN_STORE) if last.is_complete and last.expected_keys else None


def _list_ancestors(header: Header, newest: Sequence[Header]) -> set[str]:
    """Return the ids of the stores from which a store descends. `newest` has a backup of each store."""
    parents = {each.store: each.taken_over_from or (each.restored_from and each.restored_from.store) for each in newest}
    ancestors, store = set[str](), header.store
    while (parent := parents.get(store)) and parent not in ancestors:
        ancestors.add(store := parent)
    return ancestors - {header.store}


def _trace(groups: Mapping[str, Sequence[Backup]], store: str) -> list[Backup]:
    """Return the backups of a store and its ancestors, the oldest first. Later backups of an ancestor are omitted."""
    lineage, others = list(groups[store]), {name: group for name, group in groups.items() if name != store}
    while True:
        first = next((each.header for each in lineage if each.header.store != NO_STORE), lineage[0].header)
        links = [
            (name, at)
            for name, group in others.items()
            for at, each in enumerate(group)
            if _descends(first, each.header)
        ]
        if not links:
            return lineage
        name, at = links[-1]
        lineage[:0] = others.pop(name)[: at + 1]


def _describe(newest: Sequence[Header]) -> str:
    shown = sorted(newest, key=lambda header: header.time, reverse=True)[:_SHOWN_CHOICES]
    texts = [
        f"{each.store or UNKNOWN_STORE} ({each.store_name or 'no name'}, {each.time}, "
        f"{format_count(each.expected_keys, 'key')})"
        for each in shown
    ]
    return ", ".join(texts) + (", and more; `slkv backups` lists all" if len(newest) > len(shown) else "")
