"""The recovery of the accounts from a copy, after the log has lost changes."""

from hypothesis import example, given
from hypothesis import strategies as st

from sharedlogkv_replica.core.access.copy_records import decode_copies, encode_copy
from sharedlogkv_replica.core.access.recovery import list_records, recover
from sharedlogkv_replica.core.writes import account_changes as changes
from tests.property.test_accounts import SET_UP, USERS, Leader, any_changes, find_error, list_rights

NOW_US = 10**15
USER = USERS[1]
CLOSE = [changes.AddUser("root", None), changes.GrantRole("root", "root"), changes.EnableAuth(True)]
some_changes = st.lists(any_changes, max_size=8)


def run(history, leader=None):
    leader = leader or Leader()
    for change in history:
        find_error(leader.run, change)
    return leader


def write_recovery(leader, copies, *, skips=False):
    """Write one record for each batch, as in the smallest batches."""
    for _ in range(20):
        logged = leader.accounts.copy()
        entries = list_records(logged, recover(logged, copies, skips=skips, now_us=NOW_US))
        leader.accounts.apply([(len(leader.log), entry.key, entry.value, None) for entry in entries[:1]])
        if len(entries) <= 1:
            return
    raise AssertionError(f"the recovery does not end: {entries}")


@given(some_changes, some_changes, st.booleans(), some_changes)
@example([], [changes.DeleteUser(USER)], False, [changes.AddUser(USER, None)])
@example([], [changes.RevokePermission("r", b"a", b"b")], True, [changes.DeleteRole("r"), changes.AddRole("r")])
@example([], [changes.EnableAuth(False)], True, [changes.DisableAuth()])
@example(CLOSE, [changes.DisableAuth(), changes.DeleteUser("root")], True, [changes.DisableAuth()])
def test_a_copy_brings_back_a_lost_tail_and_undoes_no_later_change(kept, lost, is_late, later):
    leader, copy = run(SET_UP + kept), run(SET_UP + kept + lost).accounts.copy()
    accounts, before = leader.accounts, leader.accounts.copy()
    if is_late:
        write_recovery(leader, [], skips=True)
    write_recovery(leader, [before, copy], skips=not is_late)

    root = {"root": None} if before.state.enabled else {}  # a closed store keeps its admin
    assert (accounts.users | root, accounts.roles) == (copy.users | root, copy.roles)
    assert (accounts.is_enabled, accounts.is_in_doubt) == (before.state.enabled or copy.state.enabled, False)
    assert all(leader.accepts_write(name, accounts.revision) for name in accounts.users)
    for revision in range(before.state.revision + 1, copy.state.revision + 1):
        assert not leader.accepts_write(USER, revision)

    logged = run(later, leader).accounts.copy()
    assert recover(logged, [before, copy]) == logged


@given(some_changes, some_changes)
@example([changes.RevokeRole(USER, "r")], [changes.ChangePassword(USER, None)])
@example([changes.ChangePassword(USER, None)], [changes.RevokeRole(USER, "r")])
@example([changes.DeleteUser(USER)], [changes.AddRole("new")])
@example([changes.ChangePassword(USER, None)], [changes.DeleteUser(USER)])
def test_a_late_copy_keeps_the_revocations_of_both_sides(lost, later):
    def rights_at(leader):
        return list_rights(leader.accounts.build_caller(USER)) if USER in leader.accounts.users else set()

    def without_grants(history):
        return [each for each in history if not isinstance(each, changes.GrantRole | changes.GrantPermission)]

    leader, witness = run(SET_UP), run(SET_UP + without_grants(lost))
    if USER not in witness.accounts.users:  # with a new password, it would count as a new user
        later = [each for each in later if not isinstance(each, changes.ChangePassword)]
    write_recovery(leader, [], skips=True)
    both = rights_at(run(without_grants(later), leader)) & rights_at(witness)
    write_recovery(leader, [witness.accounts.copy()])
    assert rights_at(leader) == both


def test_a_replaced_password_does_not_return_with_a_later_change_of_its_user():
    leader, witness = run(SET_UP), run([*SET_UP, changes.ChangePassword(USER, None)])
    write_recovery(leader, [], skips=True)
    write_recovery(run([changes.RevokeRole(USER, "r")], leader), [witness.accounts.copy()])
    assert leader.accounts.users[USER].password is None


@given(some_changes, some_changes)
@example([changes.DeleteUser(USER)], [changes.AddRole("new")])
def test_a_copy_takes_the_rights_again_that_a_lost_middle_has_given_back(lost, later):
    witness, leader = run(SET_UP), run(SET_UP)
    end = len(run(lost, witness).log)
    leader.accounts.apply(run(later, witness).log[end:])
    write_recovery(leader, [witness.accounts.copy()], skips=True)
    for name, user in leader.accounts.users.items():
        assert user.password == witness.accounts.users[name].password
        assert list_rights(leader.accounts.build_caller(name)) <= list_rights(witness.accounts.build_caller(name))


def test_a_copy_of_an_incomplete_map_deletes_nobody():
    logged, other = run(SET_UP).accounts.copy(), run([changes.AddRole(str(number)) for number in range(9)]).accounts
    other.is_complete = False
    assert recover(logged, [other.copy()]).users == logged.users


def test_a_copy_counts_only_with_all_its_parts():
    copy = run(SET_UP).accounts.copy()
    parts = {entry.key: entry.value for entry in encode_copy(copy, part_bytes=20)}
    assert decode_copies(parts) == [copy]
    assert not any(decode_copies({key: parts[key] for key in parts.keys() - {missing}}) for missing in parts)
