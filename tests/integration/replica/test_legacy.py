"""A replica process with the flags, variables and requests of the release b693092."""

from tests.support.replica.client import ReplicaClient
from tests.support.replica.process import running


def test_deprecated_settings_start_a_replica_that_warns_of_each():
    with running("--default-max-lag-ms", "200", variables={"SLKV_REPLICA_MAX_LAG_SECONDS": "20"}) as replica:
        assert {line["deprecated"]: line["successor"] for line in replica.lines if "successor" in line} == {
            "--default-max-lag-ms": "--default-max-lag-seconds",
            "SLKV_REPLICA_MAX_LAG_SECONDS": "SLKV_REPLICA_SHED_AT_LAG_SECONDS",
        }
        assert not [line for line in replica.lines if "variables" in line], "no variable counts as unknown"


def test_a_read_with_an_old_token_asks_for_a_read_index_and_returns_a_new_token():
    with running() as replica, ReplicaClient("127.0.0.1", replica.http_port) as client:
        log_id, _ = client.put(b"key", b"value").token.split(":")
        assert client.request("GET", "/v1/kv?consistency=session").status == 200
        assert b"slkv_replica_barriers_total 0.0" in replica.get("/metrics", admin=True)[1]
        read = client.get(b"key", token=f"{log_id}:0:0", consistency="session")
        assert (read.status, read.body, read.token.count(":")) == (200, b"value", 1)
        assert b"slkv_replica_barriers_total 1.0" in replica.get("/metrics", admin=True)[1]
        assert client.get(b"key", token="another:0:0").status == client.get(b"key", token="another:0").status != 200
