"""TLS, authentication and authorisation with real kubelets. Credentials and certificates change under load."""

import base64
import shlex
import socket
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from http.client import BadStatusLine
from pathlib import Path
from secrets import token_hex

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from tests.etcd.support import programs
from tests.support.certificates import Certificate, create_authority, issue
from tests.support.cluster.kubectl import ADMIN_PORT, DATA_PORT, PEER_PORT, Cluster, Manifest
from tests.support.cluster.load import Load
from tests.support.cluster.store import Store
from tests.support.credentials import ANONYMOUS, Credentials
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until
from tools.project import REPOSITORY

pytestmark = pytest.mark.timeout(600)

EXAMPLES = REPOSITORY / "examples/access"
REPLICAS = 2
CHANGE_SECONDS = 40
"""The deadline for a change to reach all replicas. Without the operator's help, the kubelet needs up to 90 s."""
CA_OVERLAP_SECONDS = 15


def build_user(name: str, prefix: str, **credentials: object) -> Manifest:
    return {"name": name, "rules": [{"prefix": prefix, "actions": ["read", "write"]}], **credentials}


def with_certificate(credentials: Credentials, certificate: Certificate, folder: Path) -> Credentials:
    """Return the credentials with a client certificate instead of their token."""
    file = folder / f"{certificate.parsed.serial_number}.pem"
    file.write_text(certificate.pem + certificate.key_pem)
    return replace(credentials, token=None, certificate_file=file)


def statuses(store: Store, credentials: Credentials, request: str, *, port: int = DATA_PORT) -> set[int]:
    """Send a request such as `GET /v1/kv` to each replica on a new connection. Return the statuses."""
    method, path = request.split()
    with store.clients(port=port, credentials=credentials) as clients:
        return {client.request(method, path).status for client in clients}


def served_certificates(store: Store, credentials: Credentials, *, port: int = DATA_PORT) -> set[x509.Certificate]:
    """Return the verified certificates that the replicas present."""
    found = set()
    for pod in store.pods():
        with (
            store.cluster.address(pod, port, namespace=store.namespace) as address,
            socket.create_connection(address, timeout=15) as plain,
            credentials.tls_context().wrap_socket(plain, server_hostname=credentials.server_name) as connection,
        ):
            found.add(x509.load_der_x509_certificate(connection.getpeercert(binary_form=True) or b""))
    return found


def read_certificates(store: Store, secret: str, key: str) -> set[x509.Certificate]:
    """Return the certificates in an entry of the Secret `<store>-<secret>`."""
    data = store.cluster.get("secret", f"{store.name}-{secret}", namespace=store.namespace)["data"]
    return set(x509.load_pem_x509_certificates(base64.b64decode(data[key])))


def expire_own_certificate(store: Store) -> None:
    """Replace the certificate that the operator has issued by an expired certificate with the same CA and names."""
    data = store.cluster.get("secret", f"{store.name}-operator", namespace=store.namespace)["data"]
    key = load_pem_private_key(base64.b64decode(data["ca.key"]), password=None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    (ca,), (current,) = read_certificates(store, "operator", "ca.crt"), read_certificates(store, "replica", "tls.crt")
    names = [str(name.value) for name in current.extensions.get_extension_for_class(x509.SubjectAlternativeName).value]
    expired = issue(Certificate(ca, key), names=names, valid_seconds=-60)
    store.cluster.apply_secret(f"{store.name}-replica", expired.entries, namespace=store.namespace)


def await_change(what: str, probe: Callable[[], bool], *, delay_seconds: float = 0) -> None:
    """Wait until `probe` returns True, and print how long this took."""
    start = time.monotonic()
    wait_until(probe, what=what, timeout_seconds=delay_seconds + CHANGE_SECONDS, every_seconds=0.25)
    print(f"{what} after {time.monotonic() - start:.1f} s")


def await_writes(what: str, clients: list[ReplicaClient], key: bytes, status: int) -> None:
    await_change(what, lambda: {client.put(key, b"").status for client in clients} == {status})


@contextmanager
def undisturbed_load(store: Store, connect: Callable[[], AbstractContextManager[ReplicaClient]]) -> Iterator[None]:
    """Write and read while the context lasts. Assert that no request needed a retry, and that no replica restarted."""
    pods = store.await_pods(REPLICAS)

    def is_served() -> bool:
        with connect() as client:
            return client.put(b"load-first", b"").status == 204

    wait_until(is_served, what="the Service has endpoints", timeout_seconds=60)
    with Load(connect, clients=1) as load:
        yield
        reached = load.requests
        wait_until(lambda: load.requests > reached + 300 or load.violations, what="new connections", timeout_seconds=60)
    print(f"the load sent {load.requests} requests")
    assert (load.violations, dict(load.retried)) == ([], {})
    assert [(pod.uid, pod.restarts) for pod in store.pods()] == [(pod.uid, 0) for pod in pods]


def run_example(store: Store, file: str) -> str:
    """Run the pod of an example in the product's image, which has Python and `slkv`. Return its output."""
    cluster, namespace = store.cluster, store.namespace
    *others, pod = yaml.safe_load_all((EXAMPLES / file).read_text())
    pod["spec"]["containers"][0]["image"] = cluster.environment.image
    for manifest in (*others, pod):
        cluster.apply(manifest, namespace=namespace)
    name = f"pod/{pod['metadata']['name']}"
    succeeded = "--for=jsonpath={.status.phase}=Succeeded"
    cluster.kubectl("wait", name, succeeded, "--timeout=90s", namespace=namespace, seconds=100)
    return cluster.kubectl("logs", name, namespace=namespace)


def check_etcdctl(store: Store, certificate: Certificate) -> None:
    """Run real etcdctl in the pod of the example, with the token of its Secret and with a client certificate."""
    cluster, namespace = store.cluster, store.namespace
    pod = yaml.safe_load((EXAMPLES / "etcdctl.yaml").read_text())
    (container,) = pod["spec"]["containers"]
    put = shlex.join(container["command"])
    container |= {"image": cluster.environment.image, "command": ["sleep", "infinity"]}
    cluster.apply(pod, namespace=namespace)
    cluster.kubectl("wait", "pod/etcdctl", "--for=condition=Ready", "--timeout=90s", namespace=namespace, seconds=100)

    def run(script: str, stdin: str = "") -> str:
        # The outer shell keeps its standard error open, because containerd ends the input when an output closes.
        script = f"cd /tmp; PATH=/tmp:$PATH; ({script}) 2>&1; exit $?"
        return cluster.kubectl("exec", "--stdin", "etcdctl", "--", "sh", "-c", script, namespace=namespace, stdin=stdin)

    program = base64.b64encode(programs.require(programs.ETCDCTL).read_bytes()).decode()
    run("base64 --decode > etcdctl && chmod +x etcdctl", program)  # a testbed can't pull etcd's image
    wait_until(lambda: run("etcdctl get shop/") == "", what="the Service has endpoints", timeout_seconds=60)
    assert run(put) == "OK\n"
    assert "permission denied" in run("! etcdctl get other")
    assert store.get()["status"]["etcdEndpoint"] in run("etcdctl member list")

    no_login = "unset ETCDCTL_USER ETCDCTL_PASSWORD"
    assert "user name is empty" in run(f"{no_login}; ! etcdctl get shop/greeting")
    get = "ETCDCTL_CERT=client.pem ETCDCTL_KEY=client.pem etcdctl get shop/greeting"
    assert (
        run(f"{no_login}; cat > client.pem; {get}", certificate.pem + certificate.key_pem) == "shop/greeting\nhello\n"
    )


def test_a_default_store_refuses_strangers_and_serves_the_example_applications(
    make_store: Callable[[str], Store], cluster: Cluster, namespace: str
) -> None:
    store = make_store("settings")
    spec = {"replicas": 1, "networkPolicy": {"enabled": False}}  # the policy would hide the peers' port
    store.apply(**spec)
    store.await_ready()
    admin = store.credentials()
    stranger = replace(admin, token=None)
    for port, request in [
        (DATA_PORT, "GET /v1/kv"),
        (DATA_PORT, "DELETE /v1/kv/key"),
        (ADMIN_PORT, "GET /metrics"),
        (ADMIN_PORT, "POST /take-over"),
    ]:
        assert statuses(store, replace(admin, ca=None), request, port=port) == {400}, "plain HTTP"
        assert statuses(store, stranger, request, port=port) == {401}
        assert statuses(store, replace(admin, token=token_hex(32)), request, port=port) == {401}
    assert statuses(store, stranger, "GET /readyz", port=ADMIN_PORT) == {200}
    assert statuses(store, ANONYMOUS, "GET /", port=PEER_PORT) == {400}
    assert served_certificates(store, stranger, port=PEER_PORT) == read_certificates(store, "replica", "tls.crt")
    with pytest.raises(BadStatusLine):  # a refusal in the protocol of the peers
        statuses(store, stranger, "GET /", port=PEER_PORT)

    def service_account(name: str, *options: str) -> Credentials:
        return replace(admin, token=cluster.kubectl("create", "token", name, *options, namespace=namespace).strip())

    cluster.kubectl("create", "serviceaccount", "reports", namespace=namespace)
    reports = service_account("reports", "--audience=sharedlogkv")
    store.apply(**spec, access=yaml.safe_load((EXAMPLES / "users.yaml").read_text())["spec"]["access"])
    await_change("the service account may read", lambda: statuses(store, reports, "GET /v1/kv") == {200})
    assert statuses(store, reports, "DELETE /v1/kv/greeting") == {403}
    assert statuses(store, service_account("reports"), "GET /v1/kv") == {401}, "the audience of the API server"
    assert statuses(store, service_account("default", "--audience=sharedlogkv"), "GET /v1/kv") == {401}
    assert run_example(store, "application.yaml") == "204\n"
    assert run_example(store, "mounted-secret.yaml") == "hello"
    assert '"hello"' in run_example(store, "service-account.yaml")
    store.await_ready()

    token = base64.b64decode(cluster.get("secret", "shop-store", namespace=namespace)["data"]["SLKV_TOKEN"]).decode()
    assert statuses(store, replace(admin, token=token), "DELETE /v1/kv/flags/dark") == {403}
    store.apply(**spec)
    await_change(
        "a removed user is refused", lambda: statuses(store, replace(admin, token=token), "GET /v1/kv") == {401}
    )
    assert "shop-store" not in cluster.kubectl("get", "secrets", "--output=name", namespace=namespace)


@pytest.mark.slow
def test_changed_rules_revoked_tokens_and_a_new_ca_do_not_disturb_other_clients(
    make_store: Callable[[str], Store], cluster: Cluster, namespace: str
) -> None:
    store = make_store("settings")
    tokens = {"steady": token_hex(32), "shop": token_hex(32)}

    def apply(**prefixes: str) -> None:
        users = [build_user(name, prefixes[name], tokenSecretRefs=[{"name": name}]) for name in tokens]
        store.apply(replicas=REPLICAS, access={"users": users}, tls={"caOverlapSeconds": CA_OVERLAP_SECONDS})

    for name, token in tokens.items():
        cluster.apply_secret(name, {"token": token}, namespace=namespace)
    apply(steady="load-", shop="old/")
    store.await_ready()
    admin = store.credentials()
    connect = store.through_service(replace(admin, token=tokens["steady"]))
    with undisturbed_load(store, lambda: connect()):  # noqa: PLW0108 - `connect` changes with the CA
        with store.clients(credentials=replace(admin, token=tokens["shop"])) as shop:
            assert {client.put(b"old/key", b"").status for client in shop} == {204}
            apply(steady="load-", shop="new/")
            await_writes("the new rule applies", shop, b"new/key", 204)
            assert {client.put(b"old/key", b"").status for client in shop} == {403}

            replacement = token_hex(32)
            cluster.apply_secret("shop", {"token": replacement}, namespace=namespace)
            await_writes("the revoked token is refused", shop, b"new/key", 401)
            assert statuses(store, replace(admin, token=replacement), "GET /v1/kv") == {200}

        cluster.kubectl("delete", "secret", f"{store.name}-admin", namespace=namespace)
        await_change("the old admin token is refused", lambda: statuses(store, admin, "GET /v1/kv") == {401})
        assert statuses(store, store.credentials(), "GET /v1/kv") == {200}

        old_ca = read_certificates(store, "admin", "ca.crt")
        cluster.kubectl("delete", "secret", f"{store.name}-operator", namespace=namespace)
        await_change("both CAs are published", lambda: read_certificates(store, "admin", "ca.crt") > old_ca)
        connect = store.through_service(replace(store.credentials(), token=tokens["steady"]))
        await_change(
            "the old CA is withdrawn",
            lambda: not read_certificates(store, "admin", "ca.crt") & old_ca,
            delay_seconds=2 * CA_OVERLAP_SECONDS,
        )
        assert statuses(store, store.credentials(), "GET /v1/kv") == {200}
        with pytest.raises(ssl.SSLCertVerificationError):
            statuses(store, admin, "GET /v1/kv")

    # The transfer needs the operator's new token, and the next writes need a new connection between the replicas.
    leader = store.await_ready()["status"]["leader"]["name"]
    (standby,) = {pod.name for pod in store.pods()} - {leader}
    cluster.kubectl("annotate", "slkv", store.name, f"sharedlog.dev/transfer-leader={standby}", namespace=namespace)
    await_change("the standby leads", lambda: store.get()["status"].get("leader", {}).get("name") == standby)
    assert statuses(store, store.credentials(), "PUT /v1/kv/key") == {204}


@pytest.mark.slow
def test_replaced_and_expired_certificates_do_not_disturb_other_clients(
    make_store: Callable[[str], Store], cluster: Cluster, namespace: str, tmp_path: Path
) -> None:
    store = make_store("settings")
    server_ca, client_ca = create_authority("servers"), create_authority("clients")
    first, renewed = (issue(server_ca, names=[f"{store.name}.{namespace}.svc"]) for _ in range(2))
    cluster.apply_secret("server", {**first.entries, "ca.crt": server_ca.pem}, namespace=namespace)
    cluster.apply_secret("clients", {"ca.crt": client_ca.pem}, namespace=namespace)
    example = yaml.safe_load((REPOSITORY / "examples/etcd.yaml").read_text())["spec"]
    (user,) = example["access"]["users"]
    user["rules"] += build_user("shop", "load-")["rules"]
    store.apply(
        replicas=REPLICAS,
        etcd=example["etcd"],
        tls={"secretRef": {"name": "server"}, "clientCASecretRef": {"name": "clients"}},
        access={"users": [{**user, "commonNames": ["shop"]}]},
    )
    store.await_ready()
    admin = store.credentials()
    shop = with_certificate(admin, issue(client_ca, "shop"), tmp_path)
    assert served_certificates(store, admin) == {first.parsed}
    assert statuses(store, shop, "GET /v1/kv/other") == {403}
    assert statuses(store, with_certificate(admin, issue(client_ca, "stranger"), tmp_path), "GET /v1/kv") == {401}
    with pytest.raises((ssl.SSLError, ConnectionError)):
        statuses(store, with_certificate(admin, issue(server_ca, "shop"), tmp_path), "GET /v1/kv")
    check_etcdctl(store, issue(client_ca, "shop"))

    with undisturbed_load(store, store.through_service(shop)):
        short_lived = issue(client_ca, "shop", valid_seconds=10)
        with store.clients(credentials=with_certificate(admin, short_lived, tmp_path)) as expiring:
            assert {client.put(b"load-key", b"").status for client in expiring} == {204}

            cluster.apply_secret("server", {**renewed.entries, "ca.crt": server_ca.pem}, namespace=namespace)
            await_change("the new certificate is served", lambda: served_certificates(store, admin) == {renewed.parsed})

            former = served_certificates(store, admin, port=ADMIN_PORT)
            expire_own_certificate(store)
            await_change(
                "the operator has replaced its expired certificate",
                lambda: not served_certificates(store, admin, port=ADMIN_PORT) & former,
            )

            for client in expiring:  # on the connections that were opened before the expiry
                await_writes("the expired client certificate is refused", [client], b"load-key", 401)
    store.await_ready()
