"""User management: admins read and change users and roles, and users log in with their passwords.

Each request first waits until the map is current, so its caller is checked by the newest accounts. A change also waits
afterwards, so it is in force at this replica when it returns. In an open store, anybody counts as an admin, as in etcd.

Requests may raise `AccessDenied`, `NotReady`, and the errors of a linearizable read.
"""

from typing import Final, final
from urllib.parse import urlencode

from sharedlogkv_replica.core.access.accounts import Accounts, PasswordHash, Role, User
from sharedlogkv_replica.core.control_records import ACCOUNTS_VERSION
from sharedlogkv_replica.core.writes.account_changes import (
    AccountChange,
    AddUser,
    DeleteUser,
    DisableAuth,
    EnableAuth,
    GrantPermission,
    RevokePermission,
    UserChange,
    change_bound_bytes,
)
from sharedlogkv_replica.core.writes.account_planner import ACCOUNT_LIMIT_BYTES
from sharedlogkv_replica.core.writes.transactions import TransactionResult
from sharedlogkv_replica.errors import (
    InvalidAccount,
    LeaderTooOld,
    RoleNotFound,
    UserExists,
    UserNotFound,
)
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.logins import Logins
from sharedlogkv_replica.service.permissions import ADMIN_OF_ALL
from sharedlogkv_replica.service.state import StoreState
from sharedlogkv_replica.service.transaction_rights import build_command

PASSWORD_LIMIT_BYTES: Final = 1024


@final
class Users:
    """The users and roles, through one replica.

    Attributes:
        is_managed: whether user management is on. If not, a protocol may use only `auth_revision`.
    """

    def __init__(self, replica: Replica, state: StoreState, guard: Guard, logins: Logins) -> None:
        self.is_managed = logins.is_managed
        self._replica = replica
        self._accounts = replica.state.accounts
        self._state = state
        self._guard = guard
        self._logins = logins

    @property
    def auth_revision(self) -> int:
        """The auth revision of the map."""
        return self._accounts.revision

    # --- for anybody ---

    async def catch_up(self) -> None:
        """Wait until the map has all confirmed changes."""
        await self._logins.catch_up()

    async def create_token(self, call: Call, name: str, password: bytes) -> str | None:
        """Return the token of the user with this name and password; None if there is none."""
        return await self._logins.create_token(self._guard.policy, name, password, client=call.client_address)

    def has_no_password(self, name: str) -> bool:
        """Return whether a user was added without a password."""
        return name in self._accounts.users and self._accounts.users[name].no_password

    # --- reading ---

    async def get_user(self, call: Call, name: str) -> User:
        """Return a user to an admin, or to this user. Raises `UserNotFound`."""
        await self._confirm(call)
        if not name or name != call.require_caller().account:
            self._require_admin(call)
        if name not in self._accounts.users:
            raise UserNotFound(f"there is no user {name!r}")
        return self._accounts.users[name]

    async def get_role(self, call: Call, name: str) -> Role:
        """Return a role to an admin, or to a user that has it. Raises `RoleNotFound`."""
        await self._confirm(call)
        if name not in self._accounts.users.get(call.require_caller().account, User()).roles:
            self._require_admin(call)
        if name not in self._accounts.roles:
            raise RoleNotFound(f"there is no role {name!r}")
        return self._accounts.roles[name]

    async def get_all(self, call: Call) -> Accounts:
        """Return all users and roles to an admin, who must not change them."""
        await self._confirm(call)
        self._require_admin(call)
        return self._accounts

    # --- changing ---

    async def hash_password(self, call: Call, name: str, password: bytes, *, is_change: bool) -> PasswordHash:
        """Return the stored form of a password to an admin. Raises `InvalidAccount` if it is too long.

        With `is_change`, the user's present password keeps its form.
        """
        await self._confirm(call)
        self._require_admin(call)
        if len(password) > PASSWORD_LIMIT_BYTES:
            raise InvalidAccount(f"a password may have {PASSWORD_LIMIT_BYTES} bytes")
        old = self._accounts.users.get(name, User()).password if is_change else None
        return await self._logins.hasher.create(name, password, client=call.client_address, old=old)

    def build_enable(self) -> EnableAuth:
        """Return the change that closes the store."""
        return EnableAuth(needs_root=not self._guard.is_closed_by_file)

    async def change(self, call: Call, change: AccountChange) -> None:
        """Carry out an admin's change.

        Raises:
            InvalidAccount: the change is too large, or it concerns the access file.
            LeaderTooOld: the leader does not know such changes.
            ReplicaError: an error of `plan_account_change` or of `Replica.write`.
        """
        await self._confirm(call)
        self._check_change(call, change)
        self._guard.audit.record_command(call, query=_describe(change))
        while not await self._send(call, change):
            await self._confirm(call)
            self._check_change(call, change)
        await self.catch_up()

    async def _confirm(self, call: Call) -> None:
        self._state.require_ready()
        await self.catch_up()
        self._guard.admit_again(call)

    def _require_admin(self, call: Call) -> None:
        if not self._guard.is_open:  # an open store has no admin
            self._guard.require_permission(call, ADMIN_OF_ALL)

    def _check_change(self, call: Call, change: AccountChange) -> None:
        self._require_admin(call)
        self._state.require_leader("user management")
        if change_bound_bytes(change) > ACCOUNT_LIMIT_BYTES:
            raise InvalidAccount(f"a user or a role may take {ACCOUNT_LIMIT_BYTES} bytes; use shorter names and keys")
        if isinstance(change, DisableAuth) and self._guard.is_closed_by_file:
            raise InvalidAccount("spec.access, or the access file, closes this store; AuthDisable can't open it")
        if isinstance(change, UserChange) and change.user and self._guard.policy.has_user(change.user):
            self._check_name_of_file(change)
        if self._replica.state.leader_version < ACCOUNTS_VERSION:
            raise LeaderTooOld("the leader is of an earlier release, without users and roles; finish the rollout")

    def _check_name_of_file(self, change: UserChange) -> None:
        """Allow only the deletion of an account that was added before the access file took its name."""
        problem = f"the name {change.user!r} belongs to spec.access, or to the access file; change the user there"
        if isinstance(change, AddUser):
            raise UserExists(problem)
        if not (isinstance(change, DeleteUser) and change.user in self._accounts.users):
            raise InvalidAccount(problem)

    async def _send(self, call: Call, change: AccountChange) -> bool:
        """Return whether the leader has carried out all of the change."""
        result = await self._replica.write(build_command(call.require_caller(), change))
        assert isinstance(result, TransactionResult), "the write had no request id"
        return result.succeeded


def _describe(change: AccountChange) -> bytes:
    """Return the parameters of a change for the audit log, without the password's hash."""
    fields: dict[str, str | bytes] = {}
    if isinstance(change, UserChange):
        fields["user"] = change.user
    if role := getattr(change, "role", ""):
        fields["role"] = role
    if isinstance(change, GrantPermission):
        permission = change.permission
        fields |= {"type": permission.type.name, "key": permission.key, "end": permission.range_end}
    elif isinstance(change, RevokePermission):
        fields |= {"key": change.key, "end": change.range_end}
    return urlencode(fields, safe="/").encode()
