"""Users and roles from etcd's API in backups. tests/property/test_restores.py has the orders of the steps."""

import base64
import gzip
import json
import urllib.error
import urllib.request

import pytest

from sharedlogkv.cli.backup.file_format import BackupWriter
from sharedlogkv.cli.backup.header import AccountSummary, Header
from sharedlogkv.cli.errors import ExitStatus
from sharedlogkv.client import Unavailable
from sharedlogkv.client.restores import Restore
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.accounts import basic, password_of
from tests.support.replica.contents import fill, read_values
from tests.support.replica.http import LOOPBACK

ADMIN = token_of("admin")
ROOT_PASSWORD = password_of("root")
SHOP_KEY = "/v1/kv/shop/0000000?consistency=linearizable"


@pytest.fixture
def start(start_store):
    """Starts a store with user management. With `file_users`, it has an access file with these and an admin."""

    def start(*, file_users=None, **settings):
        if file_users is not None:
            settings["policy"] = build_policy(build_user("admin", "admin"), *file_users)
        defaults = {"has_etcd_port": True, "etcd_user_management": True}
        return start_store(**defaults | settings)

    return start


def call(store, path, token=ADMIN, **fields):
    """Return the response of a call of the service `Auth`. An open store ignores the token."""
    url = f"http://{LOOPBACK}:{store.service.etcd.port}/v3/auth/{path}"
    request = urllib.request.Request(url, json.dumps(fields).encode(), {"Authorization": token})
    with urllib.request.urlopen(request, timeout=30) as answer:
        return json.load(answer)


def find_status(store, target, authorization=None):
    request = urllib.request.Request(
        store.url + target, headers={"Authorization": authorization} if authorization else {}
    )
    try:
        with urllib.request.urlopen(request, timeout=30) as answer:
            return answer.status
    except urllib.error.HTTPError as error:
        with error:
            return error.code


def add_tenant(store, name, *, prefix=None):
    keys = {"key": f"{prefix or name}/", "range_end": f"{prefix or name}0"}
    permission = {member: base64.b64encode(key.encode()).decode() for member, key in keys.items()}
    call(store, "user/add", name=name, password=password_of(name))
    call(store, "role/add", name=name)
    call(store, "role/grant", name=name, perm={"permType": "READWRITE", **permission})
    call(store, "user/grant", user=name, role=name)


def enable_auth(store, password=ROOT_PASSWORD):
    """Close an open store, and return the token of `root`."""
    call(store, "user/add", name="root", password=password)
    call(store, "user/grant", user="root", role="root")
    call(store, "enable")
    return call(store, "authenticate", name="root", password=password)["token"]


def names_of(store):
    accounts = store.service.replica.state.accounts
    return sorted(accounts.users), sorted(accounts.roles)


def header_of(path):
    return json.loads(gzip.decompress(path.read_bytes()).splitlines()[0])


@pytest.fixture
def source(start):
    """An open store with one key and the tenant `shop`."""
    store = start()
    fill(store.url, 1, prefix="shop/")
    add_tenant(store, "shop")
    return store


@pytest.fixture
def closed_backup(source, slkv, tmp_path):
    """A backup of `source` after `AuthEnable`."""
    assert slkv(source.url, "backup", tmp_path / "closed", SLKV_TOKEN=enable_auth(source)).status == 0
    return tmp_path / "closed"


def test_a_restored_store_is_closed_and_has_the_passwords_and_rights(start, slkv, closed_backup):
    target = start()
    result = slkv(target.url, "restore", closed_backup, "-o", "json").json()
    assert (result["keys"], result["users"], result["roles"], result["warnings"]) == (1, 2, 1, [])
    logins = None, basic("shop", "wrong"), basic("shop"), basic("root")
    assert [find_status(target, SHOP_KEY, each) for each in logins] == [401, 401, 200, 200]
    assert find_status(target, "/v1/kv/other", basic("shop")) == 403
    assert password_of("shop").encode() not in gzip.decompress(closed_backup.read_bytes())


def test_only_a_store_with_accounts_gets_the_second_format(source, slkv, tmp_path):
    assert "1 user and 1 role" in slkv(source.url, "backup", tmp_path / "with").output
    assert header_of(tmp_path / "with")["version"] == 2
    call(source, "user/delete", name="shop")
    call(source, "role/delete", role="shop")
    assert slkv(source.url, "backup", tmp_path / "without").status == 0
    assert header_of(tmp_path / "without")["version"] == 1


def test_users_that_fit_no_single_step_are_restored_and_saved(start, slkv, tmp_path):
    target, names = start(), [f"{number:0200}" for number in range(1500)]
    with (tmp_path / "many").open("wb") as file:
        writer = BackupWriter(file.write, Header(1, "", 0, accounts=AccountSummary(len(names), len(names), False)))
        writer.add_page("roles", [{"name": name, "permissions": []} for name in names])
        writer.add_page("users", [{"name": name, "roles": [name]} for name in names])
        writer.finish()
    assert slkv(target.url, "restore", tmp_path / "many").status == 0
    assert names_of(target) == (names, names)
    assert "1,500 users and 1,500 roles" in slkv(target.url, "backup", tmp_path / "again").output


def test_the_backup_of_a_reader_says_what_it_lacks_and_replaces_no_whole_one(start, slkv, tmp_path):
    store, path = start(file_users=[build_user("reader", "read")]), tmp_path / "backup"
    add_tenant(store, "shop")
    lack = "the backup lacks the store's 1 user and 1 role from etcd's API: only an admin may save them"
    assert slkv(store.url, "backup", path, "-o", "json", SLKV_TOKEN=token_of("reader")).json()["warnings"] == [lack]
    assert b"shop" not in gzip.decompress(path.read_bytes())
    assert lack in slkv(store.url, "backup", "--verify", path).notes
    assert lack in slkv(start().url, "restore", path).notes
    assert slkv(store.url, "backup", path, "-o", "json", SLKV_TOKEN=ADMIN).json()["users"] == 1
    assert slkv(store.url, "backup", path, SLKV_TOKEN=token_of("reader")).status == ExitStatus.CONDITION_FAILED


def test_the_past_has_no_users_and_an_undo_leaves_them(source, slkv, tmp_path):
    revision = fill(source.url, 1, prefix="first/")
    add_tenant(source, "blog")
    fill(source.url, 1, prefix="second/")
    saved = slkv(source.url, "backup", tmp_path / "backup", "--at", revision, "-o", "json").json()
    assert (saved["keys"], saved["users"]) == (2, 0)
    assert "lacks the store's 2 users and 2 roles from etcd's API: --at" in saved["warnings"][0]
    assert "blog" not in slkv(source.url, "diff", "--from", revision).output
    assert slkv(source.url, "undo", "--all", "--to", revision, "--yes").status == 0
    assert (len(read_values(source.url)), names_of(source)) == (2, (["blog", "shop"],) * 2)


def test_a_store_keeps_its_own_users_and_the_caller_keeps_its_login(start, slkv, closed_backup):
    target = start()
    add_tenant(target, "blog")
    token = enable_auth(target, "its own")
    result = slkv(target.url, "restore", closed_backup, "-o", "json", SLKV_TOKEN=token).json()
    assert result["warnings"] == ["the store keeps its own version of the user 'root'"]
    assert names_of(target) == (["blog", "root", "shop"], ["blog", "shop"])
    logins = basic("root", "its own"), basic("root"), basic("shop")
    assert [find_status(target, SHOP_KEY, each) for each in logins] == [200, 401, 200]


def test_a_name_of_the_access_file_stays_with_its_user(start, slkv, closed_backup):
    target = start(file_users=[build_user("shop", "read", prefix="other/")])
    assert "its own version of the user 'shop'" in slkv(target.url, "restore", closed_backup, SLKV_TOKEN=ADMIN).notes
    assert find_status(target, SHOP_KEY, basic("shop")) == 401
    assert names_of(target)[0] == ["root"]


def test_users_wait_in_a_store_without_user_management(start, slkv, closed_backup):
    target = start(file_users=[], etcd_user_management=False)
    result = slkv(target.url, "restore", closed_backup, SLKV_TOKEN=ADMIN)
    assert (result.status, "can't log in until the store has spec.etcd.userManagement" in result.notes) == (0, True)
    assert (names_of(target), find_status(target, SHOP_KEY, basic("shop"))) == ((["root", "shop"], ["shop"]), 401)


def test_closed_data_is_opened_only_on_request_and_never_closed_to_all(start, source, slkv, closed_backup, tmp_path):
    token, past = call(source, "authenticate", name="root", password=password_of("root"))["token"], tmp_path / "past"
    assert slkv(source.url, "backup", past, "--at", source.service.replica.revision, SLKV_TOKEN=token).status == 0
    for target, path, cause in (
        (start(etcd_user_management=False), closed_backup, "--etcd-user-management is off"),
        (start(), past, "there would be no user 'root'"),
    ):
        result = slkv(target.url, "restore", path)
        assert (result.status, cause in result.notes) == (ExitStatus.CONDITION_FAILED, True), result.notes
        assert target.service.replica.state.parts.restore is None
        assert slkv(target.url, "restore", path, "--no-users").status == 0
        assert (names_of(target), find_status(target, SHOP_KEY)) == (([], []), 200)


def test_a_restore_with_users_does_not_pass_for_one_without(start, slkv, closed_backup):
    target = start()
    assert slkv(target.url, "restore", closed_backup, "--no-users").status == 0
    assert "is not empty" in slkv(target.url, "restore", closed_backup).notes


@pytest.fixture
def interrupt_restore(slkv, closed_backup, monkeypatch):
    """Restores `closed_backup` into a store, without the last step."""

    async def fail(*_, **__):
        raise Unavailable("the network is down")

    def interrupt(target, **variables):
        with monkeypatch.context() as patches:
            patches.setattr(Restore, "finish", fail)
            assert slkv(target.url, "restore", closed_backup, **variables).status == ExitStatus.UNAVAILABLE

    return interrupt


def test_an_admin_gets_a_token_to_complete_an_interrupted_restore(start, slkv, closed_backup, interrupt_restore):
    target = start()
    interrupt_restore(target, SLKV_TOKEN=enable_auth(target))
    token = call(target, "authenticate", name="root", password=password_of("root"))["token"]
    assert slkv(target.url, "restore", closed_backup, SLKV_TOKEN=token).status == 0


def test_a_restored_user_gets_no_role_that_allows_more_than_in_the_backup(
    start, slkv, closed_backup, interrupt_restore
):
    target = start(file_users=[])
    add_tenant(target, "shop", prefix="billing")
    call(target, "user/delete", name="shop")
    interrupt_restore(target, SLKV_TOKEN=ADMIN)
    for _ in range(2):
        kept, withheld = slkv(target.url, "restore", closed_backup, "-o", "json", SLKV_TOKEN=ADMIN).json()["warnings"]
        assert kept == "the store keeps its own version of the role 'shop'"
        assert withheld.startswith("the user 'shop' did not get the role 'shop'")
        assert find_status(target, "/v1/kv/billing/card", basic("shop")) == 403


def test_a_cancelled_restore_leaves_the_users_of_the_store(start, slkv, interrupt_restore):
    target = start()
    add_tenant(target, "blog")
    interrupt_restore(target)
    assert (names_of(target)[0], find_status(target, SHOP_KEY, basic("shop"))) == (["blog", "root", "shop"], 503)
    assert slkv(target.url, "restore", "--cancel").status == 0
    assert (names_of(target), find_status(target, SHOP_KEY)) == ((["blog"], ["blog"]), 404)


def test_a_last_step_that_is_sent_again_explains_its_refusal(start, slkv, closed_backup, monkeypatch):
    send = Restore._send

    async def send_twice(*arguments):
        await send(*arguments)
        return await send(*arguments)

    monkeypatch.setattr(Restore, "_send", send_twice)
    notes = slkv(start().url, "restore", closed_backup).notes
    assert ("the store now needs a login" in notes, "serves nobody" in notes) == (True, False)
