"""A start from a peer, with real processes, TLS and Kafka. `tests/simulation/` has the other scenarios."""

import json

import pytest

from sharedlogkv_replica.replication.start.peer_start import SMALL_LOG_OFFSETS
from tests.support.certificates import create_authority, issue
from tests.support.credentials import Credentials
from tests.support.replica.access import token_of
from tests.support.replica.client import ReplicaClient
from tests.support.replica.led_store import HTTP_PORT
from tests.support.replica.tls_store import TlsStore
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(600)


def test_a_new_process_takes_keys_and_request_ids_from_a_peer_and_leads(kafka_cluster, tmp_path):
    """The two processes have other seeds of `hash()`, unlike the replicas in the simulator."""
    ca = create_authority()
    shop = Credentials(token=token_of("shop"), ca=ca.pem)

    def put_once(client):
        return client.request("PUT", "/v1/kv/once", body=b"first", headers={"Idempotency-Key": "once"})

    with kafka_cluster.new_topic("start") as topic:
        store = TlsStore(tmp_path, issue(ca), ca, replicas=2, log=f"kafka://{kafka_cluster.bootstrap_servers}/{topic}")
        old, new = store.replicas
        store.replicas.remove(new)
        with store.running():
            with ReplicaClient(old.host, HTTP_PORT, shop) as client:
                first = put_once(client)
                client.put(b"once", b"second")
                for start in range(0, SMALL_LOG_OFFSETS, 100):
                    puts = [{"put": f"key/{number}", "value": "v" * 500} for number in range(start, start + 100)]
                    assert client.request("POST", "/v1/txn", body=json.dumps({"then": puts}).encode()).status == 200
                items = client.map()
            wait_until(lambda: old.status()["digest"]["state"] == "matches", what="a digest", timeout_seconds=30)

            store.replicas.append(new)
            store.start()
            start = new.status()["start"]
            assert (start["source"], start["donor"], start["fallbackReason"]) == ("peer", old.name, None)
            assert start["seconds"] > new.status()["replay"]["seconds"]
            assert not old.logged("refused a peer")

            old.kill()
            store.leader()
            with ReplicaClient(new.host, HTTP_PORT, shop) as client:
                assert put_once(client).headers["etag"] == first.headers["etag"]
                assert client.get(b"key/7").body == b"v" * 500
                assert client.map() == items
