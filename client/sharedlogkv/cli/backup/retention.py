"""Decides which backups of a folder expire once a new one is complete (ADR 22).

A backup expires only if all of this holds:

- Its first line names the store of the new backup, or this store has adopted it. A replica of version 0.2 names no
  store, and owns the backups that name none.
- It has the name that its first line implies. So a copy or a renamed backup stays.
- It was not taken with `--consistency eventual`. Such a backup may be the last copy of keys, and never counts.
- It is older than the new backup by `Backup.order`. So the newest of several overlapping runs deletes the others.
- Neither `--keep` nor `--keep-for` keeps it. For its age, the clock that shows the least counts.
- The next backup has more than half as many keys. So the last backup before a large loss stays while keys are missing.
  A slow loss may span several backups, so the backup with the most keys is compared with the new one.
"""

import itertools
from collections.abc import Sequence
from typing import Final, NamedTuple

from sharedlogkv.cli.backup.catalog import Backup, build_name
from sharedlogkv.cli.backup.header import NO_STORE, Header

SKIP_REVISIONS: Final = 1_000_000_000
"""A restore or a take-over skips at least this many revisions. Backups further apart may be of two stores."""

_CLOCK_TOLERANCE_SECONDS: Final = 3600


class Expiry(NamedTuple):
    """The backups to delete, the oldest first, and the reasons why others stay although they are due."""

    expired: list[Backup]
    warnings: list[str]


def select_expired(
    backups: Sequence[Backup], new: Backup, *, keep_count: int | None, keep_seconds: float | None
) -> Expiry:
    """Return the expired ones of `backups`. The new backup counts as the first of `keep_count`."""
    own = [each for each in backups if _is_own(each.header, new.header) and each.name == build_name(each.header)]
    older = sorted((each for each in own if each.order < new.order), key=lambda each: each.order)
    due_count = max(0, len(older) - ((keep_count or 1) - 1))
    fullest = max(reversed(older), key=lambda each: each.header.expected_keys, default=None)
    expired, warnings, disputed = [], [], []
    for backup, following in itertools.islice(itertools.pairwise([*older, new]), due_count):
        keys, keys_after = backup.header.expected_keys, following.header.expected_keys
        if backup is fullest:
            keys_after = min(keys_after, new.header.expected_keys)
        ages = _measure_ages(backup, new)
        if keep_seconds is not None and min(ages, default=0) <= keep_seconds:
            if max(ages, default=0) > keep_seconds + _CLOCK_TOLERANCE_SECONDS:
                disputed.append(backup.name)
        elif keys and 2 * keys_after <= keys:
            warnings.append(f"kept {backup.name}, the last backup before the keys fell from {keys:,} to {keys_after:,}")
        else:
            expired.append(backup)
    if disputed:
        others = f" and {len(disputed) - 1:,} more" if len(disputed) > 1 else ""
        warnings.append(f"kept {disputed[0]}{others}: the clocks of command, store and storage disagree on the age")
    return Expiry(expired, warnings)


def _is_own(header: Header, new: Header) -> bool:
    if header.eventual is not None:
        return False
    if header.store != NO_STORE:
        return header.store == new.store
    adopted = new.revision if new.store == NO_STORE else new.adopted_revision
    return adopted > 0 and 0 <= adopted - header.revision < SKIP_REVISIONS


def _measure_ages(backup: Backup, new: Backup) -> list[float]:
    """Return the seconds between two backups by each clock that has timed both."""
    pairs = zip((*backup.header.times, backup.modified), (*new.header.times, new.modified), strict=True)
    return [(now - then).total_seconds() for then, now in pairs if then is not None and now is not None]
