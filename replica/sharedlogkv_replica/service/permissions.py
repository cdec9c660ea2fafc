"""Permissions that can be checked from the head of a request, so that a forbidden body is never read."""

import enum
from dataclasses import dataclass
from typing import Final

from sharedlogkv_replica.core.access.authorization import Action, Caller, is_allowed, key_end
from sharedlogkv_replica.errors import AccessDenied, DenialReason


class Scope(enum.Enum):
    """The keys on which a caller needs an action. With `ANY_KEY`, the service checks each key later."""

    KEY = "this key"
    ANY_KEY = "at least one prefix"
    ALL_KEYS = "the empty prefix"


@dataclass(frozen=True, slots=True)
class Permission:
    """The permission that an endpoint needs: `action`, or else `alternative`, on the keys of `scope`."""

    action: Action
    scope: Scope
    alternative: Action | None = None


READER: Final = Permission(Action.READ, Scope.ANY_KEY)
WRITER: Final = Permission(Action.WRITE, Scope.ANY_KEY)
READER_OR_WRITER: Final = Permission(Action.READ, Scope.ANY_KEY, Action.WRITE)
READER_OF_ALL: Final = Permission(Action.READ, Scope.ALL_KEYS)
WRITER_OF_ALL: Final = Permission(Action.WRITE, Scope.ALL_KEYS)
ADMIN_OF_ALL: Final = Permission(Action.ADMIN, Scope.ALL_KEYS)


def is_admin(caller: Caller) -> bool:
    """Return whether `caller` may use the leases of all users."""
    return is_allowed(caller, Action.ADMIN, b"", None)


def require_permission(caller: Caller, permission: Permission, key: bytes = b"") -> None:
    """Raise `AccessDenied` unless `caller` has `permission`. Only `Scope.KEY` needs the `key`."""
    action, scope, alternative = permission.action, permission.scope, permission.alternative
    if not _may(caller, action, scope, key) and (alternative is None or not _may(caller, alternative, scope, key)):
        who = f"the user {caller.name!r}" if caller.name else "without an access file, every caller"
        detail = f"{who} lacks a rule that allows {action.value} on {scope.value}"
        raise AccessDenied(DenialReason.FORBIDDEN, detail, user=caller.name)


def _may(caller: Caller, action: Action, scope: Scope, key: bytes) -> bool:
    if scope is Scope.KEY:
        return is_allowed(caller, action, key, key_end(key))
    if scope is Scope.ANY_KEY:
        return bool(caller.ranges[action].starts)
    return is_allowed(caller, action, b"", None)


def require_read_for_condition(caller: Caller, key: bytes) -> None:
    """Raise `AccessDenied` unless `caller` may make a write depend on `key`."""
    if not is_allowed(caller, Action.READ, key, key_end(key)):
        detail = f"a condition reveals the key's version, so the user {caller.name!r} also needs read on this key"
        raise AccessDenied(DenialReason.FORBIDDEN, detail, user=caller.name)
