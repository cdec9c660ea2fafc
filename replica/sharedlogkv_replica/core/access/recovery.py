"""Recovers the accounts after the log has lost records, from the copies that replicas have kept (ADR 27).

A copy may be older than the log's accounts, or newer. Both may also have changed, if the copy arrives after the skip.
`narrowed_at` tells which record of a user or a role is newer:

| the account is in | result |
|---|---|
| both, with the same `narrowed_at` | the copy's record if the copy is newer, because it may have further rights |
| both, and only one has lost a right | the record with the higher `narrowed_at` |
| both, and each has lost a right | the rights and the password that both have |
| only the log | deleted, if the copy is complete and would know of the account |
| only the copy | added, if the log ends before it |

Invariants:
    1. A copy that the log already includes changes nothing. So a recovery can be repeated, or be written in parts.
    2. A recovery never undoes `AuthEnable`.
    3. The auth revision continues above all lost ones.
"""

from collections.abc import Callable, Sequence
from typing import Final, TypeVar

from msgspec.structs import replace

from sharedlogkv_replica.core.access.accounts import (
    AUTH_REVISION_LIMIT,
    ROOT,
    AccountsCopy,
    AuthSkip,
    AuthState,
    Role,
    User,
    encode_auth_state,
    encode_role,
    encode_user,
)
from sharedlogkv_replica.core.records import Entry

SKIPPED_REVISIONS: Final = 1_000_000
"""Minimum size of a skip. A skip also goes at least to the present time in microseconds, so it passes any lost skip."""
KEPT_SKIPS: Final = 16
"""Number of skips in the `AuthState`. A skip matters until every replica has read it."""

_Account = TypeVar("_Account", User, Role)


def recover(
    logged: AccountsCopy, copies: Sequence[AccountsCopy], *, skips: bool = False, now_us: int = 0
) -> AccountsCopy:
    """Return the accounts of the log with the changes that only `copies` have.

    Args:
        logged: the accounts of the log.
        copies: the accounts of maps from before a loss.
        skips: True if the store is about to skip lost revisions.
        now_us: microseconds since the epoch.
    """
    highest = max(each.state.revision for each in (logged, *copies))
    if skips or highest > logged.state.revision:
        logged = replace(logged, state=_skip(logged, highest, now_us))
    for copy in sorted(copies, key=lambda each: each.state.version, reverse=True):
        logged = _merge(logged, copy)
    return logged


def list_records(old: AccountsCopy, new: AccountsCopy) -> list[Entry]:
    """Return the records that turn `old` into `new`. The state is the last one."""
    entries = [encode_user(name, new.users.get(name)) for name in sorted(_find_changed(old.users, new.users))]
    entries += [encode_role(name, new.roles.get(name)) for name in sorted(_find_changed(old.roles, new.roles))]
    return entries if old.state == new.state else [*entries, encode_auth_state(new.state)]


def find_changed_users(old: AccountsCopy, new: AccountsCopy) -> set[str]:
    """Return the names of the users that differ, or have a role that differs."""
    roles = _find_changed(old.roles, new.roles)
    with_role = {name for name, user in old.users.items() if not roles.isdisjoint(user.roles)}
    return _find_changed(old.users, new.users) | with_role


def _find_changed(old: dict[str, _Account], new: dict[str, _Account]) -> set[str]:
    return {name for name in old.keys() | new.keys() if old.get(name) != new.get(name)}


def _skip(logged: AccountsCopy, highest: int, now_us: int) -> AuthState:
    """Return the state after a skip. If there is a `root`, only a copy can tell that no `AuthEnable` is lost."""
    state = logged.state
    revision = min(max(highest + SKIPPED_REVISIONS, now_us), AUTH_REVISION_LIMIT - 1)
    skips = (*state.skips, AuthSkip(state.revision, revision, state.version))[-KEPT_SKIPS:]
    return AuthState(state.enabled, revision, not state.enabled and (state.in_doubt or _has_root(logged.users)), skips)


def _merge(logged: AccountsCopy, copy: AccountsCopy) -> AccountsCopy:
    ours, theirs = logged.state, copy.state
    skips = [each for each in ours.skips if each.known_version < theirs.version and theirs.changed_at < each.to]
    closes = theirs.enabled and not ours.enabled and (theirs.version > ours.version or bool(skips))
    roles = _merge_accounts(logged.roles, copy.roles, _intersect_roles, ours, copy, skips)
    users = _merge_accounts(logged.users, copy.users, _intersect_users, ours, copy, skips)
    if closes and _has_root(copy.users):  # anybody could add a `root` while the store was open
        users[ROOT] = copy.users[ROOT]
    elif ours.enabled and _has_root(logged.users) and not _has_root(users):
        users[ROOT] = replace(logged.users[ROOT], narrowed_at=ours.revision)
    for name, user in users.items():
        kept = tuple(each for each in user.roles if each in roles or each == ROOT)
        if kept != user.roles and (logged.is_complete or user != logged.users.get(name)):
            users[name] = replace(user, roles=kept)
    is_decided = closes or (theirs.version >= ours.version and not theirs.in_doubt)
    known = tuple(replace(each, known_version=theirs.version) if each in skips else each for each in ours.skips)
    state = AuthState(ours.enabled or closes, ours.revision, ours.in_doubt and not is_decided, known)
    return AccountsCopy(state, users, roles, logged.is_complete)


def _merge_accounts(
    logged: dict[str, _Account],
    copied: dict[str, _Account],
    intersect: Callable[[_Account, _Account], _Account],
    state: AuthState,
    copy: AccountsCopy,
    skips: Sequence[AuthSkip],
) -> dict[str, _Account]:
    """Apply the module's table to the users or the roles. `state` is the log's.

    `skips` are the gaps for which the copy has changes that are not recovered yet.
    """
    is_newer = copy.state.version > state.version
    merged = {}
    for name, ours in logged.items():
        theirs = copied.get(name)
        if theirs is None:
            is_known = ours.narrowed_at <= copy.state.changed_at if ours.narrowed_at else is_newer
            if not (copy.is_complete and is_known):
                merged[name] = ours
        elif theirs.narrowed_at > ours.narrowed_at or (theirs.narrowed_at == ours.narrowed_at and is_newer):
            merged[name] = theirs
        elif any(each.known_version // 2 < theirs.narrowed_at < ours.narrowed_at for each in skips):
            merged[name] = intersect(ours, theirs)
        else:
            merged[name] = ours
    for name, theirs in copied.items() if is_newer else ():
        if not 0 < theirs.narrowed_at <= state.changed_at:
            merged.setdefault(name, theirs)
    return merged


def _intersect_users(ours: User, theirs: User) -> User:
    """Either of two passwords may be the replaced one. Only an admin keeps the log's, so that it can set new ones."""
    roles = tuple(each for each in ours.roles if each in theirs.roles)
    return replace(
        ours, roles=roles, password=ours.password if ours.password == theirs.password or ROOT in roles else None
    )


def _intersect_roles(ours: Role, theirs: Role) -> Role:
    return replace(ours, permissions=tuple(each for each in ours.permissions if each in theirs.permissions))


def _has_root(users: dict[str, User]) -> bool:
    return ROOT in users.get(ROOT, User()).roles
