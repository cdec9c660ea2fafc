"""Plan a change of users or roles, with the rules and the errors of etcd's `server/auth/store.go`.

A change is the first transaction of its batch, so it sees only the map. The log gets its effects, as whole records.

Invariants:
    1. Each role of a user exists, or is `root`. So a role that is added again has none of the former role's users.
    2. A record that takes a right away has the new auth revision in `narrowed_at`.
    3. The accounts stay within the limits below, which bound their memory. Taking something away always works.
"""

from typing import Final, NamedTuple, assert_never, final

import msgspec
from msgspec.structs import replace

from sharedlogkv_replica import errors
from sharedlogkv_replica.core.access.accounts import (
    NO_END,
    ROOT,
    Accounts,
    PermissionType,
    Role,
    RolePermission,
    User,
    account_bytes,
    encode_auth_state,
    encode_role,
    encode_user,
)
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.revisions import record_bound_bytes
from sharedlogkv_replica.core.writes.account_changes import (
    AccountChange,
    AddRole,
    AddUser,
    ChangePassword,
    DeleteRole,
    DeleteUser,
    DisableAuth,
    EnableAuth,
    GrantPermission,
    GrantRole,
    LoadAccounts,
    RevokePermission,
    RevokeRole,
    RoleChange,
    UserChange,
)

NAME_LIMIT_BYTES: Final = 256
MAX_ACCOUNTS: Final = 20_000
"""Limit of the users and roles together."""
ACCOUNT_LIMIT_BYTES: Final = 64 << 10
ACCOUNTS_LIMIT_BYTES: Final = 4 << 20
"""Limits of the record of one user or role, and of all these records."""

_USERS_AT_ONCE: Final = 1000  # that lose a deleted role
_LAST_RECORDS_BYTES: Final = 2048  # upper bound of the deletion of a role and the `AuthState` without its skips


class PlannedChange(NamedTuple):
    """The records to append. `is_done` is False if the change has done a part of its work, and must be repeated."""

    entries: list[Entry]
    is_done: bool


def plan_account_change(
    accounts: Accounts, change: AccountChange, *, room_bytes: int, record_growth_bytes: int = 0, own_until: int = 0
) -> PlannedChange:
    """Plan `change` for an empty batch with this much room. `accounts` stay as they are.

    For `LoadAccounts`, `own_until` is the auth revision before the restore.

    Raises:
        AccountConflict: the change does not fit the present users and roles.
        InvalidAccount: a name or a range is not valid, or a limit is exceeded.
        TransactionTooLarge: the records fit no batch.
    """
    planner = _AccountPlanner(accounts, room_bytes, record_growth_bytes, own_until)
    planner.run(change)
    entries = planner.entries
    in_doubt = accounts.is_in_doubt and not isinstance(change, EnableAuth | DisableAuth)
    state = replace(accounts.state, enabled=planner.is_enabled, in_doubt=in_doubt)
    if entries or state != accounts.state:
        takes_revision = not isinstance(change, EnableAuth)  # as in etcd
        entries.append(encode_auth_state(replace(state, revision=accounts.revision + takes_revision)))
    if sum(record_bound_bytes(entry.key, entry.value) + record_growth_bytes for entry in entries) > room_bytes:
        raise errors.TransactionTooLarge(f"the users and roles take more than the {room_bytes} bytes of a batch")
    return PlannedChange(entries, planner.is_done)


@final
class _AccountPlanner:
    def __init__(self, accounts: Accounts, room_bytes: int, record_growth_bytes: int, own_until: int) -> None:
        self.entries: list[Entry] = []
        self.is_enabled = accounts.is_enabled
        self.is_done = True
        self._accounts = accounts
        self._room_bytes = room_bytes
        self._own_until = own_until
        self._record_growth_bytes = record_growth_bytes
        self._revision = accounts.revision + 1

    def run(self, change: AccountChange) -> None:
        if isinstance(change, EnableAuth):
            self._enable(change)
        elif isinstance(change, DisableAuth):
            self.is_enabled = False
        elif isinstance(change, LoadAccounts):
            self._load(change)
        elif isinstance(change, UserChange):
            self._change_user(change)
        else:
            self._change_role(change)
        if isinstance(change, AddUser | AddRole | GrantRole | GrantPermission | LoadAccounts) and self.entries:
            self._check_limits()

    def _enable(self, change: EnableAuth) -> None:
        if change.needs_root and not self.is_enabled:
            root = self._accounts.users.get(ROOT)
            if root is None:
                raise errors.RootUserMissing("the store would have no admin; add the user 'root'")
            if ROOT not in root.roles:
                raise errors.RootRoleMissing("the store would have no admin; give the user 'root' the role 'root'")
        self.is_enabled = True

    # --- restores ---

    def _load(self, change: LoadAccounts) -> None:
        accounts = self._accounts
        roles = {name: self._load_role(name, role) for name, role in change.roles.items()}
        # After a loss, a user of the store may name a missing role. The backup's role is not meant.
        added = {name for name in roles if name not in accounts.roles and name != ROOT}
        for name in sorted({user for role in added for user in accounts.members.get(role, ())}):
            user = accounts.users[name]
            self._write_user(name, replace(user, roles=tuple(each for each in user.roles if each not in added)))
        for name, user in change.users.items():
            if name not in accounts.users:
                _check_name(name)
                _check_fields(name, user)
                granted = tuple(
                    each
                    for each in sorted(set(user.roles))
                    if each == ROOT or self._fits_backup(roles.get(each) or self._require_role(each))
                )
                self._write_user(name, replace(user, roles=granted, narrowed_at=self._revision))

    def _load_role(self, name: str, saved: Role) -> Role:
        """Return the role as the store will have it."""
        _check_name(name)
        for permission in saved.permissions:
            _check_range(permission)
        role = self._accounts.roles.get(name)
        if role is None:
            role = Role(_sort(saved.permissions), self._revision)
        elif saved.covers(role) and not self._fits_backup(role):
            role = replace(role, matched_at=self._revision)  # its users come in later steps, perhaps to another leader
        else:
            return role
        self._write_role(name, role)
        return role

    def _fits_backup(self, role: Role) -> bool:
        return max(role.narrowed_at, role.matched_at) > self._own_until

    # --- users ---

    def _change_user(self, change: UserChange) -> None:
        name = change.user
        match change:
            case AddUser(password=password):
                _check_name(name)
                if name in self._accounts.users:
                    raise errors.UserExists(f"there is already a user {name!r}")
                self._write_user(name, User((), password, password is None, self._revision))
            case DeleteUser():
                self._keep_root(name)
                self._require_user(name)
                self._write_user(name, None)
            case ChangePassword():
                user = self._require_user(name)
                password = None if user.no_password else change.password
                narrowed_at = user.narrowed_at if password == user.password else self._revision
                self._write_user(name, replace(user, password=password, narrowed_at=narrowed_at))
            case GrantRole(role=role):
                user = self._require_user(name)
                if role != ROOT:
                    self._require_role(role)
                if role not in user.roles:
                    self._write_user(name, replace(user, roles=tuple(sorted((*user.roles, role)))))
            case RevokeRole(role=role):
                self._keep_root(name, role)
                if role not in self._require_user(name).roles:
                    raise errors.RoleNotGranted(f"the user {name!r} does not have the role {role!r}")
                self.entries.append(self._encode_without_role(name, role))
            case _:
                assert_never(change)

    def _encode_without_role(self, name: str, role: str) -> Entry:
        user = self._accounts.users[name]
        roles = tuple(each for each in user.roles if each != role)
        return encode_user(name, replace(user, roles=roles, narrowed_at=self._revision))

    def _require_user(self, name: str) -> User:
        if name not in self._accounts.users:
            raise errors.UserNotFound(f"there is no user {name!r}")
        return self._accounts.users[name]

    def _write_user(self, name: str, user: User | None) -> None:
        self.entries.append(encode_user(name, user))

    # --- roles ---

    def _change_role(self, change: RoleChange) -> None:
        name = change.role
        match change:
            case AddRole():
                _check_name(name)
                if name in self._accounts.roles:
                    raise errors.RoleExists(f"there is already a role {name!r}")
                self._write_role(name, Role((), self._revision))
            case DeleteRole():
                self._keep_root(name)
                self._require_role(name)
                self._delete_role(name)
            case GrantPermission(permission=permission):
                _check_range(permission)
                self._grant(name, self._require_role(name), permission)
            case RevokePermission(key=key, range_end=range_end):
                permissions = self._require_role(name).permissions
                kept = tuple(each for each in permissions if (each.key, each.range_end) != (key, range_end))
                if len(kept) == len(permissions):
                    raise errors.PermissionNotGranted(f"the role {name!r} has no permission with this key and end")
                self._write_role(name, Role(kept, self._revision))
            case _:
                assert_never(change)

    def _grant(self, name: str, role: Role, new: RolePermission) -> None:
        by_range = {(each.key, each.range_end): each for each in role.permissions}
        old = by_range.get((new.key, new.range_end), new)
        by_range[new.key, new.range_end] = new
        is_narrower = new.type not in (old.type, PermissionType.READWRITE)
        self._write_role(
            name, Role(_sort(tuple(by_range.values())), self._revision if is_narrower else role.narrowed_at)
        )

    def _delete_role(self, name: str) -> None:
        free_bytes = self._room_bytes - _LAST_RECORDS_BYTES - len(msgspec.json.encode(self._accounts.state.skips))
        for user in sorted(self._accounts.members.get(name, ())):
            entry = self._encode_without_role(user, name)
            free_bytes -= record_bound_bytes(entry.key, entry.value) + self._record_growth_bytes
            if self.entries and (free_bytes < 0 or len(self.entries) >= _USERS_AT_ONCE):
                self.is_done = False
                return
            self.entries.append(entry)
        self._write_role(name, None)

    def _require_role(self, name: str) -> Role:
        if name not in self._accounts.roles:
            raise errors.RoleNotFound(f"there is no role {name!r}")
        return self._accounts.roles[name]

    def _write_role(self, name: str, role: Role | None) -> None:
        self.entries.append(encode_role(name, role))

    # --- checks ---

    def _keep_root(self, *names: str) -> None:
        if self.is_enabled and all(name == ROOT for name in names):
            raise errors.RootRequired("after AuthEnable, the store keeps the user 'root' with the role 'root'")

    def _check_limits(self) -> None:
        old_bytes = self._accounts.record_bytes
        if any(account_bytes(entry) > ACCOUNT_LIMIT_BYTES for entry in self.entries):
            raise errors.InvalidAccount(
                f"a user or a role may take {ACCOUNT_LIMIT_BYTES} bytes; use fewer roles, or fewer permissions"
            )
        added = sum(entry.key not in old_bytes for entry in self.entries)
        grown = sum(account_bytes(entry) - old_bytes.get(entry.key, 0) for entry in self.entries)
        if len(old_bytes) + added > MAX_ACCOUNTS or self._accounts.size_bytes + grown > ACCOUNTS_LIMIT_BYTES:
            raise errors.InvalidAccount(
                f"a store may have {MAX_ACCOUNTS} users and roles, in {ACCOUNTS_LIMIT_BYTES} bytes; delete some"
            )


def _sort(permissions: tuple[RolePermission, ...]) -> tuple[RolePermission, ...]:
    return tuple(sorted(permissions, key=lambda each: each.key))


def _check_name(name: str) -> None:
    if not 0 < len(name.encode()) <= NAME_LIMIT_BYTES:
        raise errors.InvalidAccount(f"a name must have 1 to {NAME_LIMIT_BYTES} bytes, not {len(name.encode())}")


def _check_range(permission: RolePermission) -> None:
    key, end = permission.key, permission.range_end
    if not key or (end not in (b"", NO_END) and end <= key):
        raise errors.InvalidPermission("a permission needs a key, and its end must be above this key")


def _check_fields(name: str, user: User) -> None:
    """Refuse a user whose record no replica would decode."""
    try:
        msgspec.json.decode(msgspec.json.encode(user), type=User)
    except msgspec.ValidationError as error:
        raise errors.InvalidAccount(f"the user {name!r} is not valid: {error}") from None
