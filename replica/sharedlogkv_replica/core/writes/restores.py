"""The steps of a restore, as operations of transactions. `core/writes/restore_planner.py` carries them out.

Each step may be repeated, so it needs no request id. `run` is a random id of the command that sends the steps. The
`revision` of the later steps is the store's revision after `BeginRestore`. Each deletion of loaded keys raises it.

A move to another topic is a restore with steps of its own: `BeginCopy`, `LoadCopy` and `OpenCopy`.
"""

from typing import Final, TypeAlias

import msgspec

from sharedlogkv_replica.core.control_records import REVISION_LIMIT
from sharedlogkv_replica.core.move_source import MoveSource
from sharedlogkv_replica.core.records import LeaseId
from sharedlogkv_replica.core.writes.account_changes import EnableAuth, LoadAccounts, change_bound_bytes
from sharedlogkv_replica.core.writes.branch_rules import PART_BYTES
from sharedlogkv_replica.core.writes.branches import Item

MAX_LOAD_PARTS: Final = 1000
"""Limit of the keys, leases, users and roles of one `LoadBackup`."""

COPIED_PART_BYTES: Final = 64
"""Upper bound of the bytes that a `Part` adds to a message or a batch, beyond `size_bytes` and a plain record."""

_ORIGIN_BYTES: Final = 16  # upper bound of an encoded origin without the name


class BeginRestore(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=17):
    """Close an empty store to its clients. Repeat it until nothing of an earlier restore remains.

    Attributes:
        run: id of the command.
        backup_revision: revision of the backup.
        first_revision: the store skips to this revision if it is below it.
        checksum: identifies the backup.
        cancels: True if the step may only replace a restore that is awaited or unfinished.
        backup_store: id of the store that the backup names. A leader of an earlier release ignores it.
        backup_id: id of the backup. Such a leader ignores it too.
    """

    run: str
    backup_revision: int
    first_revision: int
    checksum: str = ""
    cancels: bool = False
    backup_store: str = ""
    backup_id: str = ""


class SavedLease(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A lease in a backup. `core/lease/lease_records.py` explains the fields."""

    id: LeaseId
    ttl_seconds: int
    user: str
    ends_when_empty: bool


class LoadBackup(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=18):
    """Write leases, keys with the headers `slkv-rev` that they had in the backup, and users and roles.

    `origins` has the user and the time in ms of each item, or is empty. A leader of an earlier release ignores it.
    """

    run: str
    revision: int
    leases: tuple[SavedLease, ...]
    items: tuple[Item, ...]
    accounts: LoadAccounts | None = None
    origins: tuple[tuple[str, int], ...] = ()


class FinishRestore(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=19):
    """Open the store to its clients, if it has this number of keys. With `enable`, they need a login from then on.

    `is_decrypted` goes into the `Restore` record. A leader of an earlier release ignores it.
    """

    run: str
    revision: int
    keys: int
    enable: EnableAuth | None = None
    is_decrypted: bool = False


class BeginCopy(BeginRestore, frozen=True, array_like=True, gc=False, kw_only=True, tag=32):
    """Begin the copy of a move. It also removes all users and roles."""

    source: MoveSource

    def __post_init__(self) -> None:
        if not 0 <= self.backup_revision < self.first_revision < REVISION_LIMIT:
            raise ValueError("the revisions of the copy are out of range")


class Part(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A record or a request of a copy (`core/move_pages.py`). Only a user's key has a `rev` and a packed `origin`."""

    key: bytes
    value: bytes | None
    rev: bytes = b""
    origin: bytes = b""

    @property
    def size_bytes(self) -> int:
        """Size of all fields."""
        return len(self.key) + len(self.value or b"") + len(self.rev) + len(self.origin)


class LoadCopy(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=33):
    """Write parts of a copy exactly as its source has them."""

    run: str
    parts: list[Part]


class OpenCopy(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=34):
    """Open the store to its clients, if its copy has this content (`core/content.py`)."""

    content: str


CopyStep: TypeAlias = BeginCopy | LoadCopy | OpenCopy
RestoreStep: TypeAlias = BeginRestore | LoadBackup | FinishRestore | CopyStep


def changes_accounts(step: object) -> bool:
    """Return whether `step` has fields about users and roles. A leader of an earlier release ignores them."""
    if isinstance(step, LoadBackup):
        return step.accounts is not None
    return isinstance(step, FinishRestore) and step.enable is not None


def count_parts(load: LoadBackup) -> int:
    """Return the number of keys, leases, users and roles."""
    accounts = load.accounts or LoadAccounts()
    return len(load.leases) + len(load.items) + len(accounts.users) + len(accounts.roles)


def count_data_bytes(load: LoadBackup) -> int:
    """Return the size of the keys, the values, the leases' users, and the users and roles."""
    size_bytes = sum(len(lease.user.encode()) for lease in load.leases)
    size_bytes += 0 if load.accounts is None else change_bound_bytes(load.accounts)
    return size_bytes + sum(len(key) + len(value) for key, _, value in load.items)


def load_bound_bytes(load: LoadBackup | LoadCopy) -> int:
    """Return an upper bound of the size of `load` in a message to the leader."""
    if isinstance(load, LoadCopy):
        return PART_BYTES + sum(COPIED_PART_BYTES + part.size_bytes for part in load.parts)
    origins_bytes = sum(_ORIGIN_BYTES + len(user.encode()) for user, _ in load.origins)
    return PART_BYTES * (1 + len(load.leases) + len(load.items)) + count_data_bytes(load) + origins_bytes
