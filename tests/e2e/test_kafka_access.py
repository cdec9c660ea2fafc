"""The Kafka password or ACLs of a running store change."""

import json
from collections.abc import Callable
from secrets import token_hex

import pytest

from tests.support.cluster.kubectl import ADMIN_PORT, Cluster, condition_of
from tests.support.cluster.store import Store
from tests.support.log.secured_kafka import SecuredKafka, User
from tests.support.waiting import wait_until
from tools.commands import run

KUBELET_SECONDS = 180
"""The time for a changed Secret to reach every pod. The kubelet syncs each pod every 60 to 90 s."""


@pytest.mark.faults
@pytest.mark.secured
@pytest.mark.timeout(600)
@pytest.mark.slow
def test_a_rotated_secret_fails_no_read_and_restarts_no_pod(
    make_store: Callable[[str], Store], cluster: Cluster, secured_kafka: SecuredKafka
) -> None:
    store = make_store("secured")
    user = secured_kafka.create_user("SCRAM-SHA-512")
    secured_kafka.grant(user, store.topic)
    put_secrets(cluster, store.namespace, secured_kafka, user)
    store.apply(replicas=2, kafka=kafka_of(user))
    generation = store.await_ready()["metadata"]["generation"]
    pods = store.await_pods(2)
    with store.clients(pods) as clients:
        token = clients[0].put(b"key", b"before").token
        for client in clients:
            assert client.get(b"key", token=token).body == b"before"

        rotate(secured_kafka, user)
        put_secrets(cluster, store.namespace, secured_kafka, user)
        testbed = cluster.environment.testbed
        assert testbed
        for fault in ("broker-stop", "broker-start"):  # forces all clients to log in again
            run(testbed, "fault", fault, "1", timeout_seconds=90)

        reads: list[object] = []

        def writes_again() -> bool:
            for client in clients:
                try:
                    reads.append(client.get(b"key").body)
                except OSError as error:  # record it, because wait_until would ignore it
                    reads.append(error)
            return clients[0].put(b"key", b"before").status == 204

        wait_until(writes_again, what="writes with the new password", timeout_seconds=KUBELET_SECONDS)
        assert set(reads) == {b"before"}, "reads go on"
        wait_until(
            lambda: clients[1].put(b"key", b"after").status == 204,
            what="the other replica's writes",
            timeout_seconds=KUBELET_SECONDS,
        )
        wait_until(
            lambda: all(client.get(b"key", consistency="linearizable").body == b"after" for client in clients),
            what="both replicas read with the new password",
            timeout_seconds=KUBELET_SECONDS,
        )
    assert store.await_ready()["metadata"]["generation"] == generation
    assert [(pod.uid, pod.restarts) for pod in store.await_pods(2)] == [(pod.uid, 0) for pod in pods]


@pytest.mark.secured
@pytest.mark.timeout(600)
@pytest.mark.slow
def test_a_revoked_acl_is_reported_and_the_store_recovers_without_restarts(
    make_store: Callable[[str], Store], cluster: Cluster, secured_kafka: SecuredKafka
) -> None:
    store = make_store("limited")
    user = secured_kafka.create_user("SCRAM-SHA-512")
    secured_kafka.grant(user, store.topic)
    put_secrets(cluster, store.namespace, secured_kafka, user)
    store.apply(replicas=2, kafka=kafka_of(user))
    store.await_ready()
    pods = store.await_pods(2)

    secured_kafka.revoke(user, store.topic, [("topic", "Read")])
    wait_until(
        lambda: condition_of(store.get(), "Stalled").get("reason") == "KafkaAccessDenied",
        what="the missing ACL is reported",
        timeout_seconds=60,
    )
    message = condition_of(store.get(), "Ready")["message"]
    assert "--operation Read" in message
    # A replica that starts now waits and reports the reason. It does not crash.
    cluster.kubectl("delete", "pod", pods[0].name, "--wait=false", namespace=store.namespace)

    def newcomer() -> str:
        new = [pod for pod in store.pods() if pod.ip and pod.uid not in {pod.uid for pod in pods}]
        assert len(new) == 1
        with store.clients(new, port=ADMIN_PORT) as (admin,):
            return str(json.loads(admin.request("GET", "/status").body)["reason"])

    wait_until(lambda: newcomer() == "LogRefused", what="a replica that is refused", timeout_seconds=90)
    secured_kafka.grant(user, store.topic, [("topic", "Read")])
    store.await_ready()
    after = store.await_pods(2)
    assert [pod.restarts for pod in after] == [0, 0]
    with store.clients(after) as clients:
        token = clients[0].put(b"key", b"value").token
        assert clients[1].get(b"key", token=token).body == b"value"


def kafka_of(user: User) -> dict[str, object]:
    """`spec.kafka` for the user."""
    password = {"name": "login"}
    sasl = {"mechanism": "SCRAM-SHA-512", "username": user.security.sasl_username, "passwordSecretRef": password}
    return {"bootstrapServers": user.servers, "tls": {"caSecretRef": {"name": "ca"}}, "sasl": sasl}


def put_secrets(cluster: Cluster, namespace: str, kafka: SecuredKafka, user: User) -> None:
    """Apply the Secrets `ca` and `login` with the user's current password."""
    assert user.security.sasl_password_file is not None
    texts = {
        "ca": {"ca.crt": kafka.ca.read_text()},
        "login": {"password": user.security.sasl_password_file.read_text()},
    }
    for name, data in texts.items():
        cluster.apply_secret(name, data, namespace=namespace)


def rotate(kafka: SecuredKafka, user: User) -> None:
    """Gives the user another password."""
    assert user.security.sasl_password_file is not None
    password = token_hex(16)
    user.security.sasl_password_file.write_text(password)
    kafka.set_password(user.security.sasl_username or "", password, "SCRAM-SHA-512")
