"""Real pods log in to Kafka with a projected token, or with a mounted client.properties."""

from collections.abc import Callable, Iterator

import pytest

from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.service_accounts import allow_audiences, read_issuer
from tests.support.cluster.store import Store
from tests.support.log.login_broker import USER, Listener, LoginBroker, login_broker
from tools.testbed.layout import CLIENT_IP

pytestmark = [pytest.mark.secured, pytest.mark.slow, pytest.mark.timeout(600)]

ONE_COPY = {"replicationFactor": 1, "minInSyncReplicas": 1}


@pytest.fixture(scope="module")
def broker(cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[LoginBroker]:
    issuer = read_issuer(cluster, "kafka")
    with login_broker(tmp_path_factory.mktemp("broker"), host=CLIENT_IP, service_accounts=issuer) as broker:
        yield broker


def check_writes(store: Store) -> None:
    store.await_ready()
    pods = store.await_pods(2)
    with store.clients(pods) as clients:
        token = clients[0].put(b"key", b"value").token
        assert clients[1].get(b"key", token=token).body == b"value"
    assert [pod.restarts for pod in pods] == [0, 0]


def test_the_operator_and_the_pods_log_in_as_the_service_account(
    make_store: Callable[[str], Store], cluster: Cluster, broker: LoginBroker
) -> None:
    store = make_store("identity")
    allow_audiences(cluster, store.namespace, "prices", "kafka")
    cluster.apply_secret("ca", {"ca.crt": broker.ca_file.read_text()}, namespace=store.namespace)
    kafka = {
        "bootstrapServers": broker.servers(Listener.SERVICE_ACCOUNT),
        "tls": {"caSecretRef": {"name": "ca"}},
        "sasl": {"mechanism": "OAUTHBEARER", "serviceAccountToken": {"audience": "kafka"}},
    }
    store.apply(replicas=2, kafka=kafka, topic=ONE_COPY, podTemplate={"serviceAccountName": "prices"})
    check_writes(store)
    assert {login.principal for login in broker.logins} == {f"system:serviceaccount:{store.namespace}:prices"}
    assert len({login.token for login in broker.logins}) >= 3, "the operator and each pod have their own token"


def test_the_pods_find_the_files_that_client_properties_names(
    make_store: Callable[[str], Store], cluster: Cluster, broker: LoginBroker
) -> None:
    store = make_store("properties")
    text = (
        "security.protocol=SASL_SSL\nsasl.mechanisms=PLAIN\nssl.ca.location=/opt/kafka/ca.pem\n"
        f"sasl.username={USER}\nsasl.password={broker.plain_password}\n"
    )
    entries = {"client.properties": text, "ca.pem": broker.ca_file.read_text()}
    cluster.apply_secret("kafka", entries, namespace=store.namespace)
    kafka = {"bootstrapServers": broker.servers(Listener.PASSWORD), "clientPropertiesSecretRef": {"name": "kafka"}}
    store.apply(replicas=2, kafka=kafka, topic=ONE_COPY)
    check_writes(store)
