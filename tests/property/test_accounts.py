"""Users and roles: the leader's planner and the log give what a plain model of etcd's rules gives."""

import copy
from dataclasses import dataclass, field

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from sharedlogkv_replica import errors
from sharedlogkv_replica.core.access.accounts import (
    ACCOUNTS_PREFIX,
    Accounts,
    PasswordHash,
    PermissionType,
    Role,
    RolePermission,
    User,
)
from sharedlogkv_replica.core.access.authorization import ANONYMOUS_REVISION, Action, is_allowed, key_end
from sharedlogkv_replica.core.keys import is_own_record, is_reserved
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes import account_changes as changes
from sharedlogkv_replica.core.writes import account_planner
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.transactions import Put, Transaction

USERS = ["root", "a/b ü"]
ROLES = ["root", "r", "\0%"]
KEYS = [b"\0", b"a", b"a\0", b"aa", b"b", b"c"]
RANGES = [(b"a", b""), (b"a", b"b"), (b"aa", b"c"), (b"b", b"\0"), (b"\0", b"\0"), (b"b", b"a"), (b"", b"a")]

users, roles, ranges = st.sampled_from(USERS), st.sampled_from(ROLES), st.sampled_from(RANGES)
passwords = st.sampled_from([None, PasswordHash(1, b"salt", b"one"), PasswordHash(1, b"salt", b"two")])
grants = st.one_of(
    st.builds(changes.AddUser, users, passwords),
    st.builds(changes.AddRole, roles),
    st.builds(changes.GrantRole, users, roles),
    st.builds(
        lambda role, keys, kind: changes.GrantPermission(role, RolePermission(*keys, kind)),
        roles,
        ranges,
        st.sampled_from(PermissionType),
    ),
)
any_changes = st.one_of(
    grants,
    st.builds(changes.EnableAuth, st.booleans()),
    st.just(changes.DisableAuth()),
    st.builds(changes.DeleteUser, users),
    st.builds(changes.ChangePassword, users, passwords),
    st.builds(changes.RevokeRole, users, roles),
    st.builds(changes.DeleteRole, roles),
    st.builds(lambda role, keys: changes.RevokePermission(role, *keys), roles, ranges),
)
SET_UP = [
    changes.AddUser(USERS[1], PasswordHash(1, b"salt", b"first")),
    changes.AddRole("r"),
    changes.GrantRole(USERS[1], "r"),
    changes.GrantPermission("r", RolePermission(b"a", b"b", PermissionType.READWRITE)),
]
histories = st.builds(list.__add__, st.sampled_from([[], SET_UP]), st.lists(any_changes, min_size=5, max_size=30))


def require(condition, error):
    if not condition:
        raise error


@dataclass
class Model:
    """The rules of etcd's `server/auth/store.go`."""

    users: dict = field(default_factory=dict)  # the names of the roles
    passwords: dict = field(default_factory=dict)  # only of the users that may have one
    roles: dict = field(default_factory=dict)  # the types by key and end
    is_enabled: bool = False

    def change_user(self, change):
        name = change.user
        if isinstance(change, changes.AddUser):
            require(name not in self.users, errors.UserExists)
            self.users[name] = set()
            self.passwords |= {name: change.password} if change.password else {}
            return
        if change in (changes.DeleteUser("root"), changes.RevokeRole("root", "root")):
            require(not self.is_enabled, errors.RootRequired)
        require(name in self.users, errors.UserNotFound)
        match change:
            case changes.DeleteUser():
                del self.users[name]
                self.passwords.pop(name, None)
            case changes.ChangePassword() if name in self.passwords:
                self.passwords[name] = change.password
            case changes.GrantRole(role=role):
                require(role == "root" or role in self.roles, errors.RoleNotFound)
                self.users[name].add(role)
            case changes.RevokeRole(role=role):
                require(role in self.users[name], errors.RoleNotGranted)
                self.users[name].remove(role)

    def change_role(self, change):
        name = change.role
        match change:
            case changes.AddRole():
                require(name not in self.roles, errors.RoleExists)
                self.roles[name] = {}
            case changes.DeleteRole():
                require(not (self.is_enabled and name == "root"), errors.RootRequired)
                require(self.roles.pop(name, None) is not None, errors.RoleNotFound)
                self.users = {user: granted - {name} for user, granted in self.users.items()}
            case changes.GrantPermission(permission=RolePermission(key=key, range_end=end, type=kind)):
                require(key and (end in (b"", b"\0") or key < end), errors.InvalidPermission)
                require(name in self.roles, errors.RoleNotFound)
                self.roles[name][key, end] = kind
            case changes.RevokePermission(key=key, range_end=end):
                require(name in self.roles, errors.RoleNotFound)
                require(self.roles[name].pop((key, end), None) is not None, errors.PermissionNotGranted)

    def run(self, change):
        if isinstance(change, changes.UserChange):
            self.change_user(change)
        elif isinstance(change, changes.RoleChange):
            self.change_role(change)
        else:
            if change == changes.EnableAuth(needs_root=True) and not self.is_enabled:
                require("root" in self.users, errors.RootUserMissing)
                require("root" in self.users["root"], errors.RootRoleMissing)
            self.is_enabled = isinstance(change, changes.EnableAuth)

    def list_rights(self, user):
        if "root" in self.users[user]:
            return {(action, key) for action in Action for key in KEYS}
        return {
            (action, key)
            for role in self.users[user]
            for (start, end), kind in self.roles[role].items()
            for action in (Action.READ, Action.WRITE)
            for key in KEYS
            if action.name in kind.name and (key == start or (start < key and (end == b"\0" or key < end)))
        }


class Leader:
    """Plans a batch for each transaction, and applies it."""

    def __init__(self, room_bytes=100_000):
        self.accounts, self.log, self.room_bytes = Accounts(), [], room_bytes

    def begin_batch(self):
        return BatchPlanner(Store(), revision=Revision(7), room_bytes=self.room_bytes, now=0.0, accounts=self.accounts)

    def run(self, change):
        planner = self.begin_batch()
        result = planner.add(Transaction((change,)))
        assert result.revision == planner.revision == 7
        records = [(len(self.log) + at, entry.key, entry.value, None) for at, entry in enumerate(planner.entries)]
        assert all(is_reserved(key) and is_own_record(key, value) for _, key, value, _ in records)
        self.log += records
        self.accounts.apply(records)
        return result.succeeded

    def accepts_write(self, user, auth_revision):
        write = Transaction((Put(b"a", b""),), user=user, auth_revision=auth_revision)
        return find_error(self.begin_batch().add, write) is not errors.RightsChanged


def find_error(function, argument):
    try:
        function(argument)
    except errors.ReplicaError as error:
        return type(error)
    return None


def list_rights(caller):
    return {(action, key) for action in Action for key in KEYS if is_allowed(caller, action, key, key_end(key))}


def replay(records):
    accounts = Accounts()
    accounts.apply(records)
    return accounts


@given(histories)
def test_errors_and_rights_are_those_of_the_model(history):
    leader, model = Leader(), Model()
    for change in history:
        assert find_error(leader.run, change) is find_error(model.run, change)
        accounts = leader.accounts
        assert (accounts.is_enabled, accounts.roles.keys()) == (model.is_enabled, model.roles.keys())
        assert {name: (list(user.roles), user.password) for name, user in accounts.users.items()} == {
            name: (sorted(granted), model.passwords.get(name)) for name, granted in model.users.items()
        }
        assert all(list_rights(accounts.build_caller(name)) == model.list_rights(name) for name in model.users)
        for name in model.users:
            writable = [key for action, key in model.list_rights(name) if action is Action.WRITE]
            assert accounts.find_writable(name).count(KEYS) == len(writable)


@given(histories, st.data())
def test_a_compacted_log_gives_the_same_accounts(history, data):
    leader = Leader()
    for change in history:
        find_error(leader.run, change)
    cleaned = data.draw(st.integers(0, len(leader.log)))
    expired = data.draw(st.integers(0, cleaned))
    newest = {record[1]: record for record in leader.log[:cleaned]}.values()
    kept = sorted(record for record in newest if record[2] is not None or record[0] >= expired)
    assert vars(replay(kept + leader.log[cleaned:])) | {"changes": 0} == vars(leader.accounts) | {"changes": 0}


@given(histories)
@example([*SET_UP, changes.GrantPermission("r", RolePermission(b"a", b"b", PermissionType.READ))])
@example([*SET_UP, changes.RevokePermission("r", b"a", b"b"), changes.GrantRole(USERS[1], "r")])
@example([*SET_UP, changes.RevokeRole(USERS[1], "r")])
@example([*SET_UP, changes.DeleteRole("r"), *SET_UP[1:3]])
@example([*SET_UP, changes.DeleteUser(USERS[1]), SET_UP[0]])
@example([*SET_UP, changes.ChangePassword(USERS[1], None)])
def test_the_leader_refuses_the_write_of_a_caller_that_has_lost_a_right_or_its_password(history):
    leader, model, checked = Leader(), Model(), []
    for change in history:
        find_error(leader.run, change)
        find_error(model.run, change)
        checked += [(leader.accounts.build_caller(name), copy.copy(model.passwords.get(name))) for name in model.users]
    for caller, password in checked:
        if leader.accepts_write(caller.name, caller.auth_revision):
            assert list_rights(caller) <= model.list_rights(caller.name)
            assert password == model.passwords.get(caller.name)
    assert all(leader.accepts_write(name, leader.accounts.revision) for name in model.users)
    assert leader.accepts_write("", ANONYMOUS_REVISION) != model.is_enabled


def test_a_new_right_or_another_users_change_refuses_no_write():
    leader = Leader()
    for change in SET_UP:
        leader.run(change)
    revision = leader.accounts.revision
    leader.run(changes.GrantPermission("r", RolePermission(b"x", b"", PermissionType.READ)))
    leader.run(changes.GrantRole(USERS[1], "root"))
    leader.run(changes.AddUser("other", None))
    leader.run(changes.DeleteUser("other"))
    assert leader.accepts_write(USERS[1], revision)


def test_repeated_steps_and_changes_of_others_let_no_rights_be_worked_out_again():
    leader = Leader()
    for change in SET_UP:
        leader.run(change)
    revision, writable = leader.accounts.revision, leader.accounts.find_writable(USERS[1])
    for change in [*SET_UP[2:], changes.ChangePassword(USERS[1], SET_UP[0].password), changes.AddRole("other")]:
        leader.run(change)
    assert leader.accepts_write(USERS[1], revision)
    assert leader.accounts.find_writable(USERS[1]) is writable


def test_a_change_of_a_role_refuses_no_write_of_an_admin():
    leader = Leader()
    for change in [*SET_UP, changes.GrantRole(USERS[1], "root")]:
        leader.run(change)
    revision = leader.accounts.revision
    leader.run(changes.LoadAccounts(roles={"root": Role()}))  # as in a restore that this admin runs
    assert leader.accepts_write(USERS[1], revision)


def test_a_second_change_waits_for_the_next_batch():
    planner = Leader().begin_batch()
    assert planner.add(Transaction((changes.AddRole("r"),))).succeeded
    assert planner.add(Transaction((changes.AddRole("r"),))) is None


def test_a_role_whose_users_fill_several_batches_is_deleted_last():
    leader = Leader(room_bytes=4000)
    leader.run(changes.AddRole("r"))
    for number in range(40):
        leader.run(changes.LoadAccounts(users={f"user-{number}": User(("r",))}))
    steps = 1
    while not leader.run(changes.DeleteRole("r")):
        assert "r" in leader.accounts.roles
        steps += 1
    assert steps > 1
    assert not leader.accounts.roles
    assert not any(user.roles for user in leader.accounts.users.values())


@pytest.mark.parametrize(("limit", "value"), [("MAX_ACCOUNTS", 3), ("ACCOUNTS_LIMIT_BYTES", 350)])
def test_full_accounts_refuse_growth_and_allow_deletions(monkeypatch, limit, value):
    monkeypatch.setattr(account_planner, limit, value)
    leader = Leader()
    for change in [*SET_UP, changes.AddRole("x" * 60)]:
        leader.run(change)
    assert find_error(leader.run, changes.AddRole("y" * 60)) is errors.InvalidAccount
    leader.run(changes.DeleteRole("x" * 60))
    assert leader.run(changes.AddRole("y" * 60))


@pytest.mark.parametrize(
    ("change", "error"),
    [
        (changes.AddUser("ü" * 129, None), errors.InvalidAccount),
        (changes.LoadAccounts(roles={"": Role()}), errors.InvalidAccount),
        (changes.LoadAccounts(roles={"r": Role((RolePermission(bytes(50_000), b"", 0),))}), errors.InvalidAccount),
        (changes.LoadAccounts(users={"u": User(("missing",))}), errors.RoleNotFound),
        (changes.LoadAccounts(users={"u": User((), PasswordHash(10**9, b"", b""))}), errors.InvalidAccount),
    ],
)
def test_an_invalid_account_is_refused(change, error):
    assert find_error(Leader().run, change) is error


@pytest.mark.parametrize(
    "value", [b"", b"[]", b'{"roles":7,"permissions":7}', b'{"roles":["\xff"],"permissions":"\xff"}']
)
def test_a_damaged_record_gives_no_right(value):
    keys = [ACCOUNTS_PREFIX + name for name in (b"state", b"user/a", b"role/a", b"user/%", b"user/")]
    accounts = replay((0, key, each, None) for each in (b"{}", value) for key in keys)
    assert (accounts.is_enabled, accounts.users, accounts.roles, accounts.size_bytes) == (True, {}, {}, 0)
