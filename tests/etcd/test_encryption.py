"""`ETCD_ENCRYPTED` decides whether the log shows the data of etcd's clients."""

import json

import pytest

from tests.etcd.support.cluster import Server, running_cluster
from tests.etcd.support.encryption import has_preamble, parse_records


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_only_a_plain_log_shows_keys_values_and_users(tmp_path, is_encrypted):
    with running_cluster(tmp_path, Server.REPLICA, variables={"ETCD_ENCRYPTED": str(int(is_encrypted))}) as cluster:
        put = json.loads(cluster.etcdctl("put", "planted-key", "planted-value", "--write-out=json"))
        cluster.etcdctl("user", "add", "planted-user", "--no-password")
        assert cluster.etcdctl("get", "planted-key").split() == ["planted-key", "planted-value"]
    (log,) = tmp_path.glob("*/store.log")
    lines = log.read_bytes().split(b"\n")[1:-1]
    stored = b"".join(part for line in lines for record in parse_records(line) for part in record)
    assert {word not in stored for word in (b"planted-key", b"planted-value", b"planted-user")} == {is_encrypted}
    assert has_preamble(log) == is_encrypted
    assert put["header"]["revision"] == 2, "etcd's suites expect the revision 1 in a new store"
