"""`slkv import-etcd` and `slkv export-etcd`, between real etcd and replicas. etcdctl judges the copies."""

import asyncio
import base64
import json
import os
import re
import signal
import subprocess
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from sharedlogkv.cli import errors
from sharedlogkv.cli.connection import Connection
from sharedlogkv.cli.migration.gateway import open_gateway
from sharedlogkv.cli.migration.leases import SourceLeases, hold_leases, renew_and_verify_leases
from sharedlogkv.cli.migration.target import MARKER_KEY, EtcdTarget
from tests.bench.programs import free_port
from tests.etcd.support import programs
from tests.etcd.support.cluster import Cluster, Server, running_cluster
from tests.support.log.encrypted import write_keys
from tests.support.replica.cli import build_environ
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until
from tools.commands import CommandFailed, run

pytestmark = pytest.mark.timeout(600)
only_import = pytest.mark.parametrize("move", ["import-etcd"], indirect=True)
only_export = pytest.mark.parametrize("move", ["export-etcd"], indirect=True)


def slkv(*words, **variables):
    environ = build_environ(**variables)
    return subprocess.run(["slkv", *words], env=environ, capture_output=True, text=True, check=False, timeout=90)


@dataclass
class Move:
    """A command with its two servers."""

    command: str
    source: Cluster
    target: Cluster

    @property
    def words(self):
        return [self.command, "--from", self.source.url, "--to", ",".join(self.target.urls), "--output=json"]

    def run(self):
        done = slkv(*self.words)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    @contextmanager
    def frozen_while_copying(self):
        """Add keys to the source, and yield the command's process, stopped after it has copied the first of them."""
        fill(self.source, 10_000)
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        with subprocess.Popen(["slkv", *self.words, "--timeout=10m"], env=build_environ(), **pipes) as process:

            def has_begun():
                """Look while the command is stopped, so that it can't finish during a slow answer."""
                process.send_signal(signal.SIGSTOP)
                found = call(self.target, "kv/range", key=encode(b"key-00000")).get("kvs")
                if not found:
                    process.send_signal(signal.SIGCONT)
                return found

            try:
                wait_until(has_begun, what="the first copied key", timeout_seconds=60, every_seconds=0.01)
                yield process
            finally:
                process.kill()


def thaw(process):
    """Let the command run to its end. Return its exit status and its notes."""
    process.send_signal(signal.SIGCONT)
    _, notes = process.communicate(timeout=90)
    return process.returncode, notes


@pytest.fixture(params=["import-etcd", "export-etcd"])
def move(request, tmp_path):
    with running_cluster(tmp_path / "a", Server.ETCD) as etcd, running_cluster(tmp_path / "b", Server.REPLICA) as store:
        yield Move(request.param, *((etcd, store) if request.param == "import-etcd" else (store, etcd)))


def encode(data):
    return base64.b64encode(data).decode()


def call(cluster, path, **fields):
    with ReplicaClient("127.0.0.1", cluster.members[0].port) as client:
        reply = client.request("POST", f"/v3/{path}", body=json.dumps(fields).encode())
    assert reply.status == 200, reply.body
    return reply.json()


def put(cluster, key, value=b"", lease=0):
    call(cluster, "kv/put", key=encode(key), value=encode(value), lease=str(lease))


def fill(cluster, count):
    for first in range(0, count, 100):
        keys = [encode(b"key-%05d" % number) for number in range(first, first + 100)]
        call(cluster, "kv/txn", success=[{"request_put": {"key": key, "value": key}} for key in keys])


def read_all(cluster, *options):
    return json.loads(cluster.etcdctl("get", "", "--prefix", "--write-out=json", *options))


def content(cluster):
    return [(each["key"], each.get("value"), each.get("lease")) for each in read_all(cluster).get("kvs", [])]


def test_a_copy_has_all_keys_and_leases_at_higher_revisions(move):
    source, target = move.source, move.target
    fill(source, 300)
    for key, value in ((b"\0", b""), (b"\xff\xff", bytes(range(256))), (b"large", os.urandom(1500 << 10))):
        put(source, key, value)
    ttls = {2**63 - 1: 600, 7: 700, -5: 800, 9: 900}
    for lease, ttl in ttls.items():
        call(source, "lease/grant", ID=str(lease), TTL=ttl)
    waiters = {b"lock/c": 7, b"lock/a": -5, b"lock/b": 2**63 - 1}
    for key, lease in waiters.items():
        put(source, key, lease=lease)
    for _ in range(100):
        put(source, b"lock/c", lease=7)
    before = read_all(source)
    revision = before["header"]["revision"]

    summary = move.run()

    copy = read_all(target)
    revisions = {"sourceRevision": revision, "targetRevision": copy["header"]["revision"], "laterRevisions": 0}
    accounts = {"users": [], "roles": [], "warnings": []}
    assert summary == {"keys": 306, "leases": 4, "expiredKeys": 0, "laterKeys": 0, **revisions, **accounts}
    assert read_all(source) == before
    assert content(target) == content(source)
    assert min(each["create_revision"] for each in copy["kvs"]) > revision
    assert {lease: int(call(target, "lease/timetolive", ID=str(lease))["grantedTTL"]) for lease in ttls} == ttls
    assert target.etcdctl("get", "lock/", "--prefix", "--sort-by=CREATE").encode().split() == list(waiters)
    with pytest.raises(CommandFailed, match="required revision has been compacted"):
        target.etcdctl("watch", "", "--prefix", f"--rev={revision + 1}")


@pytest.mark.parametrize(("move", "key"), [("import-etcd", b"mine"), ("export-etcd", MARKER_KEY)], indirect=["move"])
def test_a_target_with_other_keys_or_the_copy_of_another_source_is_refused_and_not_changed(move, key):
    fill(move.source, 500)
    put(move.target, key, b"cluster 1, run 2")
    before, done = read_all(move.target), slkv(*move.words)
    assert (done.returncode, read_all(move.target)) == (4, before)
    assert "is not empty: it has 1 key" in done.stderr


def test_a_second_run_replaces_an_unfinished_copy_and_shuts_out_the_first_run(move):
    with move.frozen_while_copying() as first:
        assert move.target.etcdctl("get", MARKER_KEY.decode())
        move.source.etcdctl("del", "key-00000")
        assert move.run()["keys"] == 9999
        status, notes = thaw(first)
    assert (status, "has begun, so this one ends" in notes) == (4, True)
    assert content(move.target) == content(move.source)


@only_import
def test_an_unfinished_copy_is_no_source_and_keeps_the_keys_of_other_clients(move):
    with move.frozen_while_copying() as process:
        process.kill()
    back = slkv(*Move("export-etcd", move.target, move.source).words)
    assert (back.returncode, "the store holds an unfinished copy" in back.stderr) == (4, True)
    put(move.target, b"mine")
    before, done = content(move.target), slkv(*move.words)
    assert (done.returncode, content(move.target)) == (4, before)
    assert "another client has written 'mine'" in done.stderr


def test_the_copy_is_one_revision_of_a_source_that_changes(move):
    with move.frozen_while_copying() as process:
        expected = content(move.source)
        for _ in range(300):
            put(move.source, b"key-09999", b"later")
        status, notes = thaw(process)
    assert (status, content(move.target)) == (0, expected)
    assert "still has clients, and the copy lacks their writes to 1 key" in notes
    assert read_all(move.target)["kvs"][0]["mod_revision"] > read_all(move.source)["header"]["revision"]


@only_export
def test_a_source_that_reaches_the_revisions_of_the_copy_fails_it(move):
    with move.frozen_while_copying() as process:
        for _ in range(EtcdTarget.spare_revisions):
            put(move.source, b"busy")
        status, notes = thaw(process)
    assert (status, "the store has changed 1,000 times during the copy" in notes) == (4, True)


@only_import
def test_the_verification_finds_a_changed_value(move):
    with move.frozen_while_copying() as process:
        put(move.target, b"key-00000", b"key-00001")
        status, notes = thaw(process)
    assert (status, "the copy differs: the store has other values" in notes) == (1, True)
    assert slkv(*move.words).returncode == 4, "a second run would delete the other client's value"
    assert move.target.etcdctl("get", MARKER_KEY.decode())


@only_import
def test_a_compaction_of_the_source_ends_the_copy(move):
    with move.frozen_while_copying() as process:
        put(move.source, b"later")
        move.source.etcdctl("compact", str(read_all(move.source)["header"]["revision"]))
        status, notes = thaw(process)
    assert (status, "stop its clients first" in notes) == (8, True)


@pytest.mark.asyncio
async def test_held_leases_outlast_their_ttl_and_a_lost_one_is_noticed(cluster):
    held, unheld = {1: 4, 2: 4}, 3
    call(cluster, "lease/grant", ID=1, TTL=4)  # as by an earlier run
    connection = Connection([cluster.url], None, None, None, None, 20)
    async with open_gateway("the target", connection) as gateway, hold_leases(gateway, held):
        await gateway.call("lease/grant", ID=unheld, TTL=5)
        await asyncio.to_thread(
            wait_until,
            lambda: "grantedTTL" not in call(cluster, "lease/timetolive", ID=unheld),
            what="the end of a longer lease",
            timeout_seconds=30,
        )
        leases = await SourceLeases.read(gateway)
        assert (await leases.include(unheld), leases.ttls) == (False, held)
        await gateway.call("lease/revoke", ID=2)
        with pytest.raises(errors.CommandFailed, match="the target lacks the lease 2 of 4 s"):
            await renew_and_verify_leases(gateway, held)


def test_an_import_outlasts_the_leader_of_the_store(tmp_path):
    with (
        running_cluster(tmp_path / "a", Server.ETCD) as etcd,
        running_cluster(tmp_path / "b", Server.REPLICA, size=2) as store,
        Move("import-etcd", etcd, store).frozen_while_copying() as process,
    ):
        store.leader().kill()
        assert thaw(process)[0] == 0
        assert content(store) == content(etcd)


@only_export
def test_an_etcd_that_is_far_behind_is_prepared_as_the_error_says(move, tmp_path):
    call(move.source, "sharedlogkv/raise-revision", revision=10**15)
    put(move.source, b"key")
    done = slkv(*move.words)
    assert (done.returncode, read_all(move.target)["header"]["revision"]) == (4, 1)
    save, restore = re.findall(r"`etcd.tl (.+?)`", done.stderr.replace("FILE", str(tmp_path / "snapshot")))
    move.target.etcdctl(*save.split())
    run(str(programs.require(programs.ETCDUTL)), *restore.split(), f"--data-dir={tmp_path}/restored/member-0")
    with running_cluster(tmp_path / "restored", Server.ETCD) as restored:
        Move(move.command, move.source, restored).run()
        assert read_all(restored)["kvs"][0]["mod_revision"] > 10**15 + 1


def test_both_sides_have_their_own_credentials(tmp_path):
    password = tmp_path / "password"
    password.write_bytes(b"\xef\xbb\xbfsecret\r\n")
    with (
        running_cluster(tmp_path / "a", Server.ETCD, tls=True, users={"ada": "secret"}) as etcd,
        running_cluster(tmp_path / "b", Server.REPLICA, tls=True, users={"bob": "t" * 32}) as store,
    ):
        etcd.etcdctl("put", "key", "value")
        words = [*Move("import-etcd", etcd, store).words, f"--ca-file={store.tls.ca_file}"]
        assert "TLS with etcd fails" in slkv(*words).stderr
        words.append(f"--etcd-ca-file={etcd.tls.ca_file}")
        login = ["--etcd-user=ada", f"--etcd-password-file={password}"]
        assert [slkv(*words, *login).returncode, slkv(*words, SLKV_TOKEN="t" * 32).returncode] == [5, 5]
        assert slkv(*words, *login, SLKV_TOKEN="t" * 32).returncode == 0
        assert content(store) == content(etcd)


def test_an_etcd_that_requires_client_certificates_is_imported(tmp_path):
    flags = ["--client-cert-auth", f"--trusted-ca-file={tmp_path}/a/ca.crt"]
    with (
        running_cluster(tmp_path / "a", Server.ETCD, tls=True, flags=flags) as etcd,
        running_cluster(tmp_path / "b", Server.REPLICA) as store,
    ):
        etcd.etcdctl("put", "key", "value")
        files = {"ca": etcd.tls.ca_file, "cert": etcd.tls.certificate_file, "key": etcd.tls.key_file}
        options = [f"--etcd-{name}-file={path}" for name, path in files.items()]
        done = slkv("import-etcd", "--from", etcd.url, "--to", store.url, *options)
    assert done.stdout == "copied and verified 1 key and 0 leases of revision 2; the store is at revision 10005\n"
    assert done.stderr == "slkv: copying: 1 key\nslkv: verifying: 1 key\n"


@only_import
def test_mistakes_get_a_clear_error(move):
    etcd, store = move.source.url, move.target.url
    put(move.source, b"\0T")
    for source, target, status, text in [
        (store, etcd, 2, "the store's URL leads to an etcd"),
        (etcd, move.target.members[0].admin_url(), 1, "does not answer as etcd's JSON gateway"),
        (f"127.0.0.1:{free_port()}", store, 6, "can't reach etcd"),
        (f"{etcd}/v3", store, 1, "name it without a path"),
        ("unix://socket", store, 2, "is no URL"),
        (" ", store, 2, "must not be empty"),
        (etcd, store, 1, r"1 key, starting at '\x00T': the store answers: key is reserved or too long"),
    ]:
        done = slkv("import-etcd", "--from", source, "--to", target, "--timeout=1s" if status == 6 else "--timeout=60s")
        assert (done.returncode, text in done.stderr) == (status, True), done.stderr


def add_user(cluster, name, role, *permissions):
    """Add a user with a new role. Each permission has a type, a key and an end."""
    call(cluster, "auth/role/add", name=role)
    for kind, key, end in permissions:
        call(
            cluster, "auth/role/grant", name=role, perm={"permType": kind, "key": encode(key), "range_end": encode(end)}
        )
    call(cluster, "auth/user/add", name=name, options={"no_password": True})
    call(cluster, "auth/user/grant", user=name, role=role)


def read_accounts(cluster):
    users, roles = (call(cluster, f"auth/{kind}/list").get(f"{kind}s", []) for kind in ("user", "role"))
    return (
        {name: call(cluster, "auth/user/get", name=name).get("roles") for name in users},
        {name: call(cluster, "auth/role/get", role=name).get("perm") for name in roles},
    )


def test_users_and_roles_are_copied_and_a_part_of_them_is_completed(move):
    permissions = ("READ", b"a", b""), ("WRITE", b"b\xff", b"c"), ("READWRITE", b"d", b"\0")
    add_user(move.source, "root", "root")
    add_user(move.source, "shop", "orders", *permissions)
    add_user(move.source, "blog", "posts", *permissions)
    add_user(move.target, "blog", "posts", permissions[0])  # as by an interrupted run
    summary = move.run()
    assert read_accounts(move.target) == read_accounts(move.source)
    assert (summary["users"], summary["roles"]) == (["blog", "root", "shop"], ["orders", "posts", "root"])
    (warning,) = summary["warnings"]
    assert "the users 'blog', 'root', 'shop' can log in only with a certificate" in warning
    call(move.target, "auth/user/changepw", name="shop", password="new")
    call(move.target, "auth/enable")
    assert call(move.target, "auth/authenticate", name="shop", password="new")["token"]


def test_accounts_that_the_store_uses_otherwise_are_named_and_not_changed(tmp_path):
    with (
        running_cluster(tmp_path / "a", Server.ETCD) as etcd,
        running_cluster(tmp_path / "b", Server.REPLICA, users={"bob": "t" * 32}) as store,
    ):
        add_user(etcd, "bob", "free")
        add_user(etcd, "shop", "taken", ("READ", b"a", b""))
        add_user(etcd, "clerk", "used", ("READ", b"till", b""))
        store.etcdctl("role", "add", "used")
        store.etcdctl("user", "add", "own:secret")
        store.etcdctl("user", "grant-role", "own", "used")
        store.etcdctl("role", "add", "taken")
        store.etcdctl("role", "grant-permission", "taken", "readwrite", "secret")
        done = slkv(*Move("import-etcd", etcd, store).words, SLKV_TOKEN="t" * 32)
        assert json.loads(done.stdout)["warnings"][:4] == [
            "could not copy the role 'taken': the store has this name already, with other permissions",
            "could not copy the role 'used': the store has this name already, with other users",
            "could not copy the user 'bob': spec.access or the access file has this name",
            "could not copy the user 'shop': the role 'taken' of the store is another one",
        ]
        assert "taken" not in store.etcdctl("user", "get", "shop")
        assert "till" not in store.etcdctl("role", "get", "used")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("user", "is_managed", "warning"),
    [
        ("root", "false", "the copy has no users and roles: the store answers: user management is off"),
        ("reader", "true", "the copy has no users and roles: etcd lets only an admin, or a user with the role root"),
        ("root", "true", "etcd needs a login, but the store is open to all"),
    ],
    ids=["user management is off", "the importer is no admin", "the store stays open"],
)
def test_an_import_warns_of_what_it_leaves_out(tmp_path, user, is_managed, warning):
    variables = {"SLKV_REPLICA_ETCD_USER_MANAGEMENT": is_managed}
    (tmp_path / "password").write_text("secret")
    with (
        running_cluster(tmp_path / "a", Server.ETCD, flags=["--bcrypt-cost=4"]) as etcd,
        running_cluster(tmp_path / "b", Server.REPLICA, variables=variables) as store,
    ):
        put(etcd, b"key")
        call(etcd, "auth/role/add", name="reader")
        call(etcd, "auth/role/grant", name="reader", perm={"key": encode(b"\0"), "range_end": encode(b"\0")})
        for name in ("root", "reader"):
            call(etcd, "auth/user/add", name=name, password="secret")
            call(etcd, "auth/user/grant", user=name, role=name)
        call(etcd, "auth/enable")
        login = f"--etcd-user={user}", f"--etcd-password-file={tmp_path}/password"
        done = slkv(*Move("import-etcd", etcd, store).words, *login)
        assert (done.returncode, f"warning: {warning}" in done.stderr, len(content(store))) == (0, True, 1), done.stderr


def test_a_store_is_imported_into_another_store(tmp_path):
    with running_cluster(tmp_path / "a", Server.REPLICA) as old, running_cluster(tmp_path / "b", Server.REPLICA) as new:
        fill(old, 100)
        assert Move("import-etcd", old, new).run()["keys"] == 100
        assert content(new) == content(old)


@only_import
def test_a_warning_names_the_credentials_that_were_not_used(move, tmp_path):
    (tmp_path / "password").write_text("secret")
    login = "--etcd-user=ada", f"--etcd-password-file={tmp_path}/password"
    done = slkv(*move.words, *login, "--etcd-key-file=a.key", "--key-file=b.key")
    unused = re.findall("warning: (.+) is not used", done.stderr)
    assert (done.returncode, unused) == (0, ["the key file for etcd", "the key file for the store", "--etcd-user"])


@pytest.mark.parametrize("is_target_encrypted", [False, True])
def test_a_copy_of_an_encrypted_store_warns_unless_its_target_is_encrypted(tmp_path, is_target_encrypted):
    keys = write_keys(tmp_path / "keys", "first")
    encrypted = {"SLKV_REPLICA_ENCRYPTION_KEYS_DIR": str(keys), "SLKV_REPLICA_ENCRYPTION_KEY": "first"}
    command, server = ("import-etcd", Server.REPLICA) if is_target_encrypted else ("export-etcd", Server.ETCD)
    with (
        running_cluster(tmp_path / "a", Server.REPLICA, variables=encrypted) as source,
        running_cluster(tmp_path / "b", server, variables=encrypted) as target,
    ):
        put(source, b"key")
        warnings = Move(command, source, target).run()["warnings"]
    assert any("its data is not encrypted" in each for each in warnings) != is_target_encrypted
