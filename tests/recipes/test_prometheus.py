"""Prometheus discovers its targets in a key."""

from tests.recipes.secured_store import SecuredStore
from tests.recipes.shell import WAIT_SECONDS, Shell, read_commands
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until

PUT_TARGETS, START_PROMETHEUS = read_commands("Give Prometheus its targets")


def test_prometheus_scrapes_the_target_of_a_key_and_follows_a_change(store: SecuredStore, shell: Shell) -> None:
    store.start_for("read", prefix="prometheus/")
    prometheus = shell.start(START_PROMETHEUS, LISTEN="127.0.0.1:0")
    port = int(prometheus.await_output(r'"Listening on".* address=127\.0\.0\.1:(\d+)')[1])

    def await_target(instance: str, *accepted_health: str) -> None:
        def is_the_only_target() -> bool:
            with ReplicaClient("127.0.0.1", port) as client:
                reply = client.request("GET", "/api/v1/targets")
            assert reply.status == 200, reply
            targets = reply.json()["data"]["activeTargets"]
            labels = {"job": "from-the-store", "team": "shop", "instance": instance}
            assert [target["labels"] for target in targets] == [labels]
            return targets[0]["health"] in accepted_health

        wait_until(is_the_only_target, what=f"the target {instance}", timeout_seconds=WAIT_SECONDS)

    # Both targets are Prometheus itself.
    shell.run(PUT_TARGETS, TARGET=f"127.0.0.1:{port}")
    await_target(f"127.0.0.1:{port}", "up")
    shell.run(PUT_TARGETS, TARGET=f"localhost:{port}")
    await_target(f"localhost:{port}", "unknown", "up")
