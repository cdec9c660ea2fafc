"""The changes of users and roles, as operations of transactions. `core/writes/account_planner.py` carries them out.

Each one has the meaning of a call of etcd's service `Auth`. No password leaves the replica that has got it.
"""

from typing import TypeAlias

import msgspec

from sharedlogkv_replica.core.access.accounts import PasswordHash, Role, RolePermission, User


class EnableAuth(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=20):
    """Close the store. `needs_root` is False if the access file has closed it, and so has its admins."""

    needs_root: bool


class DisableAuth(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=21):
    """Undo `EnableAuth`."""


class AddUser(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=22):
    """Add a user without roles. With None as its password, it never gets one."""

    user: str
    password: PasswordHash | None


class DeleteUser(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=23):
    """Delete a user."""

    user: str


class ChangePassword(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=24):
    """Replace the password of a user. After None, no password is valid."""

    user: str
    password: PasswordHash | None


class GrantRole(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=25):
    """Give a user a role."""

    user: str
    role: str


class RevokeRole(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=26):
    """Take a role from a user."""

    user: str
    role: str


class AddRole(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=27):
    """Add a role without permissions."""

    role: str


class DeleteRole(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=28):
    """Take a role from its users, and delete it. If they do not fit one batch, repeat it until it has `succeeded`."""

    role: str


class GrantPermission(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=29):
    """Give a role a permission. It replaces a permission with the same key and end."""

    role: str
    permission: RolePermission


class RevokePermission(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=30):
    """Take the permission with exactly this key and end from a role."""

    role: str
    key: bytes
    range_end: bytes


class LoadAccounts(msgspec.Struct, frozen=True, array_like=True, gc=False, tag=31):
    """Add the roles and users of a backup whose names are free. `restore_planner.py` has the rules."""

    roles: dict[str, Role] = {}
    users: dict[str, User] = {}


UserChange: TypeAlias = AddUser | DeleteUser | ChangePassword | GrantRole | RevokeRole
RoleChange: TypeAlias = AddRole | DeleteRole | GrantPermission | RevokePermission
AccountChange: TypeAlias = EnableAuth | DisableAuth | UserChange | RoleChange | LoadAccounts


def change_bound_bytes(change: AccountChange) -> int:
    """Return an upper bound of the size of `change` in a message to the leader."""
    return len(msgspec.msgpack.encode(change))
