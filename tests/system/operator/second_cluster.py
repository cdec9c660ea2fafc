"""A second Kubernetes cluster without nodes: etcd, API server and controller manager on a loopback address.

It uses the testbed's programs and certificates, and shares no state with the testbed's cluster.
"""

import json
import secrets
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from tools.testbed import api, layout
from tools.testbed.processes import wait_for

START_SECONDS: Final = 120


@contextmanager
def second_cluster(folder: Path) -> Iterator[str]:
    """Start the cluster, yield the path of its kubeconfig, and end it. Its data and logs are in `folder`."""
    host = "127." + ".".join(str(1 + secrets.randbelow(254)) for _ in range(3))
    etcd, kubeconfig = f"http://{host}:2379", folder / "cluster.kubeconfig"
    config = json.loads(api.kubeconfig("admin"))
    # The API server writes a self-signed certificate for its address.
    server = {"server": f"https://{host}:6443", "certificate-authority": str(folder / "apiserver.crt")}
    config["clusters"][0]["cluster"] = server
    kubeconfig.write_text(json.dumps(config))
    with ExitStack() as stack:

        def start(program: str, *options: str) -> subprocess.Popen[bytes]:
            command = ["setpriv", "--pdeathsig", "KILL", str(layout.APPLETS / program), *options]
            with (folder / f"{program}.log").open("wb") as log:
                process = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
            stack.callback(process.kill)
            return process

        start(
            "etcd",
            f"--data-dir={folder / 'etcd'}",
            "--unsafe-no-fsync",
            f"--listen-client-urls={etcd}",
            f"--advertise-client-urls={etcd}",
            f"--listen-peer-urls=http://{host}:2380",
        )
        api_server = start(
            "kube-apiserver",
            f"--etcd-servers={etcd}",
            f"--bind-address={host}",
            f"--advertise-address={layout.CLIENT_IP}",  # unused, but a loopback address is not allowed
            "--endpoint-reconciler-type=none",
            f"--service-cluster-ip-range={layout.SERVICE_NET}",
            "--disable-admission-plugins=ServiceAccount",
            f"--cert-dir={folder}",
            f"--client-ca-file={layout.PKI}/ca.crt",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={layout.PKI}/sa.pub",
            f"--service-account-signing-key-file={layout.PKI}/sa.key",
        )

        def is_ready() -> bool:
            assert api_server.poll() is None, (folder / "kube-apiserver.log").read_text()
            command = ["kubectl", f"--kubeconfig={kubeconfig}", "--request-timeout=10s", "get", "--raw=/readyz"]
            return subprocess.run(command, capture_output=True, check=False).returncode == 0

        wait_for("the second API server", is_ready, timeout_seconds=START_SECONDS, every_seconds=0.5)
        start(
            "kube-controller-manager",
            f"--kubeconfig={kubeconfig}",
            "--controllers=deployment-controller,replicaset-controller",
            "--leader-elect=false",
            "--secure-port=0",
        )
        yield str(kubeconfig)
