"""A leader that writes to the log, but that its peers can't reach, between real processes."""

from pathlib import Path

import pytest

from tests.support.replica.client import key_path
from tests.support.replica.led_store import LedReplica, LedStore
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(180)


def leads(replica: LedReplica) -> bool:
    return bool(replica.status()["leader"]["leaseHolds"])


def accepts_write(replica: LedReplica) -> bool:
    with replica.client() as client:
        return client.request("PUT", key_path(b"key"), body=b"value").status == 204


def test_an_unreachable_leader_hands_over_and_then_reports_the_cause(tmp_path: Path) -> None:
    store = LedStore(f"file://{tmp_path}/log", tmp_path)
    isolated = store.unauthenticated_replica(secret="a secret that no other replica has")
    peers = store.replicas[:2]
    try:
        isolated.start()
        isolated.await_ready()
        wait_until(lambda: leads(isolated), what="the first leader", timeout_seconds=30)
        for peer in peers:
            peer.start()
        for peer in peers:
            peer.await_ready()

        wait_until(lambda: all(map(accepts_write, peers)), what="writes at both peers", timeout_seconds=30)

        [warning] = wait_until(lambda: isolated.status()["warnings"], what="a warning", timeout_seconds=30)
        assert warning["reason"] == "LeaderUnreachable"
        assert any(f"{peer.name} at {peer.host}:8081" in warning["message"] for peer in peers)
        assert "different peer secrets" in warning["message"]
        wait_until(lambda: isolated.metric("slkv_replica_leader_unreachable"), what="the metric", timeout_seconds=30)
        assert [peer.status()["warnings"] for peer in peers] == [[], []]
    finally:
        isolated.kill()
        store.stop()
