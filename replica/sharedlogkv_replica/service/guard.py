"""The guard of a port holds its access policy, finds the caller of each request, and enforces the caller's limits.

No permission is stored with a connection. Each request is checked against the present policy and time, so a new policy
and an expiry also apply to open connections. So does a change of the accounts (`logins.py`), which have no say on the
admin port.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final, NoReturn, final

from sharedlogkv_replica.core.access.access_policy import NO_LIMITS, AccessPolicy
from sharedlogkv_replica.core.access.authentication import Authenticated, Credentials, authenticate, is_token_of
from sharedlogkv_replica.core.access.authorization import Action, Caller, KeyRange, is_allowed, key_end
from sharedlogkv_replica.core.storage.store import NO_LIMIT
from sharedlogkv_replica.core.tenants.shares import NO_TENANT, Pool
from sharedlogkv_replica.errors import AccessDenied, DenialReason, printable
from sharedlogkv_replica.service.audit import AuditLog
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.clock import CoarseClock
from sharedlogkv_replica.service.logins import Logins
from sharedlogkv_replica.service.permissions import Permission, require_permission
from sharedlogkv_replica.service.session import Session, Usage
from sharedlogkv_replica.service.tenants.shares import tenant_of

MAX_CACHED_CREDENTIALS: Final = 4096


@final
class Guard:
    """Guard of the admin port, or of both ports for clients.

    Attributes:
        policy: the present policy: the access file, which `AuthEnable` may have closed.
        clock: the clock of the port's server.
        audit: the audit log.
        is_open: whether requests need no credentials.
        unlimited_caller: the anonymous caller if the port is open and has no limits, otherwise None.
        connections: the connections that have a caller. The port's server sets the capacity.
        policy_listeners: called after each change of the policy.
        account_listeners: called with the names of the users that have logged in, and whose accounts have changed.
    """

    def __init__(self, policy: AccessPolicy, *, clock: CoarseClock, audit: AuditLog) -> None:
        self.clock = clock
        self.audit = audit
        self.policy_listeners: list[Callable[[], None]] = []
        self.account_listeners: list[Callable[[set[str]], None]] = []
        self.connections = Pool("connections", lambda: NO_LIMIT)
        self._cache: dict[Credentials, Authenticated] = {}  # credentials that were valid, the oldest first
        self._usages: dict[str, Usage] = {}
        self._unauthenticated: dict[Session, float] = {}  # connections with the time of their start, the oldest first
        self._logins: Logins | None = None
        self.set_policy(policy)

    def use_accounts(self, logins: Logins) -> None:
        """Let the accounts count, beside the access file."""
        self._logins, logins.on_change = logins, self._follow_accounts
        self.set_policy(self._file_policy)

    @property
    def is_closed_by_file(self) -> bool:
        """True if requests need credentials whatever the accounts say."""
        return self._file_policy.anonymous is None

    def set_policy(self, policy: AccessPolicy) -> None:
        """Apply `policy` from the next request on."""
        self._file_policy = policy
        if self._logins is not None:
            self._logins.forget_callers()
            if self._logins.is_closed:
                policy = replace(policy, anonymous=None)
        self.policy = policy
        anonymous = policy.anonymous
        self.is_open = anonymous is not None
        has_limits = anonymous is not None and policy.limits.get(anonymous.name, NO_LIMITS) != NO_LIMITS
        self.unlimited_caller = None if has_limits else anonymous
        self._cache.clear()
        self._usages = {name: usage for name, usage in self._usages.items() if usage.connections}
        for name, usage in self._usages.items():
            usage.set_limits(policy.limits_of(name))
        if self.is_open:
            self._unauthenticated.clear()
        for listener in self.policy_listeners:
            listener()

    def _follow_accounts(self, is_closed: bool, outdated: set[str]) -> None:
        """Check the `outdated` users again, and leave all others alone."""
        if self.is_open == (is_closed or self.is_closed_by_file):
            self.set_policy(self._file_policy)
        elif outdated:
            for name in outdated:
                if name in self._usages and not self._usages[name].connections:
                    del self._usages[name]
            for listener in self.account_listeners:
                listener(outdated)

    # --- connections ---

    def add(self, session: Session) -> None:
        """Add a new connection."""
        if not self.is_open:
            self._unauthenticated[session] = self.clock.now

    def discard(self, session: Session) -> None:
        """Remove a closed connection."""
        self._unauthenticated.pop(session, None)
        self._count_for(session, None, NO_TENANT)

    def _count_for(self, session: Session, usage: Usage | None, tenant: str) -> None:
        if session.usage is not None:
            self.connections.add(session.tenant, -1)
        if usage is not None:
            self.connections.add(tenant, 1)
        session.count_for(usage)
        session.tenant = tenant

    def measure_user_occupancy(self) -> float:
        """Return the largest share of its own limit of connections that a caller uses; 0 without such limits."""
        limited = [usage for usage in self._usages.values() if usage.connection_limit]
        return max([0.0, *[usage.connections / usage.connection_limit for usage in limited]])

    def unauthenticated_seconds(self, session: Session) -> float:
        """Return the age of a connection that still has to send valid credentials; 0 for any other."""
        return self.clock.now - self._unauthenticated.get(session, self.clock.now)

    def evict_unauthenticated(self) -> bool:
        """Close the oldest connection that still has to send valid credentials. Return False if there is none."""
        if not self._unauthenticated:
            return False
        session = next(iter(self._unauthenticated))
        self.discard(session)
        session.transport.abort()
        return True

    def may_keep_alive(self, call: Call) -> bool:
        """Return whether the connection may stay open after `call`, which needed no credentials."""
        return self.is_open or self._find_cached(_session_of(call).credentials) is not None

    # --- requests ---

    def admit(self, call: Call, *, check_rate: bool) -> Caller:
        """Return the caller of `call`. With `check_rate`, also apply the rate limit, once per request.

        Raises:
            AccessDenied: the credentials are not valid, or the caller exceeds a limit.
        """
        if self.unlimited_caller is not None:
            return self.unlimited_caller
        session, credentials = _session_of(call), self._credentials_of(call)
        caller = self._find_cached(credentials) or self._authenticate(credentials)
        usage, tenant = self._usage_of(caller), tenant_of(caller)
        session.credentials = credentials
        if session.usage is not usage and not self.connections.allows(tenant, 1):
            raise AccessDenied(DenialReason.CONNECTION_LIMIT, self.connections.explain_refusal(tenant), user=tenant)
        if session.usage is not usage or session.tenant != tenant:
            self._count_for(session, usage, tenant)
        if usage.has_too_many_connections():
            self._count_for(session, None, NO_TENANT)
            detail = f"this caller may have {usage.connection_limit} connections to a replica; use fewer"
            raise AccessDenied(DenialReason.CONNECTION_LIMIT, detail, user=caller.name)
        self._unauthenticated.pop(session, None)
        if check_rate and not call.is_counted:
            if not usage.take_request():
                detail = f"this caller may send {usage.requests.per_second} requests a second to a replica; send fewer"
                raise AccessDenied(DenialReason.REQUEST_LIMIT, detail, user=caller.name)
            call.is_counted = True
        return caller

    def require(self, call: Call, action: Action, key_range: KeyRange) -> None:
        """Check a range of keys of an admitted call.

        Raises:
            AccessDenied: the caller may not perform `action` on all keys of the range.
        """
        caller, (start, end) = call.require_caller(), key_range
        if not is_allowed(caller, action, start, end):
            detail = f"the user {caller.name!r} lacks a rule that allows {action.value} on {printable(start)!r}"
            self.refuse(call, AccessDenied(DenialReason.FORBIDDEN, detail, user=caller.name), key=start)

    def require_permission(self, call: Call, permission: Permission) -> None:
        """Raise `AccessDenied` unless the caller of an admitted call has a `permission` that names no key."""
        try:
            require_permission(call.require_caller(), permission)
        except AccessDenied as denial:
            self.refuse(call, denial, key=b"")

    def refuse(self, call: Call, denial: AccessDenied, *, key: bytes) -> NoReturn:
        """Log `denial` and raise it. If it is not final, raise the error of `Logins.reconsider` instead."""
        if self._logins is not None and call.session is not None:
            self._logins.reconsider(self._file_policy, call, self._credentials_of(call), denial)
        self.audit.record_refusal(call, denial, key=key)
        raise denial

    def is_token_of_file(self, token: bytes) -> bool:
        """Return whether `token` is valid for a user of the access file."""
        return is_token_of(self.policy, token, now=self.clock.unix_seconds)

    def admit_again(self, call: Call) -> None:
        """Give a call that has waited the present rules of its caller. After a new policy, repeat `Call.check`.

        Raises:
            AccessDenied: the credentials, the origin or the endpoint are no longer allowed.
        """
        if self.is_still_admitted(call):
            return
        if call.check is None:
            self.admit_and_log(call, check_rate=False)
        else:
            call.check(call)

    def admit_message(self, call: Call) -> None:
        """Admit a further request on the stream of `call`. Raises `AccessDenied` like `admit`."""
        call.is_counted = False
        self.admit_and_log(call, check_rate=True)

    def admit_and_log(self, call: Call, *, check_rate: bool) -> None:
        """Set the caller of `call` by `admit`, or log its refusal and raise it."""
        try:
            call.caller = self.admit(call, check_rate=check_rate)
        except AccessDenied as denial:
            self.refuse(call, denial, key=b"")

    def is_still_admitted(self, call: Call) -> bool:
        """Return whether the policy is certainly the one that admitted `call`, and the credentials are still valid.

        No two policies of one guard share a `Caller`, so the caller's identity tells the policy.
        """
        return call.caller is (self.unlimited_caller or self._find_cached(self._credentials_of(call)))

    def may_read_at_once(self, call: Call, key: bytes) -> bool:
        """Return True if the caller is known from an earlier request, and may read `key`. Nothing is counted."""
        if self.unlimited_caller is not None:
            return True
        caller, usage = self._find_cached(self._credentials_of(call)), _session_of(call).usage
        if caller is None or usage is None or usage.name != caller.name or usage.has_too_many_connections():
            return False
        return is_allowed(caller, Action.READ, key, key_end(key))

    def take_request(self, call: Call) -> bool:
        """Count a read that `may_read_at_once` has allowed. Return False if it exceeds the caller's rate."""
        if self.unlimited_caller is not None:
            return True
        usage = _session_of(call).usage
        return usage is not None and usage.take_request()

    def _credentials_of(self, call: Call) -> Credentials:
        if self.is_open:
            return None
        return _session_of(call).certificate if call.authorization is None else call.authorization

    def _find_cached(self, credentials: Credentials) -> Caller | None:
        found = self._cache.get(credentials)
        if found is None or found.caller.is_outdated:
            return None
        return found.caller if self.clock.unix_seconds < found.expires_at else None

    def _authenticate(self, credentials: Credentials) -> Caller:
        now = self.clock.unix_seconds
        try:
            found = authenticate(self.policy, credentials, now=now)
        except AccessDenied as denial:
            if self._logins is None:
                raise
            found = self._logins.authenticate(self._file_policy, credentials, denial)
        self._cache[credentials] = found
        if len(self._cache) > MAX_CACHED_CREDENTIALS:
            del self._cache[next(iter(self._cache))]
        return found.caller

    def _usage_of(self, caller: Caller) -> Usage:
        usage = self._usages.get(caller.name)
        if usage is None:
            usage = self._usages[caller.name] = Usage(caller.name)
            usage.set_limits(self.policy.limits_of(caller.name))
        return usage


def _session_of(call: Call) -> Session:
    assert call.session is not None, "the request came from a connection"
    return call.session
