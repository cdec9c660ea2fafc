"""Plan the steps of a restore. A `Restore` record in the log holds its state, so it survives any failover.

| step | needs | phase afterwards |
|---|---|---|
| `BeginRestore` | a store without keys, or an unfinished restore | clearing, until nothing is left; then loading |
| `LoadBackup` | the phase loading, the same run and revision | loading |
| `FinishRestore` | the same, and all keys of the backup | finished |

Replicas serve no client in the phases before the last one. So nobody sees a part of a backup, and nobody else writes.
A new run replaces an unfinished one, whose later steps are refused. A delayed `BeginRestore` of the old run deletes
the loaded keys, and raises the revision. The later steps of that run have the old revision, so they are refused too.

A command may die just after its last step. So if the store has not changed since, a new run of the same backup takes
over the finished restore, and its steps do nothing.

A restore adds only the users and roles whose names the store lacks. So it takes no right from its own caller, and a
cancelled restore leaves the store's users as they were. Other changes of accounts are refused meanwhile. So the
restore has loaded each account above `Restore.auth_revision`. `AuthEnable` comes with the last step: the store is
never open with the data, and its anonymous caller is not shut out before.

Equal names give no right. A restored user gets a role of the store only if this role allows no more than the backup's
role of the same name. A user of the store gets no restored role. `record_writer.py` has the rule for leases.

Keys keep their users, times and versions. The versions are below the store's revision. So the history begins after the
restore, and etcd's API reports all earlier revisions as compacted.

**A move** copies a store exactly, also its users and `AuthEnable`, because its steps come through the admin port.
`OpenCopy` compares the hash of the whole content. So no order of steps, of any number of runs, opens a wrong copy.
"""

import itertools
from dataclasses import replace
from typing import Final, assert_never, final

import msgspec

from sharedlogkv_replica.core.access.accounts import (
    ACCOUNTS_PREFIX,
    FIRST_AUTH_REVISION,
    Accounts,
    encode_auth_state,
    encode_role,
    encode_user,
)
from sharedlogkv_replica.core.content import hash_content
from sharedlogkv_replica.core.control_records import RecordedRequest, Restore, RestorePhase, encode_control_record
from sharedlogkv_replica.core.keys import is_own_record, is_user_key
from sharedlogkv_replica.core.lease.lease_records import (
    FROM_BACKUP,
    LEASE_KEY_PREFIX,
    Lease,
    decode_lease,
    parse_lease_key,
)
from sharedlogkv_replica.core.lease.leases import MIN_TTL_SECONDS
from sharedlogkv_replica.core.packed_origins import PackedOrigin, is_packed_origin, time_of, user_of
from sharedlogkv_replica.core.records import NO_LEASE, Entry, Revision
from sharedlogkv_replica.core.revisions import FOREIGN_REV, is_rev, join_rev, lease_of, revision_of
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.account_changes import AccountChange, LoadAccounts
from sharedlogkv_replica.core.writes.account_planner import plan_account_change
from sharedlogkv_replica.core.writes.branch_rules import DELETION_WORK_BYTES
from sharedlogkv_replica.core.writes.draft import Draft
from sharedlogkv_replica.core.writes.idempotency import decode_request
from sharedlogkv_replica.core.writes.record_writer import RecordWriter
from sharedlogkv_replica.core.writes.restores import (
    MAX_LOAD_PARTS,
    BeginCopy,
    BeginRestore,
    FinishRestore,
    LoadBackup,
    LoadCopy,
    OpenCopy,
    Part,
    RestoreStep,
)
from sharedlogkv_replica.errors import InvalidTransaction, RestoreRefused

RESTORING: Final = "the store waits for a backup to be restored completely; if `slkv restore` has ended, run it again"
"""The message for clients."""

_ENDED_LEASE: Final = Lease(MIN_TTL_SECONDS, "", ends_when_empty=True)
"""Stands for a lease that ended while the backup was taken. Its keys expire soon, as they did in the original."""

_NO_ORIGINS: Final = itertools.repeat(("", 0))

_RECORD_BYTES: Final = 640  # upper bound of a `Restore` record, and of the end of a lease
_COPY_RECORD_BYTES: Final = 1536  # upper bound of a `Restore` record with a source


@final
class RestorePlanner:
    """Plans one step on an empty draft.

    Attributes:
        restore: the state of the restore after the step.
        revision: revision of the store after the step.
        requests: the completed requests that the step has copied, for the batch header.
    """

    def __init__(
        self, store: Store, accounts: Accounts, draft: Draft, writer: RecordWriter, restore: Restore | None
    ) -> None:
        self.restore = restore
        self.revision = writer.revision
        self.requests: list[RecordedRequest] = []
        self._store = store
        self._accounts = accounts
        self._draft = draft
        self._writer = writer
        self._record_bytes = _RECORD_BYTES

    def run(self, step: RestoreStep) -> bool:
        """Plan `step`. Return False if it must be repeated, because it has done only a part of its work.

        Raises:
            RestoreRefused: the step does not fit the state of the store.
            InvalidTransaction: a key has a version above the backup's revision.
            ReplicaError: an error of `plan_account_change`.
        """
        if isinstance(step, BeginRestore):
            return self._begin(step)
        if isinstance(step, LoadCopy):
            self._load_copy(step)
        elif isinstance(step, OpenCopy):
            self._open_copy(step)
        elif self.restore is not None and self.restore.run == step.run and self.restore.is_finished:
            return True
        elif isinstance(step, LoadBackup):
            self._load(step)
        elif isinstance(step, FinishRestore):
            self._finish(step)
        else:
            assert_never(step)
        return True

    def _begin(self, step: BeginRestore) -> bool:
        restore = self.restore
        if restore is not None and restore.run == step.run and restore.phase is not RestorePhase.CLEARING:
            return True  # a late repetition must not delete the loaded keys
        if restore is None or restore.is_finished:
            if step.cancels:
                raise RestoreRefused("there is no unfinished restore to cancel")
            if restore is not None and (restore.checksum, restore.revision) == (step.checksum, self.revision):
                self._record(replace(restore, run=step.run))
                return True
            if len(self._store):
                raise RestoreRefused(
                    "the store is not empty; restore into a store with a new topic, "
                    "or bring keys of the backup into this one with `slkv import`"
                )
        auth_revision = 0 if restore is None or restore.is_finished else restore.auth_revision
        if isinstance(step, BeginCopy):
            self._record_bytes = _COPY_RECORD_BYTES
            has_loaded_accounts = self._delete_loaded_accounts(-1)  # earlier releases add a role at 0
        else:
            has_loaded_accounts = auth_revision > 0 and self._delete_loaded_accounts(auth_revision)
        is_empty = not has_loaded_accounts and self._delete_leftovers()
        self.revision = Revision(max(self.revision + 1, step.first_revision))
        phase = RestorePhase.LOADING if is_empty else RestorePhase.CLEARING
        origin = step.backup_store, step.backup_id
        begun = Restore(phase, step.run, step.backup_revision, step.checksum, self.revision, *origin)
        if isinstance(step, BeginCopy):
            begun = replace(begun, source=step.source, auth_revision=FIRST_AUTH_REVISION)
        elif has_loaded_accounts:
            begun = replace(begun, auth_revision=auth_revision)
        self._record(begun)
        return is_empty

    def _delete_loaded_accounts(self, auth_revision: int) -> bool:
        """Delete as many users, and then roles, as fit a batch. Return True if there were any."""
        accounts = self._accounts
        users = sorted(name for name, user in accounts.users.items() if user.narrowed_at > auth_revision)
        roles = sorted(name for name, role in accounts.roles.items() if role.narrowed_at > auth_revision)
        if not users and not roles:
            return False
        deletions = [encode_user(name, None) for name in users[:MAX_LOAD_PARTS]]
        deletions += [encode_role(name, None) for name in roles[: MAX_LOAD_PARTS - len(deletions)]]
        stays_closed = accounts.is_enabled and (self.restore is None or self.restore.source is None)
        state = encode_auth_state(
            msgspec.structs.replace(accounts.state, enabled=stays_closed, revision=accounts.revision + 1)
        )
        reserved_bytes = self._record_bytes + self._draft.bound_bytes(state.key, state.value)
        for entry in deletions:
            if self._writer.free_bytes < self._draft.bound_bytes(entry.key, None) + reserved_bytes:
                break
            self._draft.append(entry)
        self._draft.append(state)
        return True

    def _delete_leftovers(self) -> bool:
        """Delete as many keys, or else leases, as fit a batch. Return True if there was nothing to delete."""
        for key in itertools.islice(self._store.scan_keys(b"", None), MAX_LOAD_PARTS):
            if self._writer.free_bytes < self._draft.bound_bytes(key, None) + self._record_bytes:
                break
            self._writer.delete(key)
            if self._draft.deletion_work_bytes >= DELETION_WORK_BYTES:
                break
        if not len(self._store):
            for lease_id, _ in itertools.islice(self._store.leases.scan(NO_LEASE), MAX_LOAD_PARTS):
                if self._writer.free_bytes < _RECORD_BYTES + self._record_bytes:
                    break
                self._draft.write_lease(lease_id, None)
        return not len(self._store) and not len(self._store.leases.granted)

    def _load(self, step: LoadBackup) -> None:
        draft, restore = self._draft, self._require_loading(step)
        if step.accounts is not None:
            self._load_accounts(step.accounts, restore)
        for lease in step.leases:
            source = FROM_BACKUP if lease.user else ""
            draft.write_lease(lease.id, Lease(lease.ttl_seconds, lease.user, lease.ends_when_empty, source=source))
        last_key = self._store.last_key()
        for (key, saved_rev, value), (user, time_ms) in zip(step.items, step.origins or _NO_ORIGINS, strict=False):
            if revision_of(saved_rev) > restore.backup_revision:
                raise InvalidTransaction(f"the key {key[:80]!r} has a version above the backup's revision")
            lease_id = lease_of(saved_rev)
            if lease_id and draft.get_lease(lease_id) is None:
                draft.write_lease(lease_id, _ENDED_LEASE)
            rev = join_rev(self.revision, self.revision, 1, NO_LEASE) if saved_rev == FOREIGN_REV else saved_rev
            if is_new := key > last_key:
                last_key = key
            self._writer.restore(key, value, rev, user=user, time_ms=time_ms, is_new=is_new)

    def _load_accounts(self, saved: LoadAccounts, restore: Restore) -> None:
        own_until = restore.auth_revision or self._accounts.revision
        if not restore.auth_revision:
            self._record(replace(restore, auth_revision=own_until))
        self._change_accounts(saved, own_until)

    def _change_accounts(self, change: AccountChange, own_until: int) -> None:
        room_bytes, growth_bytes = self._writer.free_bytes, self._draft.record_growth_bytes
        planned = plan_account_change(
            self._accounts, change, room_bytes=room_bytes, record_growth_bytes=growth_bytes, own_until=own_until
        )
        for entry in planned.entries:
            self._draft.append(entry)

    def _finish(self, step: FinishRestore) -> None:
        restore = self._require_loading(step)
        if len(self._store) != step.keys:
            raise RestoreRefused(f"the store has {len(self._store)} keys instead of {step.keys}; restore it again")
        self._draft.write_compaction(self.revision)
        self._record(replace(restore, phase=RestorePhase.FINISHED, is_decrypted=step.is_decrypted))
        if step.enable is not None:
            self._change_accounts(step.enable, restore.auth_revision)

    def _require_loading(self, step: LoadBackup | FinishRestore) -> Restore:
        restore, is_current = self.restore, step.revision == self.revision
        if restore is None or restore.run != step.run or restore.phase is not RestorePhase.LOADING or not is_current:
            raise RestoreRefused("this restore has not begun, has finished, or was replaced by another one")
        return restore

    def _load_copy(self, step: LoadCopy) -> None:
        restore = self.restore
        if restore is None or restore.run != step.run or restore.phase is not RestorePhase.LOADING:
            raise RestoreRefused("this copy has not begun, is open already, or was replaced by another one")
        last_key = self._store.last_key()
        for part in step.parts:
            key, value, origin = part.key, part.value, PackedOrigin(part.origin)
            if is_user_key(key) and value is not None and is_rev(part.rev) and is_packed_origin(origin):
                _require_copied(revision_of(part.rev), restore)
                if is_new := key > last_key:
                    last_key = key
                self._writer.restore(key, value, part.rev, user=user_of(origin), time_ms=time_of(origin), is_new=is_new)
            else:
                self._load_own_part(part, restore)

    def _load_own_part(self, part: Part, restore: Restore) -> None:
        is_own = not is_user_key(part.key) and is_own_record(part.key, part.value)
        if is_own and part.key.startswith(LEASE_KEY_PREFIX):
            self._draft.write_lease(parse_lease_key(part.key), decode_lease(part.value or b""))
        elif is_own and part.key.startswith(ACCOUNTS_PREFIX):
            self._draft.append(Entry(part.key, part.value))
        elif not part.key and (request := decode_request(part.value or b"")) is not None:
            _require_copied(request.revision, restore)
            self.requests.append(request)
        else:
            raise InvalidTransaction(f"the part with the key {part.key[:80]!r} does not belong in a copy")

    def _open_copy(self, step: OpenCopy) -> None:
        restore = self.restore
        if restore is not None and restore.is_opened_with(step.content):
            return
        if restore is None or restore.source is None or restore.phase is not RestorePhase.LOADING:
            raise RestoreRefused("the store has no copy of a move that could be opened; send its pages first")
        content = hash_content(self._store, self._accounts, restore.source.content_revision)
        if content != step.content:
            raise RestoreRefused(f"the copy has the content {content}, not {step.content[:128]}; copy the store again")
        self._draft.write_compaction(self.revision)
        self._record(replace(restore, phase=RestorePhase.FINISHED, checksum=content))

    def _record(self, restore: Restore) -> None:
        self.restore = restore
        self._draft.append(encode_control_record(restore))


def _require_copied(revision: int, restore: Restore) -> None:
    if revision > restore.backup_revision:
        raise RestoreRefused(f"the source has gone on to revision {revision} since the first page; copy it again")
