"""Debian's etcdctl. For these commands, version 3.4 sends the whole URL of an endpoint as `:authority`."""

from collections.abc import Iterator

import pytest

from tests.etcd.clients import programs
from tests.etcd.support.cluster import Cluster, running_cluster
from tools.commands import run

pytestmark = pytest.mark.timeout(600)


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running_cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


def etcdctl(cluster: Cluster, *words: str) -> str:
    program = programs.require(programs.UNPACKED_ETCDCTL) / "usr/bin/etcdctl"
    return run(str(program), f"--endpoints={cluster.url}", "--dial-timeout=30s", "--command-timeout=30s", *words)


@pytest.mark.parametrize("options", [(), ("--cluster",)], ids=["one endpoint", "the cluster"])
def test_the_commands_of_administrators_work_with_a_url(shared: Cluster, options: tuple[str, ...]) -> None:
    assert etcdctl(shared, "put", "key", "value") == "OK\n"

    url, _, version, _, is_leader, *_ = etcdctl(shared, "endpoint", "status", *options).split(", ")
    assert (url, version[:4], is_leader) == (shared.url, "3.6.", "true")
    url, checksum = etcdctl(shared, "endpoint", "hashkv", *options).split(", ")[:2]
    assert (url, checksum.strip().isdigit()) == (shared.url, True)
    assert etcdctl(shared, "defrag", *options).startswith(f"Finished defragmenting etcd member[{shared.url}]")
