r"""Accounts: the users and roles that admins manage through etcd's API, and their records in the log.

| key | value |
|---|---|
| `\0Slkv/auth/state` | `AuthState`; each change writes it |
| `\0Slkv/auth/user/` and a name in percent-encoding | `User`; null once it is deleted |
| `\0Slkv/auth/role/` and a name in percent-encoding | `Role`; null once it is deleted |
| `\0Slkv/auth/copy/` and more | a part of an `AccountsCopy`, for a short time after a loss (`copy_records.py`) |

Each record has the whole state of its key, so compaction loses nothing. The records take no revision of the store. As
in etcd, they have a counter of their own, the *auth revision*.

A replica checks a caller by its own map, which may be behind. So each write names the auth revision of that check, and
the leader refuses it if the user has lost a right since (`Accounts.require_current`). After a loss of records, the auth
revisions skip too, and the leader refuses the skipped numbers (`recovery.py`).

Leases and `Idempotency-Key`s belong to a name, so a user that is added again has those of the former user. They give it
no right: each write is checked, and a keepalive or a revocation needs `write` on all keys of the lease.

A record that can't be decoded gives no right: such a user or role does not exist, and such a state closes the store.
"""

import enum
from collections.abc import Iterable
from typing import Annotated, Final, NamedTuple, TypeVar, final
from urllib.parse import quote, unquote

import msgspec

from sharedlogkv_replica.core.access.authorization import (
    ANONYMOUS_REVISION,
    Action,
    Caller,
    KeyRange,
    KeyRanges,
    key_end,
)
from sharedlogkv_replica.core.keys import EXTENSION_PREFIX
from sharedlogkv_replica.core.records import Entry, LogRecord
from sharedlogkv_replica.errors import RightsChanged

ACCOUNTS_PREFIX: Final = EXTENSION_PREFIX + b"auth/"
_STATE_KEY: Final = ACCOUNTS_PREFIX + b"state"
_USER_PREFIX: Final = ACCOUNTS_PREFIX + b"user/"
_ROLE_PREFIX: Final = ACCOUNTS_PREFIX + b"role/"
COPY_PREFIX: Final = ACCOUNTS_PREFIX + b"copy/"

ROOT: Final = "root"
"""The role that makes a user an admin, even if it was never added. `AuthEnable` needs a user with this name, too."""

FIRST_AUTH_REVISION: Final = 1
AUTH_REVISION_LIMIT: Final = 1 << 62
NO_OFFSET: Final = -1
NO_END: Final = b"\x00"
"""As the end of a range: there is no upper bound."""

_Name = Annotated[str, msgspec.Meta(min_length=1, max_length=256)]
_Revision = Annotated[int, msgspec.Meta(ge=0, lt=AUTH_REVISION_LIMIT)]


class PermissionType(enum.IntEnum):
    """The actions that a permission allows. The numbers are etcd's."""

    READ = 0
    WRITE = 1
    READWRITE = 2


_ACTIONS: Final = {
    PermissionType.READ: (Action.READ,),
    PermissionType.WRITE: (Action.WRITE,),
    PermissionType.READWRITE: (Action.READ, Action.WRITE),
}


class RolePermission(msgspec.Struct, frozen=True, rename="camel", gc=False):
    """A permission on the keys from `key` to `range_end`, which is exclusive. An empty end means `key` alone."""

    key: bytes
    range_end: bytes
    type: PermissionType

    @property
    def key_range(self) -> KeyRange:
        """The keys. No key is empty, so a range from the smallest key begins where the empty prefix does."""
        start = b"" if self.key == b"\x00" else self.key
        return start, None if self.range_end == NO_END else self.range_end or key_end(self.key)


class Role(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True, gc=False):
    """A role.

    Attributes:
        permissions: sorted by key.
        narrowed_at: auth revision at which the role was added, or has last lost a right. Earlier releases add a
            role with 0.
        matched_at: auth revision at which a restore has found that the role allows no more than the backup's role of
            this name. It matters only during that restore.
    """

    permissions: tuple[RolePermission, ...] = ()
    narrowed_at: _Revision = 0
    matched_at: _Revision = 0

    def covers(self, other: "Role") -> bool:
        """Return whether this role allows everything that `other` allows."""
        own = {action: KeyRanges(self.ranges(action)) for action in Action}
        return all(own[action].covers(*each) for action in Action for each in other.ranges(action))

    def ranges(self, action: Action) -> list[KeyRange]:
        """Return the ranges on which a permission allows `action`. They may overlap."""
        return [each.key_range for each in self.permissions if action in _ACTIONS[each.type]]


class PasswordHash(msgspec.Struct, frozen=True, rename="camel", gc=False):
    """The stored form of a password. `passwords.py` explains the fields."""

    iterations: Annotated[int, msgspec.Meta(ge=1, le=100)]
    salt: bytes
    stored_key: bytes


class User(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True, gc=False):
    """A user.

    Attributes:
        roles: sorted names. Each role exists, except perhaps `ROOT`.
        password: None if no password is valid.
        no_password: True if the user never gets a password, and logs in with a certificate.
        narrowed_at: auth revision at which the user was added, or has last lost a role or a password.
    """

    roles: tuple[str, ...] = ()
    password: PasswordHash | None = None
    no_password: bool = False
    narrowed_at: _Revision = 0


class AuthSkip(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The auth revisions between `after` and `to` may be lost. Their changes up to `known_version` were recovered."""

    after: _Revision
    to: _Revision
    known_version: Annotated[int, msgspec.Meta(ge=0, le=2 * AUTH_REVISION_LIMIT - 1)]


class AuthState(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True, gc=False):
    """The state of the accounts as a whole.

    Attributes:
        enabled: True from `AuthEnable` until `AuthDisable`.
        revision: the auth revision.
        in_doubt: True if the log may have lost an `AuthEnable`. Either of the two calls ends this.
        skips: the last skips, the oldest first.
    """

    enabled: bool
    revision: Annotated[int, msgspec.Meta(ge=FIRST_AUTH_REVISION, lt=AUTH_REVISION_LIMIT)]
    in_doubt: bool = False
    skips: tuple[AuthSkip, ...] = ()

    @property
    def changed_at(self) -> int:
        """The auth revision of the last change. A skip is no change."""
        return self.skips[-1].known_version // 2 if self.skips and self.skips[-1].to == self.revision else self.revision

    @property
    def version(self) -> int:
        """A number that grows with each change, also with `AuthEnable`, which takes no auth revision."""
        return 2 * self.changed_at + self.enabled


class AccountsCopy(msgspec.Struct, frozen=True, rename="camel"):
    """The accounts of one map. `is_complete` is False if a missing account need not be a deleted one."""

    state: AuthState
    users: dict[_Name, User]
    roles: dict[_Name, Role]
    is_complete: bool = True


class AccountChanges(NamedTuple):
    """Names of the users and roles that were added, changed or deleted. A record may change nothing."""

    users: set[str]
    roles: set[str]


class _RoleSummary(NamedTuple):
    """The keys that the roles of one user may write, and the latest `Role.narrowed_at` of these roles."""

    writable: KeyRanges
    narrowed_at: int


@final
class Accounts:
    """The accounts at the position of the map.

    `replication/state/account_keeper.py` maintains the last four attributes.

    Attributes:
        users: the users by name.
        roles: the roles by name.
        members: the users of each role that has any.
        is_enabled: True from `AuthEnable` until `AuthDisable`.
        revision: the auth revision.
        size_bytes: size of the records of all users and roles.
        record_bytes: size of each of these records, by key.
        state_offset: offset of the newest state record; `NO_OFFSET` if there is none.
        copy_parts: the values of the records with `COPY_PREFIX`, by key.
        changes: number of the calls of `apply`.
        is_loaded: True once the map was read to its end.
        is_complete: False while the map is known to lack records, or may be wrong.
        trusted_from: a state record below this offset does not prove that the store is open.
        kept_copies: the accounts of dropped maps, until the log is known to have their changes.
    """

    def __init__(self) -> None:
        self.users: Final[dict[str, User]] = {}
        self.roles: Final[dict[str, Role]] = {}
        self.members: Final[dict[str, set[str]]] = {}
        self.is_enabled = False
        self.revision = FIRST_AUTH_REVISION
        self.size_bytes = 0
        self.record_bytes: Final[dict[bytes, int]] = {}
        self.state_offset = NO_OFFSET
        self.copy_parts: Final[dict[bytes, bytes]] = {}
        self.changes = 0
        self.is_loaded = False
        self.is_complete = True
        self.trusted_from = NO_OFFSET
        self.kept_copies: Final[list[AccountsCopy]] = []
        self._is_doubt_logged = False
        self._skips: tuple[AuthSkip, ...] = ()
        self._summaries: dict[str, _RoleSummary] = {}  # by user, until the user or one of its roles changes

    @property
    def is_in_doubt(self) -> bool:
        """True if the store is open by its records, but the log may have lost an `AuthEnable`."""
        has_lost_state = self.state_offset == NO_OFFSET and bool(self.users)  # each change writes a state record
        return not self.is_enabled and (
            self._is_doubt_logged or has_lost_state or self.state_offset < self.trusted_from
        )

    @property
    def state(self) -> AuthState:
        """The state. Each new state record starts from it, so that no doubt and no skip is forgotten."""
        return AuthState(self.is_enabled, self.revision, self.is_in_doubt, self._skips)

    def copy(self) -> AccountsCopy:
        """Return the accounts as a value."""
        return AccountsCopy(self.state, dict(self.users), dict(self.roles), self.is_complete)

    def apply(self, records: Iterable[LogRecord]) -> AccountChanges:
        """Apply the records about accounts, and ignore all others."""
        changes = AccountChanges(set(), set())
        self.changes += 1
        for offset, key, value, _ in records:
            if key == _STATE_KEY:
                state = _decode(value, AuthState) or AuthState(enabled=True, revision=self.revision)
                self.is_enabled, self.revision = state.enabled, state.revision
                self.state_offset, self._is_doubt_logged, self._skips = offset, state.in_doubt, state.skips
            elif key is not None and key.startswith(COPY_PREFIX):
                if value is None:
                    self.copy_parts.pop(key, None)
                else:
                    self.copy_parts[key] = value
            elif key is not None and (name := _parse_name(key, _USER_PREFIX)):
                user = _decode(value, User)
                if user != self.users.get(name):
                    changes.users.add(name)
                    self._move_member(name, () if user is None else user.roles)
                self._replace(self.users, name, user, Entry(key, value))
            elif key is not None and (name := _parse_name(key, _ROLE_PREFIX)):
                role = _decode(value, Role)
                if role != self.roles.get(name):
                    changes.roles.add(name)
                self._replace(self.roles, name, role, Entry(key, value))
        for name in self.find_affected(changes):
            self._summaries.pop(name, None)
        return changes

    def find_affected(self, changes: AccountChanges) -> set[str]:
        """Return the users that have changed, or have a role that has changed."""
        return changes.users.union(*(self.members.get(role, ()) for role in changes.roles))

    def _move_member(self, name: str, roles: tuple[str, ...]) -> None:
        for role in set(self.users[name].roles) if name in self.users else ():
            self.members[role].remove(name)
            if not self.members[role]:
                del self.members[role]
        for role in roles:
            self.members.setdefault(role, set()).add(name)

    def keep_copy(self) -> None:
        """Keep a copy of the accounts if they were loaded, because the log may have lost some."""
        if self.is_loaded and (copy := self.copy()) not in self.kept_copies:
            self.kept_copies.append(copy)

    def clear(self) -> AccountChanges:
        """Keep a copy, and then forget all records."""
        self.keep_copy()
        self.is_loaded, self.is_complete, self._is_doubt_logged, self._skips = False, True, False, ()
        self.state_offset = self.trusted_from = NO_OFFSET
        self.copy_parts.clear()
        changes = AccountChanges(set(self.users), set(self.roles))
        self.users.clear()
        self.roles.clear()
        self.members.clear()
        self._summaries.clear()
        self.record_bytes.clear()
        self.is_enabled, self.revision, self.size_bytes = False, FIRST_AUTH_REVISION, 0
        return changes

    def build_caller(self, name: str) -> Caller:
        """Return a caller with the present rights of an existing user."""
        user = self.users[name]
        if ROOT in user.roles:
            return Caller(name, [(Action.ADMIN, b"")], auth_revision=self.revision)
        roles = self._roles_of(user)
        ranges = [(action, each) for action in Action for role in roles for each in role.ranges(action)]
        return Caller(name, [], ranges=ranges, auth_revision=self.revision)

    def find_writable(self, name: str) -> KeyRanges:
        """Return the keys that an existing user may write."""
        return self._summarize(name).writable

    def require_current(self, name: str, auth_revision: int) -> None:
        """Raise `RightsChanged` if a caller with this `Caller.auth_revision` has rights that its user has lost."""
        if auth_revision == ANONYMOUS_REVISION:
            if self.is_enabled:
                raise RightsChanged("AuthEnable has closed the store; send the request again, with credentials")
            return
        if auth_revision != self.revision and self._is_lost(auth_revision):
            raise RightsChanged(f"the log has lost the records by which {name!r} was checked; send the request again")
        user = self.users.get(name)
        if user is None or user.narrowed_at > auth_revision or self._has_narrowed_role(name, auth_revision):
            raise RightsChanged(f"the rights of the user {name!r} have just changed; send the request again")

    def _is_lost(self, auth_revision: int) -> bool:
        if not self._skips:
            return auth_revision > self.revision
        return auth_revision > self.revision or any(each.after < auth_revision < each.to for each in self._skips)

    def _has_narrowed_role(self, name: str, auth_revision: int) -> bool:
        return auth_revision < self.revision and self._summarize(name).narrowed_at > auth_revision

    def _summarize(self, name: str) -> _RoleSummary:
        if name not in self._summaries:
            user = self.users[name]
            roles = [] if ROOT in user.roles else self._roles_of(user)  # an admin's rights depend on no role's record
            narrowed_at = max((role.narrowed_at for role in roles), default=0)
            self._summaries[name] = _RoleSummary(self.build_caller(name).ranges[Action.WRITE], narrowed_at)
        return self._summaries[name]

    def _roles_of(self, user: User) -> list[Role]:
        return [self.roles[name] for name in user.roles if name in self.roles]

    def _replace(self, by_name: "dict[str, _Account]", name: str, account: "_Account | None", entry: Entry) -> None:
        self.size_bytes -= self.record_bytes.pop(entry.key, 0)
        if account is None:
            by_name.pop(name, None)
        else:
            by_name[name] = account
            self.record_bytes[entry.key] = account_bytes(entry)
            self.size_bytes += account_bytes(entry)


_Account = TypeVar("_Account", User, Role)
_Record = TypeVar("_Record", User, Role, AuthState)


def account_bytes(entry: Entry) -> int:
    """Return the part of `Accounts.size_bytes` that the record of a user or a role takes."""
    return 0 if entry.value is None else len(entry.key) + len(entry.value)


def encode_user(name: str, user: User | None) -> Entry:
    """Return the record that writes a user, or deletes it if `user` is None."""
    return Entry(_build_key(_USER_PREFIX, name), None if user is None else msgspec.json.encode(user))


def encode_role(name: str, role: Role | None) -> Entry:
    """Return the record that writes a role, or deletes it if `role` is None."""
    return Entry(_build_key(_ROLE_PREFIX, name), None if role is None else msgspec.json.encode(role))


def encode_auth_state(state: AuthState) -> Entry:
    """Return the record of `state`."""
    return Entry(_STATE_KEY, msgspec.json.encode(state))


def _build_key(prefix: bytes, name: str) -> bytes:
    return prefix + quote(name, safe="").encode()  # only a printable key is reserved


def _parse_name(key: bytes, prefix: bytes) -> str:
    """Return the name in `key`; "" if `_build_key` makes no such key."""
    name = unquote(key[len(prefix) :]) if key.startswith(prefix) else ""
    return name if _build_key(prefix, name) == key else ""


def _decode(value: bytes | None, kind: type[_Record]) -> _Record | None:
    try:
        return None if value is None else msgspec.json.decode(value, type=kind)
    except (ValueError, RecursionError):  # msgspec's errors are ValueErrors
        return None
