"""The accounts as the guard of the ports for clients sees them: who can log in, and whether the store is closed.

**The access file wins.** A user whose name is a user's name or a common name in this file can't log in.

**In doubt, the store is closed.** Without user management nobody logs in by an account, but `AuthEnable` still holds.
The store is open only if a complete map says so, and not because the log has lost its `AuthEnable`. A user
with a lost change gets `NotReady` until the leader has written this change again.

**Catch up before refusing.** Another replica may just have confirmed a new user or right. So a refusal that rests on
the accounts is only final once the map is current, and the password, if there is one, is checked.
"""

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import Final, final

from sharedlogkv_replica.aio.tasks import start_task
from sharedlogkv_replica.core.access.access_policy import AccessPolicy
from sharedlogkv_replica.core.access.accounts import AccountChanges, PasswordHash
from sharedlogkv_replica.core.access.authentication import (
    Authenticated,
    Credentials,
    Login,
    find_logins,
)
from sharedlogkv_replica.core.access.authorization import Caller
from sharedlogkv_replica.core.access.passwords import build_token, is_client_key
from sharedlogkv_replica.core.reads.read_consistency import ConsistencyLevel
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import AccessDenied, DenialReason, NotReady, ReplicaError, Undecided
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.state.account_keeper import AccountKeeper
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.passwords import PasswordHasher
from sharedlogkv_replica.service.read_waits import ReadOptions, ReadWaits

logger = logging.getLogger(__name__)

_IS_LOCKED: Final = (
    "AuthEnable has closed this store, and its users can log in only with spec.etcd.userManagement or "
    "--etcd-user-management"
)
_IS_IN_DOUBT: Final = (
    "the store is closed because the log has lost records, perhaps with an AuthEnable; run `etcdctl auth enable` or "
    "`etcdctl auth disable` as root, or as an admin from spec.access or --access-file; or open the store by switching "
    "off spec.etcd.userManagement or --etcd-user-management"
)
_REASONS_OF_ACCOUNTS: Final = (
    DenialReason.NO_CREDENTIALS,
    DenialReason.INVALID_CREDENTIALS,
    DenialReason.UNKNOWN_USER,
    DenialReason.FORBIDDEN,
)


@final
class Logins:
    """Finds the callers that have an account.

    Attributes:
        is_managed: whether user management is on.
        hasher: checks the passwords.
        is_closed: whether requests need credentials even if the access file is open.
        on_change: set by the guard: gets `is_closed` and the names with outdated callers, after each change.
    """

    def __init__(self, replica: Replica, *, is_managed: bool, hasher: PasswordHasher) -> None:
        self.is_managed = is_managed
        self.hasher = hasher
        self.is_closed = is_managed and not replica.state.has_map
        self.on_change: Callable[[bool, set[str]], None] = lambda *_: None
        self._replica = replica
        self._accounts = replica.state.accounts
        self._callers: dict[str, Caller] = {}  # of the users that have logged in
        self._keeper = AccountKeeper(replica.state, find_beginning=lambda: replica.log_monitor.beginning)
        self._is_in_doubt = False
        timeout_seconds = replica.write_timeout_seconds  # it covers a failover
        self._waits = ReadWaits(replica, timeout_seconds=timeout_seconds)
        is_read_only = replica.write_mode is WriteMode.READ_ONLY
        level = ConsistencyLevel.BOUNDED if is_read_only else ConsistencyLevel.LINEARIZABLE
        self._current = ReadOptions(timeout_seconds, level, max_lag_ms=0, is_patient=True)
        replica.state.account_listeners.append(self._follow)

    def authenticate(self, policy: AccessPolicy, credentials: Credentials, denial: AccessDenied) -> Authenticated:
        """Return the caller with credentials that the access file `policy` has refused with `denial`.

        Raises:
            AccessDenied: there is no such caller, or its password is not checked yet.
        """
        if not self.is_managed and self.is_closed and policy.anonymous is not None:
            raise AccessDenied(denial.reason, f"{denial}; {_IS_LOCKED}")
        may_log_in = self._replica.state.has_map and denial.reason is not DenialReason.EXPIRED_CREDENTIALS
        for login in self._find_logins(policy, credentials) if may_log_in else ():
            is_current = login.name in self._accounts.users and login.name not in self._keeper.outdated_users
            if is_current and self._is_proven(login):
                caller = self._callers.get(login.name)
                if caller is None:
                    caller = self._callers[login.name] = self._accounts.build_caller(login.name)
                return Authenticated(caller, login.expires_at)
        if self._is_in_doubt and policy.anonymous is not None:
            raise AccessDenied(denial.reason, f"{denial}; {_IS_IN_DOUBT}")
        raise denial

    def forget_callers(self) -> None:
        """Give each user a new `Caller`, because there is a new policy."""
        self._callers.clear()

    def reconsider(self, policy: AccessPolicy, call: Call, credentials: Credentials, denial: AccessDenied) -> None:
        """Return if `denial` is final. `policy` is the access file.

        Raises:
            Undecided: the call may wait, and may be allowed afterwards.
            NotReady: the replica does not know the accounts.
        """
        if not self.is_managed or denial.reason not in _REASONS_OF_ACCOUNTS:
            return
        logins = self._find_logins(policy, credentials)
        may_open = self.is_closed and policy.anonymous is not None
        if not may_open and (policy.has_user(denial.user) if denial.user else not logins):
            return
        if not self._replica.state.has_map:
            self._replica.require_ready()
            raise NotReady("the replica reads the log")
        if any(each.name in self._keeper.outdated_users for each in logins):
            raise NotReady("the log has lost a change of this user, and the leader has yet to write it again")
        unchecked = None if denial.user else next((each for each in logins if each.password is not None), None)
        if call.may_wait and (unchecked is not None or not self._replica.is_latest()):
            raise Undecided(partial(self._begin_decision, unchecked, call))
        if unchecked is not None and call.caller is not None and not call.caller.name:
            raise NotReady("the store was closed during the request; send it again, so that its password is checked")
        if call.has_waited_in_vain:
            raise NotReady("the replica can't catch up with the log, so it may not know the caller's newest rights")

    async def catch_up(self) -> None:
        """Wait until the map has all confirmed changes. Raises `NotReady`, and the errors of `ReadWaits.begin`."""
        self._replica.require_ready()
        wait = self._waits.begin(None, self._current)
        if wait is not None:
            await wait
            self._replica.require_ready()

    async def create_token(self, policy: AccessPolicy, name: str, password: bytes, *, client: str) -> str | None:
        """Return the token of the user with this name and password; None if there is none."""
        expected = None if policy.has_user(name) else self._find_hash(name)
        if expected is None:
            return None
        await self.hasher.verify(name, password, expected, client=client)
        client_key = self.hasher.recall(name, password, expected)
        return None if client_key is None else build_token(name, client_key)

    def _begin_decision(self, login: Login | None, call: Call) -> "asyncio.Future[None]":
        return start_task(self._prepare_decision(login, call, call.client_address))

    async def _prepare_decision(self, login: Login | None, call: Call, client: str) -> None:
        call.has_waited_in_vain = False
        try:
            await self.catch_up()
        except ReplicaError:
            if not await self._check_password(login, client):  # like a token, a password works without the log
                raise
            call.has_waited_in_vain = True
        else:
            await self._check_password(login, client)

    async def _check_password(self, login: Login | None, client: str) -> bool:
        if login is None or login.password is None or not (expected := self._find_hash(login.name)):
            return False
        await self.hasher.verify(login.name, login.password, expected, client=client)
        return self._is_proven(login)

    def _find_logins(self, policy: AccessPolicy, credentials: Credentials) -> list[Login]:
        return [each for each in find_logins(credentials) if not policy.has_user(each.name)] if self.is_managed else []

    def _find_hash(self, name: str) -> PasswordHash | None:
        user = self._accounts.users.get(name)
        return None if user is None else user.password

    def _is_proven(self, login: Login) -> bool:
        expected = self._find_hash(login.name)
        if login.password is not None:
            return expected is not None and self.hasher.recall(login.name, login.password, expected) is not None
        if login.client_key is not None:
            return expected is not None and is_client_key(login.client_key, expected)
        return True  # the TLS handshake has verified the certificate

    def _follow(self, changes: AccountChanges) -> None:
        users = self._accounts.users
        affected = self._accounts.find_affected(changes) | self._keeper.outdated_users
        outdated = {name for name in affected if name in self._callers}
        for name in outdated:
            self._callers.pop(name).is_outdated = True
        for name in changes.users:
            if name not in users:
                self.hasher.forget(name)
        self._follow_switch()
        self.on_change(self.is_closed, outdated)

    def _follow_switch(self) -> None:
        keeper = self._keeper
        if not self._replica.state.has_map:
            self.is_closed = self.is_closed or self.is_managed or keeper.is_enabled
            return
        was_in_doubt, self._is_in_doubt = self._is_in_doubt, self.is_managed and keeper.is_in_doubt
        self.is_closed = keeper.is_enabled or self._is_in_doubt
        if self._is_in_doubt and not was_in_doubt:
            logger.warning("anonymous clients are refused after a loss", extra={"detail": _IS_IN_DOUBT})
