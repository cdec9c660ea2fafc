"""The NetworkPolicy of a store blocks connections."""

from collections.abc import Callable

import pytest

from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until

DATA, PEERS, SIDECAR, ADMIN = 8080, 8081, 8443, 9090
SCAN = f"""
import socket, sys
socket.setdefaulttimeout(1)
print(*(port for port in {DATA, PEERS, SIDECAR, ADMIN} if socket.socket().connect_ex((sys.argv[1], port)) == 0))
"""


@pytest.mark.faults  # other clusters may not enforce policies
@pytest.mark.timeout(600)
def test_a_pod_of_another_store_reaches_only_the_admitted_ports(
    make_store: Callable[[str], Store], cluster: Cluster
) -> None:
    sidecar = {
        "name": "web",
        "image": cluster.environment.image,
        "command": ["sh", "-c", f"trap exit TERM; python3 -m http.server {SIDECAR} & wait"],
        "ports": [{"containerPort": SIDECAR}],
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    spec = {"replicas": 1, "podTemplate": {"containers": [sidecar]}}
    store, other = make_store("settings"), make_store("other")
    store.apply(**spec)
    other.apply(replicas=1)
    (target,), (source,) = store.await_pods(1), other.await_pods(1)

    def await_open_ports(*expected: int) -> None:
        def scan() -> bool:
            found = cluster.kubectl(
                "exec", source.name, "--", "python3", "-c", SCAN, target.ip, namespace=store.namespace
            )
            assert tuple(map(int, found.split())) == expected
            return True

        wait_until(scan, what=f"exactly the ports {expected} are open", timeout_seconds=45)

    await_open_ports(DATA, SIDECAR)
    store.apply(**spec, networkPolicy={"clients": [{"podSelector": {"matchLabels": {"app": "shop"}}}]})
    await_open_ports()
    assert store.await_ready()["status"]["leader"]["name"] == target.name, "the operator reaches the admin port"
    cluster.kubectl("label", "pod", source.name, "app=shop", namespace=store.namespace)
    await_open_ports(DATA, SIDECAR)
    store.apply(**spec, networkPolicy={"enabled": False})
    await_open_ports(DATA, PEERS, SIDECAR, ADMIN)
