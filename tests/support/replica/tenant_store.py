"""A leader on a log in memory, with users from the access file and from etcd's API. It runs in virtual time."""

import contextlib
from collections.abc import AsyncIterator

from sharedlogkv_replica.core.records import NO_LEASE
from sharedlogkv_replica.core.storage.store import prefix_end
from sharedlogkv_replica.core.writes.account_changes import LoadAccounts
from sharedlogkv_replica.core.writes.restores import BeginRestore, FinishRestore, LoadBackup, SavedLease
from sharedlogkv_replica.grpc_server.status import StatusError
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.accounts import basic, password_of
from tests.support.replica.etcd import METHODS
from tests.support.replica.etcd_calls import EtcdCalls, etcd_calls

NO_SPACE = "etcdserver: mvcc: database space exceeded"


def below(prefix: str) -> tuple[bytes, bytes]:
    """Return the range of a prefix as etcd's API takes it."""
    return prefix.encode() or b"\x00", prefix_end(prefix.encode()) or b"\x00"


class TenantStore:
    """Sends calls in the name of any user. The access file always has the user `admin`."""

    def __init__(self, calls: EtcdCalls) -> None:
        self.calls = calls
        self.map = calls.replica.store
        self.set_access({}, {})

    def set_access(self, prefixes: dict[str, str], quotas: dict[str, int], **fields: object) -> None:
        """Apply an access file whose users may read and write one prefix each."""
        users = [build_user(name, "read", "write", prefix=prefix) for name, prefix in prefixes.items()]
        listed = [{"prefix": prefix, "maxBytes": max_bytes} for prefix, max_bytes in quotas.items()]
        self._policy = build_policy(build_user("admin", "admin"), *users, quotas=listed, **fields)
        self.calls.replica.quota_keeper.set_policy(self._policy)
        self.calls.service.guard.set_policy(self._policy)

    def credential_of(self, user: str) -> str:
        return token_of(user) if self._policy.has_user(user) else basic(user)

    async def call(self, caller: str, method: str, **fields: object):
        """Return the first response. Raises `StatusError`."""
        info = METHODS[method]
        call = self.calls.call(info.path, info.request(**fields), token=self.credential_of(caller))
        call.half_close()
        return info.response.FromString(await call.receive())

    async def refusal(self, caller: str, method: str, **fields: object) -> str:
        """Return the message of a call's refusal; "" if it succeeds."""
        try:
            await self.call(caller, method, **fields)
        except StatusError as error:
            return error.message
        return ""

    async def put(self, user: str, key: bytes, size_bytes: int) -> str:
        """Write a key that counts with this size, and return the `refusal`."""
        return await self.refusal(user, "Put", key=key, value=bytes(size_bytes - 300 - len(key)))

    async def fill_with_leases(self, user: str) -> int:
        """Grant leases until there is no room, and return their number."""
        for count in range(1000):
            if message := await self.refusal(user, "LeaseGrant", TTL=10**6):
                assert message == NO_SPACE
                return count
        raise AssertionError(f"nothing limits the leases of {user}")

    async def grant(self, role: str, keys: tuple[bytes, bytes], kind: str = "READWRITE") -> None:
        """Give a right to a role, which is added if it is missing."""
        if role not in self.calls.replica.state.accounts.roles:
            await self.call("admin", "RoleAdd", name=role)
        permission = {"permType": kind, "key": keys[0], "range_end": keys[1]}
        await self.call("admin", "RoleGrantPermission", name=role, perm=permission)

    async def add_user(self, name: str, *roles: str) -> None:
        await self.call("admin", "UserAdd", name=name, password=password_of(name))
        for role in roles:
            await self.call("admin", "UserGrantRole", user=name, role=role)

    async def add_tenant(self, name: str) -> None:
        """Add a user and a role for the prefix `/<name>/`."""
        await self.grant(name, below(f"/{name}/"))
        await self.add_user(name, name)

    async def restore(self, source: "TenantStore") -> None:
        """Load the keys, leases, users and roles of another store."""
        run, accounts = "00000000000000aa", source.calls.replica.state.accounts
        items = tuple((key, *found) for key, found in source.map.scan(b"", None))
        leases = tuple(
            SavedLease(lease_id, lease.ttl_seconds, lease.user, lease.ends_when_empty)
            for lease_id, lease in source.map.leases.scan(NO_LEASE)
        )
        saved_at = (await source.call("admin", "Range", key=b"any")).header.revision
        revision = await self.calls.write(BeginRestore(run, saved_at, saved_at + 1))
        await self.calls.write(LoadBackup(run, revision, leases, items, LoadAccounts(accounts.roles, accounts.users)))
        await self.calls.write(FinishRestore(run, revision, len(items)))


@contextlib.asynccontextmanager
async def tenant_store(**settings: object) -> AsyncIterator[TenantStore]:
    """Run a store. See `build_app` for the settings."""
    async with etcd_calls(etcd_user_management=True, **settings) as calls:
        yield TenantStore(calls)
