"""The steps of several restores arrive late, twice or never. A finished restore has exactly one whole backup."""

from random import Random

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.access.accounts import (
    Accounts,
    PermissionType,
    Role,
    RolePermission,
    User,
    encode_role,
    encode_user,
)
from sharedlogkv_replica.core.access.authorization import Action, is_allowed, key_end
from sharedlogkv_replica.core.control_records import Restore, RestorePhase, decode_control_record
from sharedlogkv_replica.core.records import NO_LEASE, records_from
from sharedlogkv_replica.core.revisions import join_rev, lease_of
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.account_changes import AddRole, AddUser, EnableAuth, LoadAccounts
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.restores import BeginRestore, FinishRestore, LoadBackup, SavedLease
from sharedlogkv_replica.core.writes.transactions import Put, Transaction
from sharedlogkv_replica.errors import InvalidTransaction, LogUnavailable, RestoreRefused, StoreFull

ROOM_BYTES = 1500  # deleting a backup takes several batches
BACKUP_REVISION, FIRST_REVISION = 500, 10_000


class Leader:
    """Plans each operation as a batch of its own, and applies it."""

    def __init__(self):
        self.store, self.revision, self.restore = Store(), 1, None
        self.accounts, self.began_at = Accounts(), {}

    def run(self, operation):
        planner = BatchPlanner(
            self.store,
            revision=self.revision,
            room_bytes=ROOM_BYTES,
            now=0.0,
            restore=self.restore,
            accounts=self.accounts,
        )
        result = planner.add(Transaction((operation,)))
        assert planner.revision >= self.revision
        self.revision = planner.revision
        self.accounts.apply(records_from(0, planner.entries))
        for _, key, value, _ in self.store.apply(records_from(0, planner.entries)):
            if isinstance(record := decode_control_record(key, value), Restore):
                self.restore = record
        return result.succeeded

    def send(self, step):
        """Run a step as the command does, with the revision at which its `BeginRestore` first succeeded."""
        if not isinstance(step, BeginRestore):
            return self.run(msgspec.structs.replace(step, revision=self.began_at[step.run]))
        is_done = self.run(step)
        if is_done:
            self.began_at.setdefault(step.run, self.revision)
        return is_done

    def content(self):
        leases = {lease_id: lease.user for lease_id, lease in self.store.leases.scan(NO_LEASE)}
        users = {name: user.roles for name, user in self.accounts.users.items()}
        return dict(self.store.scan(b"", None)), leases, users, set(self.accounts.roles), self.accounts.is_enabled


def draw_backup(run, random):
    """Return the steps of a restore, and the content that it leads to in a store with the user and the role `own`."""
    leases = [SavedLease(f"{number:016x}", 60, run, False) for number in random.sample(range(1, 9), 3)]
    items = [
        (b"%d" % key, join_rev(key + 100, key + 1, 2, random.choice([NO_LEASE, leases[0].id])), run.encode())
        for key in random.sample(range(40), random.randrange(1, 30))
    ]
    loads = [LoadBackup(run, 0, (), tuple(items[at : at + 5])) for at in range(0, len(items), 5)]
    names = random.sample(["own", *(letter * 60 for letter in "uvwxyz")], random.randrange(7))
    loads += [
        LoadBackup(run, 0, (), (), LoadAccounts({run + name: Role()}, {name: User((run + name,))})) for name in names
    ]
    steps = [BeginRestore(run, BACKUP_REVISION, FIRST_REVISION, run), LoadBackup(run, 0, tuple(leases), ()), *loads]
    enable = random.choice([None, EnableAuth(needs_root=False)])
    data = {key: (rev, value) for key, rev, value in items}, {lease.id: run for lease in leases}
    users, roles = {name: (run + name,) for name in names} | {"own": ()}, {"own", *(run + name for name in names)}
    return [*steps, FinishRestore(run, 0, len(items), enable)], (*data, users, roles, enable is not None)


@given(st.integers())
def test_clients_see_nothing_or_one_whole_backup_and_a_last_run_succeeds(seed):
    random, leader, sent = Random(seed), Leader(), []
    leader.run(AddUser("own", None))
    leader.run(AddRole("own"))
    backups = {run: draw_backup(run, random) for run in ("a", "b", "last")}
    remaining = {run: list(backups[run][0]) for run in ("a", "b")}
    for _ in range(random.randrange(50)):
        run = random.choice(["a"] * 4 + ["b"])
        is_repetition = bool(sent) and random.random() < 0.3
        if not is_repetition and not remaining[run]:
            continue
        sent.append(random.choice(sent) if is_repetition else remaining[run][0])
        try:
            if leader.send(sent[-1]) and not is_repetition:
                del remaining[run][0]
        except RestoreRefused:
            if not is_repetition:
                remaining[run] = []  # the command ends
        if leader.restore.is_finished:
            assert leader.content() == backups[leader.restore.run][1]
        else:
            assert not leader.accounts.is_enabled
            for write in (Put(b"key", b"value"), AddUser("other", None)):
                with pytest.raises(LogUnavailable, match="restored completely"):
                    leader.run(write)
    if leader.restore is None or not leader.restore.is_finished:
        for step in backups["last"][0]:
            while not leader.send(step):
                pass
        assert leader.content() == backups["last"][1]
    assert leader.revision >= FIRST_REVISION
    assert leader.run(Put(b"key", b"value"))


permissions = st.builds(RolePermission, st.just(b"a"), st.sampled_from([b"", b"c"]), st.sampled_from(PermissionType))
saved_roles = st.dictionaries(st.sampled_from("rs"), st.builds(Role, st.tuples() | st.tuples(permissions)), min_size=1)
saved_users = st.dictionaries(
    st.sampled_from(["ada", "bob", "root"]),
    st.builds(User, st.sampled_from([("r",), ("r", "s"), ("root",)])),
    min_size=1,
)
saved_accounts = st.builds(LoadAccounts, saved_roles, saved_users)


def build_accounts(saved):
    """Return the accounts of a log that may have lost the roles of some users."""
    accounts = Accounts()
    accounts.apply(records_from(0, [encode_role(*each) for each in saved.roles.items()]))
    accounts.apply(records_from(0, [encode_user(*each) for each in saved.users.items()]))
    return accounts


def list_rights(accounts, name):
    caller = accounts.build_caller(name)
    return {(action, key) for action in Action for key in (b"a", b"b") if is_allowed(caller, action, key, key_end(key))}


@given(saved_accounts, st.lists(st.tuples(saved_accounts, st.booleans()), min_size=1, max_size=3))
def test_equal_names_give_no_right_whichever_restores_came_before(own, restores):
    leader = Leader()
    accounts = leader.accounts = build_accounts(own)
    for number, (backup, finishes) in enumerate(restores):
        run, source = str(number), build_accounts(backup)
        while not leader.send(BeginRestore(run, BACKUP_REVISION, FIRST_REVISION, run)):
            pass
        before = {name: list_rights(accounts, name) for name in accounts.users}
        assert own.users.keys() <= before.keys()
        known = {"root", *backup.roles, *accounts.roles}
        users = {name: user for name, user in backup.users.items() if known.issuperset(user.roles)}
        for part in [LoadAccounts(roles=backup.roles), LoadAccounts(users=users)] * 2:
            leader.send(LoadBackup(run, 0, (), (), part))
        if finishes:
            leader.send(FinishRestore(run, 0, 0))
        assert {name: list_rights(accounts, name) for name in before} == before
        equal = {name for name, role in backup.roles.items() if role.permissions == accounts.roles[name].permissions}
        for name in users.keys() - before.keys():
            assert list_rights(accounts, name) <= list_rights(source, name)
            assert {"root", *equal} & set(users[name].roles) <= set(accounts.users[name].roles)


def test_a_run_that_a_late_begin_brings_back_is_refused():
    leader, ((begin, *loads, finish), _) = Leader(), draw_backup("a", Random(0))
    for step in (begin, loads[0], BeginRestore("b", BACKUP_REVISION, FIRST_REVISION)):
        leader.send(step)
    while not leader.send(begin):
        pass
    for step in (loads[1], finish):
        with pytest.raises(RestoreRefused, match="replaced"):
            leader.send(step)


def test_a_run_that_has_not_begun_is_refused_even_with_the_current_revision():
    leader = Leader()
    leader.run(BeginRestore("a", BACKUP_REVISION, FIRST_REVISION))
    with pytest.raises(RestoreRefused, match="has not begun"):
        leader.run(FinishRestore("b", leader.revision, 0))
    assert leader.restore.phase is RestorePhase.LOADING


def test_a_restore_that_lacks_keys_does_not_finish():
    leader, ((begin, *_, finish), _) = Leader(), draw_backup("a", Random(0))
    leader.send(begin)
    with pytest.raises(RestoreRefused, match="has 0 keys instead of"):
        leader.send(finish)


def test_a_store_with_keys_is_refused_and_stays_open():
    leader = Leader()
    leader.run(Put(b"key", b"value"))
    with pytest.raises(RestoreRefused, match="not empty"):
        leader.run(BeginRestore("a", BACKUP_REVISION, FIRST_REVISION))
    assert (leader.restore, leader.revision, len(leader.store)) == (None, 2, 1)


def test_a_key_gets_a_short_lease_if_its_own_has_ended_and_a_version_if_it_had_none():
    leader, lease_id = Leader(), "00000000000000ab"
    leader.run(BeginRestore("a", BACKUP_REVISION, FIRST_REVISION))
    leader.run(
        LoadBackup("a", FIRST_REVISION, (), ((b"leased", join_rev(7, 7, 1, lease_id), b""), (b"foreign", b"0", b"")))
    )
    assert lease_of(leader.store.get(b"leased")[0]) == lease_id
    assert leader.store.leases.granted.get(lease_id).ttl_seconds == 2
    assert leader.store.get(b"foreign")[0] == b"%d" % FIRST_REVISION


@pytest.mark.parametrize(("rev", "max_bytes", "error"), [(b"501", 10_000, InvalidTransaction), (b"5", 100, StoreFull)])
def test_a_load_that_breaks_a_rule_writes_nothing(rev, max_bytes, error):
    leader = Leader()
    leader.store.max_bytes = max_bytes
    leader.run(BeginRestore("a", BACKUP_REVISION, FIRST_REVISION))
    with pytest.raises(error):
        leader.run(LoadBackup("a", FIRST_REVISION, (), ((b"first", b"4", b""), (b"second", rev, b""))))
    assert (len(leader.store), leader.restore.phase) == (0, RestorePhase.LOADING)
