"""etcdctl's commands as people type them, against a cluster with TLS and a password."""

import json
import os
import re
import signal
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.etcd.support import programs
from tests.etcd.support.cluster import Cluster, Server, chosen_server, running_cluster
from tests.recipes.shell import WAIT_SECONDS, Shell
from tests.support.waiting import wait_until
from tools.commands import CommandFailed

pytestmark = pytest.mark.timeout(600)


def open_shell(folder: Path, cluster: Cluster) -> closing[Shell]:
    """Return a shell in which etcdctl uses the cluster."""
    environ = {
        "PATH": f"{programs.require(programs.ETCDCTL).parent}:{os.environ['PATH']}",
        "ETCDCTL_ENDPOINTS": cluster.url,
        "ETCDCTL_DIAL_TIMEOUT": "30s",
        "ETCDCTL_COMMAND_TIMEOUT": "30s",
    }
    if cluster.tls:
        environ |= {"ETCDCTL_CACERT": str(cluster.tls.ca_file), "ETCDCTL_USER": "app", "ETCDCTL_PASSWORD": "s3cret"}
    return closing(Shell(folder, environ))


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster that the tests share. Each test has its own keys."""
    with running_cluster(tmp_path_factory.mktemp("cluster"), tls=True, users={"app": "s3cret"}) as cluster:
        yield cluster


@pytest.fixture
def shell(secured: Cluster, tmp_path: Path) -> Iterator[Shell]:
    with open_shell(tmp_path, secured) as shell:
        yield shell


def put(shell: Shell, key: str, value: str) -> int:
    """Put a key, and return its revision."""
    return json.loads(shell.run(f"etcdctl put {key} {value} -w json"))["header"]["revision"]


def await_output(shell: Shell, command: str, words: list[str]) -> None:
    wait_until(lambda: shell.run(command).split() == words, what=f"{command}: {words}", timeout_seconds=WAIT_SECONDS)


def await_two_candidates(shell: Shell, name: str) -> None:
    await_output(shell, f"etcdctl get --prefix --count-only -w fields {name}/ | grep Count", ['"Count"', ":", "2"])


def test_put_get_and_del(shell: Shell) -> None:
    assert shell.run("etcdctl put fruit/a apple; echo -n banana | etcdctl put fruit/b") == "OK\nOK\n"
    assert shell.run("etcdctl put fruit/a apricot --prev-kv").split() == ["OK", "fruit/a", "apple"]

    assert shell.run("etcdctl get fruit/a") == "fruit/a\napricot\n"
    assert shell.run("etcdctl get fruit/a fruit/b --print-value-only --consistency s") == "apricot\n"
    assert shell.run("etcdctl get --prefix fruit/ --keys-only --order DESCEND").split() == ["fruit/b", "fruit/a"]
    assert shell.run("etcdctl get --prefix fruit/ --sort-by MODIFY --limit 1").split() == ["fruit/b", "banana"]
    assert "fruit/a" in shell.run('etcdctl get "" --from-key --keys-only').split()

    assert shell.run("etcdctl del fruit/missing") == "0\n"
    assert shell.run("etcdctl del --prefix fruit/ --prev-kv").split() == [
        "2",
        "fruit/a",
        "apricot",
        "fruit/b",
        "banana",
    ]
    assert shell.run("etcdctl get --prefix fruit/") == ""


def test_txn_takes_the_branch_that_its_compares_choose(shell: Shell) -> None:
    create = """printf '%s\n' 'create("owner") = "0"' '' "put owner $NAME" '' 'get owner' '' | etcdctl txn"""

    assert shell.run(create, NAME="ann").split() == ["SUCCESS", "OK"]
    assert shell.run(create, NAME="bob").split() == ["FAILURE", "owner", "ann"]


def test_watch_prints_past_and_new_events(shell: Shell) -> None:
    revision = put(shell, "jobs/1", "new")

    watch = shell.start(f"etcdctl watch --prefix jobs/ --rev {revision} --prev-kv")
    watch.await_output(r"\APUT\njobs/1\nnew\n\Z")
    shell.run("etcdctl del jobs/1")

    watch.await_output(r"\APUT\njobs/1\nnew\nDELETE\njobs/1\nnew\njobs/1\n\n\Z")


def test_a_lease_is_granted_renewed_listed_and_revoked(shell: Shell) -> None:
    lease = shell.run("etcdctl lease grant 300").split()[1]
    shell.run(f"etcdctl put session alive --lease {lease}")

    assert shell.run(f"etcdctl lease keep-alive --once {lease}") == f"lease {lease} keepalived with TTL(300)\n"
    assert re.fullmatch(
        rf"lease {lease} granted with TTL\(300s\), remaining\(\d+s\), attached keys\(\[session\]\)\n",
        shell.run(f"etcdctl lease timetolive --keys {lease}"),
    )
    assert lease in shell.run("etcdctl lease list").split()

    assert shell.run(f"etcdctl lease revoke {lease}; etcdctl get session") == f"lease {lease} revoked\n"
    assert shell.run(f"etcdctl lease timetolive {lease}") == f"lease {lease} already expired\n"
    with pytest.raises(CommandFailed, match="Error: etcdserver: requested lease not found"):
        shell.run(f"etcdctl put session alive --lease {lease}")


def test_lock_runs_a_command_after_the_holder_has_ended(shell: Shell) -> None:
    holder = shell.start("exec etcdctl lock --ttl 300 deploy")
    holder.await_output(r"^deploy/\w+$")
    waiter = shell.start("etcdctl lock --ttl 300 deploy echo my turn")
    await_two_candidates(shell, "deploy")
    assert waiter.log.read_text() == ""

    holder.process.send_signal(signal.SIGINT)

    waiter.await_output("^my turn$")


def test_elect_shows_the_next_leader_after_the_first_has_resigned(shell: Shell) -> None:
    first = shell.start("exec etcdctl elect chief ann")
    observer = shell.start("etcdctl elect --listen chief")
    first.await_output("^ann$")
    observer.await_output("^ann$")
    second = shell.start("etcdctl elect chief bob")
    await_two_candidates(shell, "chief")
    assert second.log.read_text() == ""

    first.process.send_signal(signal.SIGINT)

    second.await_output("^bob$")
    observer.await_output("^bob$")


def test_compaction_ends_reads_and_watches_of_earlier_revisions(shell: Shell) -> None:
    old, new = put(shell, "color", "red"), put(shell, "color", "blue")
    assert shell.run(f"etcdctl get color --rev {old}").split() == ["color", "red"]

    assert shell.run(f"etcdctl compaction --physical {new}") == f"compacted revision {new}\n"

    assert shell.run(f"etcdctl get color --rev {new}").split() == ["color", "blue"]
    for command in ("get", "watch"):
        with pytest.raises(CommandFailed, match="required revision has been compacted"):
            shell.run(f"etcdctl {command} color --rev {old}")


def test_the_commands_of_administrators_report_a_healthy_cluster(shell: Shell, secured: Cluster) -> None:
    assert f"{secured.url} is healthy" in shell.run("etcdctl endpoint health --cluster 2>&1")
    (member,) = shell.run("etcdctl member list").splitlines()
    member_id, state, _, _, client_url, is_learner = member.split(", ")
    assert (state, client_url, is_learner) == ("started", secured.url, "false")
    assert re.search(
        rf"\| {secured.url} \| +{member_id} \| +3\.6\.\d+ \|.* true \|", shell.run("etcdctl endpoint status -w table")
    )
    assert shell.run("etcdctl alarm list") == ""
    assert "Finished defragmenting" in shell.run("etcdctl defrag")
    assert "Authentication Status: true" in shell.run("etcdctl auth status")


def test_endpoint_status_describes_an_empty_cluster(cluster: Cluster) -> None:
    # etcdctl divides by the size of the database.
    assert cluster.etcdctl("endpoint", "status").startswith(f"{cluster.url}, ")


def test_hashkv_changes_only_with_the_data(cluster: Cluster) -> None:
    def read_hash() -> int:
        return json.loads(cluster.etcdctl("endpoint", "hashkv", "-w", "json"))[0]["HashKV"]["hash"]

    cluster.etcdctl("put", "key", "old")
    before = read_hash()
    cluster.etcdctl("put", "key", "new")

    assert read_hash() == read_hash() != before


def test_a_wrong_password_is_refused(shell: Shell) -> None:
    with pytest.raises(CommandFailed, match="Error: etcdserver: authentication failed, invalid user ID or password"):
        shell.run("etcdctl get fruit", ETCDCTL_PASSWORD="wrong")


@pytest.mark.parametrize("is_source", [True, False], ids=["to etcd", "from etcd"])
def test_make_mirror_copies_keys_and_follows_changes(tmp_path: Path, is_source: bool) -> None:
    servers = (chosen_server(), Server.ETCD) if is_source else (Server.ETCD, chosen_server())
    with (
        running_cluster(tmp_path / "source", servers[0]) as source,
        running_cluster(tmp_path / "copy", servers[1]) as copy,
        open_shell(tmp_path, source) as shell,
    ):
        read_copy = f'ETCDCTL_ENDPOINTS={copy.url} etcdctl get --prefix ""'
        shell.run("etcdctl put a 1; etcdctl put b 2")

        shell.start(f"etcdctl make-mirror {copy.url}")
        await_output(shell, read_copy, ["a", "1", "b", "2"])
        shell.run("etcdctl del a; etcdctl put c 3")

        await_output(shell, read_copy, ["b", "2", "c", "3"])


def test_a_replica_explains_the_commands_that_it_lacks(tmp_path: Path) -> None:
    remedies = {
        "snapshot save backup.db": "slkv backup",
        "user add ann:s3cret": "access",
        "role list": "access",
        "auth enable": "access",
        "member remove 1": "replicas",
    }
    variables = {"SLKV_REPLICA_ETCD_USER_MANAGEMENT": "false"}
    with (
        running_cluster(tmp_path, Server.REPLICA, variables=variables) as cluster,
        open_shell(tmp_path, cluster) as shell,
    ):
        for command, remedy in remedies.items():
            with pytest.raises(CommandFailed, match=f"Error: .*Unimplemented.*{remedy}"):
                shell.run(f"etcdctl {command}")
