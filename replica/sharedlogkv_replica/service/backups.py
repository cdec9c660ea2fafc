"""The parts of a backup that other reads lack, and the steps of a restore."""

import itertools
from typing import Final, NamedTuple, final

from msgspec.structs import replace

from sharedlogkv.api.reasons import Mark, select
from sharedlogkv.api.status import MapStatus
from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import FutureLike
from sharedlogkv_replica.aio.tasks import start_task
from sharedlogkv_replica.core.access.accounts import ROOT, AccountsCopy
from sharedlogkv_replica.core.content import recover_accounts
from sharedlogkv_replica.core.control_records import ACCOUNTS_VERSION, Ownership, Restore
from sharedlogkv_replica.core.keys import check_key
from sharedlogkv_replica.core.leadership.ownership import first_revision_after_take_over
from sharedlogkv_replica.core.lease.lease_records import Lease
from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES, LeaseId, Revision
from sharedlogkv_replica.core.writes.account_changes import EnableAuth, LoadAccounts
from sharedlogkv_replica.core.writes.branch_rules import request_limit_bytes
from sharedlogkv_replica.core.writes.restores import (
    MAX_LOAD_PARTS,
    BeginRestore,
    LoadBackup,
    RestoreStep,
    count_data_bytes,
    count_parts,
)
from sharedlogkv_replica.core.writes.transactions import Transaction, WriteResult
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import LeaderTooOld, NeedsLeaderMode, RestoreRefused, TransactionTooLarge
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.status import describe_map
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.kept_revisions import find_kept, keep_revision
from sharedlogkv_replica.service.pages import KeyPage, KeyPageQuery, LeasePageQuery
from sharedlogkv_replica.service.permissions import ADMIN_OF_ALL, READER_OF_ALL, is_admin
from sharedlogkv_replica.service.state import StoreState
from sharedlogkv_replica.service.transaction_rights import build_command
from sharedlogkv_replica.service.users import Users

_MISSING_KEYS_WARNINGS: Final = select(Mark.LACKS_KEYS)
_CANNOT_CLOSE: Final = (
    "AuthEnable had closed the backup's store, and here nobody could log in as an admin, because {}; restore into a "
    "store with spec.access or an access file, or add --no-users, which leaves the data open to all"
)


def build_begin_step(
    run: str, backup_revision: Revision, checksum: str, *, cancels: bool, backup_store: str = "", backup_id: str = ""
) -> BeginRestore:
    """Return the first step of a restore.

    The original store went on after the backup, and clients may know its later revisions. So the restored store skips
    as many revisions as after a take-over.
    """
    first_revision = first_revision_after_take_over(backup_revision, now_us=clock.unix_us())
    return BeginRestore(run, backup_revision, first_revision, checksum, cancels, backup_store, backup_id)


class BackupSource(NamedTuple):
    """The store as a backup names it.

    Attributes:
        identity: its id, its name, and the store that it has taken over.
        restore: its last restore; None if it had none.
        problem: the reason why the map may lack keys; empty if there is none.
        map: the field of this name in `/status`.
    """

    identity: Ownership
    restore: Restore | None
    problem: str
    map: MapStatus


class NameConflicts(NamedTuple):
    """The roles and users of a backup that mean something else in the store.

    Attributes:
        roles, users: the names for which the store keeps its own version.
        withheld: for restored users, the roles that they did not get.
    """

    roles: list[str]
    users: list[str]
    withheld: dict[str, list[str]]


@final
class Backups:
    """Backups and restores through one replica."""

    def __init__(self, replica: Replica, state: StoreState, guard: Guard, users: Users) -> None:
        self._replica = replica
        self._state = state
        self._guard = guard
        self._users = users
        self._accounts = replica.state.accounts

    @property
    def replica_name(self) -> str:
        """The name by which a client checks that all pages of a backup come from one replica."""
        return self._replica.name

    @property
    def position(self) -> int:
        """The position of the map. Unlike the revision, it also rises with changes of users and leases."""
        return self._replica.position

    @property
    def is_encrypted(self) -> bool:
        """True if the log is encrypted."""
        return self._replica.log.keyring is not None

    def count_keys(self, call: Call, *, keeps_revision: bool) -> int:
        """Return the number of keys. With `keeps_revision`, also keep the revision for `list_kept_keys`.

        Raises:
            AccessDenied: the caller may not read all keys.
        """
        self._guard.require_permission(call, READER_OF_ALL)
        self._guard.audit.record_command(call, query=b"")  # each backup begins with this call
        if keeps_revision:
            keep_revision(self._replica.state)
        return len(self._replica.store)

    def list_kept_keys(self, call: Call, query: KeyPageQuery) -> KeyPage | KeyPageQuery | None:
        """Return the result of `Reads.list_keys` without the history; None if the page's revision is not kept."""
        self._guard.require_permission(call, READER_OF_ALL)  # `historyStarts` hides nothing from such a caller
        kept = find_kept(self._replica.state, query)
        return None if kept is None else kept.list_keys(query, call.require_caller())

    def describe_source(self) -> BackupSource:
        """Return the store as a backup names it. The caller has passed `count_keys`."""
        warnings = self._replica.warnings()
        problem = next((reason.value for reason in _MISSING_KEYS_WARNINGS if reason in warnings), "")
        return BackupSource(
            self._replica.identity, self._replica.state.parts.restore, problem, describe_map(self._replica)
        )

    def get_accounts(self) -> AccountsCopy | None:
        """Return the users and roles from etcd's API; None if a backup has nothing to say about them.

        They include the changes that the log has lost. A store that is closed in doubt counts as closed.
        """
        accounts = recover_accounts(self._accounts)
        if accounts.state.in_doubt and self._users.is_managed:
            accounts = replace(accounts, state=replace(accounts.state, enabled=True))
        return accounts if accounts.users or accounts.roles or accounts.state.enabled else None

    def may_save_accounts(self, call: Call) -> bool:
        """Return whether the caller may learn the users, with the hashes of their passwords, and the roles."""
        return self._guard.is_open or is_admin(call.require_caller())

    def list_leases(self, call: Call, query: LeasePageQuery) -> list[tuple[LeaseId, Lease]]:
        """Return a page of the leases of all users. Raises `AccessDenied` unless the caller may read all keys."""
        self._guard.require_permission(call, READER_OF_ALL)
        return list(itertools.islice(self._replica.store.leases.scan(query.after), query.limit))

    def require_restorable(self, call: Call) -> None:
        """Check that the caller may restore a backup through this replica. It may already refuse other clients.

        Raises:
            AccessDenied: the caller is not an admin of all keys.
            NeedsLeaderMode, NotReady: this replica can't carry out a restore.
        """
        if not self._guard.is_open:  # an open store has no admin
            self._guard.require_permission(call, ADMIN_OF_ALL)
        if self._state.write_mode is not WriteMode.LEADER:
            raise NeedsLeaderMode(self._state.explain_write_mode("restores"))
        self._replica.require_ready()

    def require_accounts_restorable(self, *, enables: bool, has_root: bool) -> None:
        """Refuse the users and roles of a backup before the store changes, if a later step would.

        Args:
            enables: `AuthEnable` had closed the backup's store.
            has_root: the backup has the user `root` with the role `root`.

        Raises:
            LeaderTooOld: the leader does not know users and roles.
            RestoreRefused: the restored store would be closed to everybody.
        """
        if self._replica.state.leader_version < ACCOUNTS_VERSION:
            raise LeaderTooOld("the leader is of an earlier release, which can't restore users; finish the rollout")
        if enables and self.build_enable().needs_root:
            own_root = self._accounts.users.get(ROOT)
            if not (has_root if own_root is None else ROOT in own_root.roles):
                raise RestoreRefused(_CANNOT_CLOSE.format("there would be no user 'root' with the role 'root'"))

    def build_enable(self) -> EnableAuth:
        """Return the change that closes a restored store. Raises `RestoreRefused` if none of its users could log in."""
        enable = self._users.build_enable()
        if enable.needs_root and not self._users.is_managed:
            raise RestoreRefused(_CANNOT_CLOSE.format("--etcd-user-management is off"))
        return enable

    def find_conflicts(self, saved: LoadAccounts) -> NameConflicts:
        """Compare the store with the roles and users of a step that is done."""
        roles, restore = self._accounts.roles, self._replica.state.parts.restore
        differing = [
            name
            for name, role in saved.roles.items()
            if set(roles.get(name, role).permissions) != set(role.permissions)
        ]
        conflicts = NameConflicts(differing, [], {})
        for name, user in saved.users.items():
            found = self._accounts.users.get(name, user)
            is_restored = restore is not None and 0 < restore.auth_revision < found.narrowed_at
            if self._guard.policy.has_user(name) or not (is_restored or replace(found, narrowed_at=0) == user):
                conflicts.users.append(name)
            elif missing := sorted(set(user.roles) - set(found.roles)):
                conflicts.withheld[name] = missing
        return conflicts

    def send(self, call: Call, step: RestoreStep) -> FutureLike:
        """Start a step of a restore, and return the future for `Writes.take_result`.

        It raises the errors of `require_restorable`, `InvalidKey` and `TransactionTooLarge`.
        """
        self.require_restorable(call)
        if isinstance(step, LoadBackup):
            limit_bytes = request_limit_bytes(self._state.value_limit_bytes) + KEY_LIMIT_BYTES
            if count_parts(step) > MAX_LOAD_PARTS or count_data_bytes(step) > limit_bytes:
                raise TransactionTooLarge(
                    f"one step may load {MAX_LOAD_PARTS} keys, leases, users and roles, and {limit_bytes} bytes"
                )
            for key, _, _ in step.items:
                check_key(key)
            if step.accounts is not None:
                users = {name: user for name, user in step.accounts.users.items() if not self._is_left_to_file(name)}
                step = replace(step, accounts=LoadAccounts(step.accounts.roles, users))
                return start_task(self._write_and_catch_up(build_command(call.require_caller(), step)))
        else:
            self._guard.audit.record_command(call, query=b"")
        return self._replica.write(build_command(call.require_caller(), step))

    def _is_left_to_file(self, name: str) -> bool:
        """Return whether a user is not restored, because the access file has its name.

        After its removal from the file, a user could otherwise log in to the account with its certificate. Only `root`
        is restored anyway if the file is open, because `AuthEnable` needs it.
        """
        return bool(name) and self._guard.policy.has_user(name) and (name != ROOT or self._guard.is_closed_by_file)

    async def _write_and_catch_up(self, transaction: Transaction) -> WriteResult:
        result = await self._replica.write(transaction)
        await self._users.catch_up()  # for `find_conflicts`
        return result
