"""Runs a kube-apiserver on etcd or on our replicas, and the load of tests/control_plane on it."""

import json
import re
import time
import urllib.error
import urllib.request
import uuid

from tests.bench.programs import Program, free_port
from tests.control_plane import programs
from tests.support.waiting import wait_until
from tools.commands import run
from tools.testbed import api, layout


class ApiServer(Program):
    """One API server with the testbed's certificates. Secrets have no watch cache, so their lists go to the storage.

    `etcd_options` replace the plain connection to `storage`, and `launcher` has words to put before the command.
    """

    def __init__(self, folder, storage, *, etcd_options=(), launcher=()):
        self.storage = storage
        port, pki = free_port(), layout.PKI
        self._url, self.kubeconfig = f"https://127.0.0.1:{port}", folder / f"{port}.kubeconfig"
        kubeconfig = json.loads(api.kubeconfig("admin"))
        kubeconfig["clusters"][0]["cluster"]["server"] = self._url
        # The load uses a token, because verifying a certificate for each request would slow down the API server.
        token, tokens = uuid.uuid4().hex, folder / f"{port}.tokens"
        tokens.write_text(f"{token},admin,admin,system:masters\n")
        kubeconfig["users"][0]["user"] = {"token": token}
        self.kubeconfig.write_text(json.dumps(kubeconfig))
        plain_urls = ",".join(f"http://127.0.0.1:{each}" for each in storage.etcd_ports)
        options = [
            *(etcd_options or [f"--etcd-servers={plain_urls}"]),
            "--watch-cache-sizes=secrets#0",
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            f"--secure-port={port}",
            f"--service-cluster-ip-range={layout.SERVICE_NET}",
            "--authorization-mode=RBAC",
            f"--token-auth-file={tokens}",
            f"--client-ca-file={pki}/ca.crt",
            f"--tls-cert-file={pki}/apiserver.crt",
            f"--tls-private-key-file={pki}/apiserver.key",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={pki}/sa.pub",
            f"--service-account-signing-key-file={pki}/sa.key",
        ]
        super().__init__("kube-apiserver", [*launcher, str(layout.API_SERVER), *options], log=folder / f"{port}.log")

    def terminate(self):
        """Kill it, because a graceful stop takes up to a minute."""
        self.kill()

    def await_ready(self):
        """Wait for `/readyz`, and for the watch cache of ConfigMaps, which `/readyz` does not include."""

        def is_ready():
            self.require_running()
            return self._get("/readyz") and self._get("/api/v1/namespaces/default/configmaps?resourceVersion=0")

        wait_until(is_ready, what="the API server", timeout_seconds=600, every_seconds=0.05)

    def time_restart(self):
        """Kill the API server, and return the seconds from its start until it is ready."""
        self.kill()
        begin = time.monotonic()
        self.start()
        self.await_ready()
        return time.monotonic() - begin

    def drive(self, load, *flags, namespace=None):
        """Run a load of tests/control_plane/go/load in a new namespace, and return its result."""
        return json.loads(
            run(str(programs.LOAD), *self.build_load_flags(namespace), *flags, load, timeout_seconds=3600)
        )

    def build_load_flags(self, namespace=None):
        """Return the flags that direct a load to a new namespace of this API server."""
        return f"-kubeconfig={self.kubeconfig}", f"-namespace={namespace or uuid.uuid4().hex[:8]}"

    def kubectl(self, *words):
        """Run kubectl as an administrator, and return its output."""
        return run(str(layout.APPLETS / "kubectl"), f"--kubeconfig={self.kubeconfig}", *words)

    def count_fetched_secrets(self):
        """Return the number of Secrets that lists have read from the storage."""
        series = r"^apiserver_storage_list_fetched_objects_total\{.*secrets.*\} (\S+)$"
        return sum(map(float, re.findall(series, self._get("/metrics"), re.MULTILINE)))

    def _get(self, path):
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=api.tls_context())
        try:
            with urllib.request.build_opener(*handlers).open(self._url + path, timeout=60) as response:
                return response.read().decode()
        except urllib.error.HTTPError as error:
            error.close()
            raise
