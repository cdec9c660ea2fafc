"""Finds out whether the backups that name no store are of the store that is saved now. Version 0.2 wrote them.

That version kept one store in a folder. So it is enough to compare some keys of the newest such backup with the store.
An adopted backup expires like the store's own ones. All others stay.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from sharedlogkv.cli.backup.catalog import Backup
from sharedlogkv.cli.backup.file_format import parse_first_items
from sharedlogkv.cli.backup.folder import Folder
from sharedlogkv.cli.backup.header import NO_STORE
from sharedlogkv.cli.backup.retention import SKIP_REVISIONS
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.client import HistoryGone
from sharedlogkv.client.backups import BackupSource
from sharedlogkv.client.model import Json, parse_member

_SAMPLE_BYTES: Final = 4 << 20


async def find_adopted_revision(source: BackupSource, folder: Folder, *, store_id: str, revision: int) -> int:
    """Return `Header.adopted_revision` for a new backup of the store, which is at `revision`."""
    adopters = [each.header for each in folder.backups if each.header.adopted_revision]
    if any(header.store != store_id for header in adopters):
        return 0
    adopted = max((header.adopted_revision for header in adopters), default=0)
    unnamed = [each for each in folder.backups if each.header.store == NO_STORE and each.header.revision > adopted]
    newest = max(unnamed, key=lambda each: each.order, default=None)
    if newest is None or not 0 <= revision - newest.header.revision < SKIP_REVISIONS:
        return adopted
    return newest.header.revision if await _is_of_store(source, folder, newest) else adopted


async def _is_of_store(source: BackupSource, folder: Folder, backup: Backup) -> bool:
    location = folder.location.text + backup.name
    try:
        saved = parse_first_items(folder.location.storage.read_head(location, _SAMPLE_BYTES) or b"")
    except CommandFailed:
        return False
    try:
        past = await source.list_first_items(backup.header.revision)
    except HistoryGone:
        return _have_common_history(saved, await source.list_first_items(None))
    count = min(len(saved), len(past))
    return saved[:count] == past[:count] and (count > 0 or not (past or backup.header.expected_keys))


def _have_common_history(saved: Sequence[Json], present: Sequence[Json]) -> bool:
    """Return whether a key was created by the same revision in both, and no version has two values."""
    by_key: Mapping[bytes, Json] = {parse_member(item, "key"): item for item in present}
    pairs = [(old, new) for old in saved if (new := by_key.get(parse_member(old, "key"))) is not None]
    if any(old["version"] == new["version"] and old != new for old, new in pairs):
        return False
    return any(old.get("created", old["version"]) == new.get("created", new["version"]) for old, new in pairs)
