"""The invariants of tenants, over random changes of users, roles, quotas and access modes, with restores.

1. Granting a right takes room from nobody. Whatever the others do, a tenant can fill its quota.
2. Nobody gains a right that no admin gave. A holder whose rights remain keeps its leases and watches.
3. The cost of a request grows neither with other tenants nor with rights that have not changed.

The holders `file` and `api` keep their rights. The quota of `file` is all that the other quotas leave of the store.
"""

import asyncio
import contextlib
import sys
from bisect import bisect_left
from random import Random

import pytest

from sharedlogkv_replica.core.access.accounts import PermissionType, Role, RolePermission, User
from sharedlogkv_replica.core.records import NO_LEASE, Revision
from sharedlogkv_replica.core.writes.account_changes import LoadAccounts
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.transactions import GrantLease, Put, Transaction
from sharedlogkv_replica.errors import QuotaExceeded
from tests.support.replica.accounts import password_of
from tests.support.replica.etcd import put
from tests.support.replica.tenant_store import NO_SPACE, TenantStore, below, tenant_store
from tests.support.virtual_time import in_virtual_time

MAX_BYTES = 150_000
SIZES = 3000, 4000, 6000
HOLDERS = "file", "api"
ALL = below("")
RANGES = *map(below, ("/", "/a/", "/a/x/", "/b/")), (b"/a/m", b"/a1"), (b"/b/k", b"/b/k\x00"), ALL
NEAR_HOLDERS = below("/api/f"), below("/file/f"), (b"/api/e", b"/api1"), (b"/file/e", b"\x00")
KEYS = b"/a/a", b"/a/n", b"/a/x/k", b"/b/k", b"/b/z", b"/c"
USERS, ROLES = ("u0", "u1", "u2"), ("r0", "r1", "r2")


def has(keys: tuple[bytes, bytes], key: bytes) -> bool:
    return keys == ALL or keys[0] <= key < keys[1]


class Run:
    """A store, and the rights and quotas that its admin has given."""

    def __init__(self, seed: int, stores: contextlib.AsyncExitStack) -> None:
        self.random, self.stores = Random(seed), stores
        self.roles: dict[str, dict[tuple[bytes, bytes], str]] = {}
        self.users: dict[str, set[str]] = {}
        self.file_users = {"file": "/file/", "f0": "/b/", "f1": "/b/"}
        self.listed, self.default_bytes = {"/b/": 4000}, 4000
        self.rest_bytes = 10_000
        self.leases, self.watches = {}, {}
        self.entitled: dict[tuple[bytes, bytes], int] = {}  # the limits that the floods in the store could use

    async def start(self) -> None:
        await self.start_store()
        await self.store.add_tenant("api")
        for holder in HOLDERS:
            await self.hold(holder)
        for _ in range(3):
            await self.grant_permission()
            await self.grant_role()

    async def start_store(self) -> None:
        self.store = await self.stores.enter_async_context(tenant_store(max_bytes=MAX_BYTES))
        self.set_access()

    def set_access(self, **fields: object) -> None:
        quotas = self.listed | {"/file/": self.rest_bytes}
        self.store.set_access(self.file_users, quotas, defaultQuotaBytes=self.default_bytes, **fields)

    def rights_of(self, user: str, action: str) -> list[tuple[bytes, bytes]]:
        if user in self.file_users or user in HOLDERS:
            return [below(self.file_users.get(user, f"/{user}/"))]
        return [keys for role in self.users.get(user, ()) for keys, kind in self.roles[role].items() if action in kind]

    def list_tenants(self) -> list[str]:
        """Return the users with a quota, except the holders."""
        return [user for user in ("f0", "f1", *USERS) if ALL not in (self.rights_of(user, "WRITE") or [ALL])]

    # --- changes ---

    async def grant_permission(self) -> None:
        role, keys = self.random.choice(ROLES), self.random.choices(RANGES, (4, 4, 4, 3, 3, 2, 1))[0]
        kind = self.random.choice(("READWRITE", "WRITE", "WRITE", "READ"))
        with contextlib.nullcontext() if kind == "READ" else self.keeping_room():  # it may replace `WRITE`
            await self.store.grant(role, keys, kind)
        self.roles.setdefault(role, {})[keys] = kind

    async def grant_to_unused_role(self) -> None:
        with self.keeping_room():
            await self.store.grant("unused", self.random.choice((*RANGES, *NEAR_HOLDERS)))

    async def grant_role(self) -> None:
        user = self.random.choice(USERS)
        if user not in self.users:
            await self.store.add_user(user)
            self.users[user] = set()
        for role in self.pick(self.roles):
            with self.keeping_room():
                await self.store.call("admin", "UserGrantRole", user=user, role=role)
            self.users[user].add(role)

    async def revoke_permission(self) -> None:
        for role, keys in self.pick((name, each) for name, rights in self.roles.items() for each in rights):
            await self.store.call("admin", "RoleRevokePermission", role=role, key=keys[0], range_end=keys[1])
            del self.roles[role][keys]

    async def revoke_role(self) -> None:
        for user, role in self.pick((name, each) for name, roles in self.users.items() for each in roles):
            await self.store.call("admin", "UserRevokeRole", name=user, role=role)
            self.users[user].remove(role)

    async def delete_user(self) -> None:
        for user in self.pick(self.users):
            await self.store.call("admin", "UserDelete", name=user)
            del self.users[user]

    async def change_file(self) -> None:
        prefixes = ["/b/", *self.random.sample(("/a/", "/a/x/"), self.random.randrange(3))]
        self.listed = {prefix: self.random.choice(SIZES) for prefix in prefixes}
        self.file_users["f1"], self.default_bytes = self.random.choice(prefixes), self.random.choice(SIZES)
        self.set_access()

    async def provision_again(self) -> None:
        await self.store.call("admin", "UserChangePassword", name="api", password=password_of("api"))
        await self.store.grant("api", below("/api/"))
        await self.store.call("admin", "UserGrantRole", user="api", role="api")

    async def take_name(self) -> None:
        """Give the name of the holder from etcd's API to a user of the access file for a while."""
        holder, before = "api", self.file_users
        self.file_users = before | {holder: "/b/"}
        self.set_access()
        assert not (await self.store.call(holder, "LeaseKeepAlive", ID=self.leases[holder])).TTL
        assert await self.store.refusal(holder, "LeaseRevoke", ID=self.leases[holder])
        self.file_users = before
        self.set_access()
        await self.watch(holder)

    async def switch_auth(self) -> None:
        self.set_access(open=True)
        await self.store.add_user("root", "root")
        for method in ("AuthEnable", "AuthDisable"):
            await self.store.call("admin", method)
            await self.check_holders()
            await self.hold(self.random.choice(HOLDERS))
        self.set_access()

    async def open_and_close(self) -> None:
        self.set_access(open=True)
        await self.check_holders()
        await self.hold(self.random.choice(HOLDERS))
        self.set_access()

    async def restore(self) -> None:
        """Move to a store that may have another role with a name of the backup. The admin then deletes this role."""
        source, own_roles = self.store, self.random.sample(ROLES, self.random.randrange(2))
        await self.start_store()
        for role in own_roles:
            await self.store.grant(role, self.random.choice(RANGES))
        await self.store.restore(source)
        for user in self.users:
            assert await self.find_rights(user) <= self.list_given(user), f"the restore gave {user} a right"
        for role in own_roles:
            await self.store.call("admin", "RoleDelete", role=role)
            self.roles.pop(role, None)
            self.users = {user: roles - {role} for user, roles in self.users.items()}
        for holder in HOLDERS:
            await self.watch(holder)
        await self.remove_floods()  # a restore ignores quotas

    def pick(self, items) -> list:
        """Return a list with one random item, if there is any."""
        choices = sorted(items)
        return choices and [self.random.choice(choices)]

    # --- room ---

    @contextlib.contextmanager
    def keeping_room(self):
        probes = [
            (user, key)
            for user in (*HOLDERS, *self.list_tenants())
            for key in (*KEYS, b"/api/fill", b"/file/fill")
            if any(has(keys, key) for keys in self.rights_of(user, "WRITE"))
        ]
        sizes = range(0, 12_000, 200)
        rooms = {each: bisect_left(sizes, True, key=lambda size: not self.fits(*each, size)) for each in probes}
        reserve = self.store.map.quotas.all[0].reserve
        leases = reserve.leases
        yield
        if reserve.leases < leases:
            return  # the store lacks the 20 kB for each quota that the manual asks for
        assert [each for each, room in rooms.items() if room and not self.fits(*each, sizes[room - 1])] == []

    def fits(self, user: str, key: bytes, value_bytes: int) -> bool:
        planner = BatchPlanner(self.store.map, revision=Revision(10**9), room_bytes=1 << 20, now=0.0)
        try:
            planner.add(Transaction((Put(key, bytes(value_bytes)),), user=user))
        except QuotaExceeded:
            return False
        return True

    async def flood(self) -> None:
        """Let some tenants take all room that they get. Then the holders fill their quotas."""
        store = self.store
        limits = {(quota.start, quota.end or b"\xff"): quota.promised_bytes for quota in store.map.quotas.all}
        self.rest_bytes += MAX_BYTES - sum(limits.values())
        self.set_access()
        if any(limits.get(keys, 0) < size for keys, size in self.entitled.items()):
            await self.remove_floods()  # they are data outside of the quotas now
        for user in self.random.sample(self.list_tenants(), 2):
            rights = self.rights_of(user, "WRITE")
            keys = [key for key in KEYS if any(has(each, key) for each in rights)]
            self.entitled |= {each: size for each, size in limits.items() if any(has(each, key) for key in keys)}
            for key in self.random.sample([*keys, None], len(keys) + 1):
                if key is None:
                    await store.fill_with_leases(user)
                else:
                    assert await store.put(user, key, self.random.choice((1000, *SIZES, 9000))) in ("", NO_SPACE)
        held = {holder: 600 + 300 + len(f"/{holder}/alive") for holder in HOLDERS}
        assert store.map.size_bytes - sum(held.values()) <= sum(self.entitled.values())
        for holder, max_bytes in {"file": self.rest_bytes, "api": self.default_bytes}.items():
            assert await store.put(holder, f"/{holder}/fill".encode(), max_bytes - held[holder]) == ""
        for holder in HOLDERS:
            await store.call(holder, "DeleteRange", key=f"/{holder}/fill".encode())

    async def remove_floods(self) -> None:
        await self.store.call("admin", "Txn", success=[{"request_delete_range": {"key": key}} for key in KEYS])
        leases = {int(each, 16) for each, _ in self.store.map.leases.scan(NO_LEASE)} - {*self.leases.values()}
        await asyncio.gather(*(self.store.call("admin", "LeaseRevoke", ID=each) for each in sorted(leases)))
        self.entitled = {}

    # --- rights ---

    def list_given(self, user: str) -> set[tuple[str, bytes]]:
        rights = [(action, keys) for action in ("READ", "WRITE") for keys in self.rights_of(user, action)]
        return {(action, key) for action, keys in rights for key in KEYS if has(keys, key)}

    async def find_rights(self, user: str) -> set[tuple[str, bytes]]:
        reads = {("READ", key) for key in KEYS if not await self.store.refusal(user, "Range", key=key)}
        return reads | {("WRITE", key) for key in KEYS if not await self.store.refusal(user, "Txn", failure=[put(key)])}

    async def hold(self, holder: str) -> None:
        if holder in self.leases:
            await self.store.call(holder, "LeaseRevoke", ID=self.leases[holder])
        self.leases[holder] = (await self.store.call(holder, "LeaseGrant", TTL=10**6)).ID
        await self.store.call(holder, "Put", key=f"/{holder}/alive".encode(), lease=self.leases[holder])
        await self.watch(holder)

    async def watch(self, holder: str) -> None:
        self.watches[holder] = self.store.calls.watch(token=self.store.credential_of(holder))
        assert not (await self.watches[holder].open(f"/{holder}/alive".encode())).canceled

    async def check_holders(self) -> None:
        for holder, lease in self.leases.items():
            assert (await self.store.call(holder, "LeaseKeepAlive", ID=lease)).TTL, f"{holder} has lost its lease"
            assert lease in [each.ID for each in (await self.store.call(holder, "LeaseLeases")).leases]
            written = await self.store.call(holder, "Put", key=f"/{holder}/alive".encode(), lease=lease)
            events = (await self.watches[holder].next()).events
            assert [event.kv.mod_revision for event in events] == [written.header.revision]

    async def check_rights(self) -> None:
        user = self.random.choice((*USERS, "f1"))
        assert await self.find_rights(user) == self.list_given(user)
        assert await self.store.refusal("f1", "LeaseRevoke", ID=self.leases[self.random.choice(HOLDERS)])
        reads, writes = self.rights_of(user, "READ"), self.rights_of(user, "WRITE")
        for holder, lease in self.leases.items() if reads or writes else ():
            key = f"/{holder}/alive".encode()
            found = await self.store.call(user, "LeaseTimeToLive", ID=lease, keys=True)
            assert (found.TTL > 0, key in found.keys) == (True, any(has(keys, key) for keys in reads))
            if not any(has(keys, key) for keys in writes):
                assert await self.store.refusal(user, "LeaseRevoke", ID=lease)


WEIGHTS = {
    Run.flood: 5,
    Run.grant_permission: 4,
    Run.grant_to_unused_role: 3,
    Run.grant_role: 4,
    Run.revoke_permission: 1,
    Run.revoke_role: 1,
    Run.delete_user: 1,
    Run.change_file: 1,
    Run.provision_again: 1,
    Run.take_name: 1,
    Run.switch_auth: 1,
    Run.open_and_close: 1,
    Run.restore: 1,
}


@pytest.mark.parametrize("seed", range(4))
@in_virtual_time
async def test_tenants_keep_their_room_leases_and_watches_and_gain_no_right(seed):
    async with contextlib.AsyncExitStack() as stores:
        run = Run(seed, stores)
        await run.start()
        for step in run.random.sample(list(WEIGHTS), sum(WEIGHTS.values()), counts=WEIGHTS.values()):
            print(step.__name__, run.users, run.roles, run.listed)
            await step(run)
            await run.check_holders()
            await run.check_rights()


async def count_lines(work) -> int:
    """Return the number of the replica's lines that run during `work`. Only uncompiled modules count."""
    count, previous = 0, sys.gettrace()

    def trace(frame, *_):
        nonlocal count
        is_replica = "sharedlogkv_replica" in frame.f_code.co_filename
        count += is_replica
        return trace if is_replica else None

    sys.settrace(trace)
    try:
        await work
    finally:
        sys.settrace(previous)
    return count


async def add_others(store: TenantStore, count: int) -> None:
    """Add tenants with a key and a lease each, and a role for all of them."""
    names = [f"t{number}" for number in range(count)]
    roles = {name: Role((RolePermission(*below(f"/{name}/"), PermissionType.READWRITE),)) for name in names}
    await store.calls.write(LoadAccounts(roles, {name: User((name,), no_password=True) for name in names}))
    await store.grant("wide", below("/"))
    writes = [
        (name, Put(f"/{name}/k".encode(), b""), GrantLease(f"{at + 9:016x}", 600)) for at, name in enumerate(names)
    ]
    await asyncio.gather(*(store.calls.write(*operations, user=name) for name, *operations in writes))


async def measure_costs(seed: int, size: int) -> dict[str, int]:
    """Return the costs of a tenant's life beside `size` others. A holder renews a lease with `size` keys meanwhile."""
    random, costs = Random(seed), {}
    name = f"t{random.randrange(10)}x"
    async with tenant_store() as store:
        store.set_access({}, random.choice(({}, {"": 10**8}, {f"/{name}/": 10**6})), defaultQuotaBytes=10**6)
        await add_others(store, size)
        await store.add_tenant("api")
        await store.call("api", "LeaseGrant", ID=1, TTL=600)
        await store.calls.write(*(Put(b"/api/%d" % number, b"", f"{1:016x}") for number in range(size)), user="api")
        await store.call("api", "LeaseKeepAlive", ID=1)
        await asyncio.sleep(0.1)
        requests = {
            "put": lambda: store.put(name, f"/{name}/k".encode(), 1000),
            "refusal": lambda: store.put(name, f"/{name}/large".encode(), 10**6 + 1),
            "lease": lambda: store.call(name, "LeaseGrant", TTL=600),
            "status": lambda: store.call(name, "Status"),
            "narrower right": lambda: store.grant(name, below(f"/{name}/k")),
            "further right of the wide role": lambda: store.grant("wide", below("other/")),
            "list of leases": lambda: store.call(name, "LeaseLeases"),
            "login": lambda: store.call(name, "Authenticate", name=name, password=password_of(name)),
            "further key of a lease": lambda: store.call("api", "Put", key=b"/api/k", lease=1),
            "keepalive": lambda: store.call("api", "LeaseKeepAlive", ID=1),
        }
        costs["new tenant"] = await count_lines(store.add_tenant(name))
        for kind in random.sample(list(requests), len(requests)):
            costs[kind] = await count_lines(requests[kind]())
        costs["deleted role"] = await count_lines(store.call("admin", "RoleDelete", role=name))
        costs["deleted user"] = await count_lines(store.call("admin", "UserDelete", name=name))
    return costs


@pytest.mark.parametrize("seed", range(2))
@in_virtual_time
async def test_no_cost_grows_with_other_tenants_or_unchanged_rights(seed):
    few, many = await measure_costs(seed, 10), await measure_costs(seed, 510)
    assert few["new tenant"] > 0
    # A loop over the others would take at least 500 lines.
    assert {kind: (few[kind], many[kind]) for kind in few if many[kind] >= few[kind] + 400} == {}
