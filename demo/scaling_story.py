"""The end of part two: the autoscaler adds no replica for writes, and adds one for reads.

The writes come first, while the store is below its maximum. The load comes from a pod with the product's image, because
`kubectl port-forward` would lead all connections to one replica.
"""

import itertools
import json
import shlex
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from demo.cluster_story import EXAMPLE_KAFKA, SAVE_CREDENTIALS, await_store, build_command
from demo.load import CONNECTIONS
from demo.terminal import LOGS, Terminal, expect
from tools.environment import Environment

STORE = "small-store"
EXAMPLE = f"demo/{STORE}.yaml"
LOAD = f"{STORE}-load"
WAIT_SECONDS = 240
SAMPLE_SECONDS = 3
MIN_SHARE = 0.25
"""A replica has taken load if it answers this share of the reads."""


class ScalingStory:
    """The steps, in order. The arguments are the same as for `ClusterStory`."""

    def __init__(self, terminal: Terminal, environment: Environment, *, namespace: str) -> None:
        self._terminal = terminal
        self._environment = environment
        self._kubectl = build_command("kubectl", environment, namespace)
        self._save_credentials = build_command(f"{SAVE_CREDENTIALS} {STORE}", environment, namespace)

    def tell(self) -> None:
        """Show everything, and delete the store.

        Raises:
            DemoFailed: The operator or the store did not do what it promises.
        """
        self._create_store()
        self._write()
        self._read()
        self._terminal.say("After five quiet minutes, the operator would remove the new replica. Delete the store.")
        self._terminal.run(f"{self._kubectl} delete slkv {STORE} --wait=false")
        self._terminal.run_quietly(f"rm {LOGS}/{STORE}.curlrc {LOGS}/{STORE}.ca.crt")

    def _create_store(self) -> None:
        terminal, kubectl = self._terminal, self._kubectl
        terminal.say("The operator can also choose the number of replicas. Create a store with its autoscaler.")
        leftovers = f"pod/{LOAD} slkv/{STORE}"  # of an interrupted demo
        terminal.run_quietly(f"{kubectl} delete {leftovers} --ignore-not-found --cascade=foreground")
        terminal.run(f"cat {EXAMPLE}")
        terminal.run(f"sed 's/{EXAMPLE_KAFKA}/{self._environment.kafka}/' {EXAMPLE} | {kubectl} apply --filename -")
        await_store(terminal, kubectl, STORE)

    def _write(self) -> None:
        self._terminal.say(f"Writes rise: a pod writes on {CONNECTIONS} connections, as fast as the store answers.")
        active = '.status.conditions[?(@.type=="ScalingActive")]'
        with self._sending("PUT"):
            self._await_field(f"{active}.reason", "WriteBound")
            self._terminal.say("Every replica applies every write. So the operator adds none, and says why.")
            self._show_field(f"{active}.message")
            count = self._show_field(".status.scaling.desiredReplicas")
        expect(count == "1", f"writes add no replica, but the operator wants {count}")

    def _read(self) -> None:
        self._terminal.say("Reads rise instead. Replicas can share reads, so the operator adds one within a minute.")
        with self._sending("GET"):
            self._await_field(".status.scaling.desiredReplicas", "2")
            self._show_field(".status.scaling.changes[0].message")
            self._await_field(".status.readyReplicas", "2")
            self._terminal.say(
                "The client keeps its connections open. The store moves some of them to the new replica."
            )
            self._show_reads_until_shared()

    def _show_reads_until_shared(self) -> None:
        terminal, kubectl = self._terminal, self._kubectl
        terminal.run_quietly(self._save_credentials)
        by_age = f"--selector sharedlog.dev/store={STORE} --sort-by .metadata.creationTimestamp"
        pods = terminal.run_quietly(f"{kubectl} get pods {by_age} --output name").split()
        ports = [terminal.start_port_forward(f"{kubectl} port-forward {pod} :9090") for pod in pods]
        deadline = time.monotonic() + WAIT_SECONDS
        for before, after in itertools.pairwise(self._sample_loads(ports)):
            old, new = map(_requests_per_second, before, after)
            print(f"reads a second: {old:6,.0f} at the first replica, {new:6,.0f} at the new one", flush=True)
            if min(old, new) > MIN_SHARE * (old + new):
                return
            expect(time.monotonic() < deadline, f"the new replica takes reads within {WAIT_SECONDS} s")

    def _sample_loads(self, ports: list[int]) -> Iterator[list[dict[str, float]]]:
        commands = [f"curl -K {LOGS}/{STORE}.curlrc -sSf https://localhost:{port}/status" for port in ports]
        while True:
            yield [json.loads(self._terminal.run_quietly(command))["load"] for command in commands]
            time.sleep(SAMPLE_SECONDS)

    def _await_field(self, path: str, value: str) -> None:
        wait = f"wait --for=jsonpath='{{{path}}}'={value}"
        self._terminal.run(f"{self._kubectl} {wait} slkv/{STORE} --timeout={WAIT_SECONDS}s")

    def _show_field(self, path: str) -> str:
        return self._terminal.run(f"{self._kubectl} get slkv {STORE} --output jsonpath='{{{path}}}'")

    @contextmanager
    def _sending(self, method: str) -> Iterator[None]:
        manifest = shlex.quote(json.dumps(build_load_pod(self._environment.image, method)))
        self._terminal.run_quietly(f"printf %s {manifest} | {self._kubectl} create --filename -")
        try:
            yield
        finally:
            self._terminal.run_quietly(f"{self._kubectl} delete pod {LOAD}")


def build_load_pod(image: str, method: str) -> dict[str, Any]:
    """Return a pod that runs `load.py`. It passes restricted pod security, and has a deadline."""
    container = {
        "name": "load",
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["python", "-c", Path(__file__).with_name("load.py").read_text(), method],
        "envFrom": [{"secretRef": {"name": f"{STORE}-admin"}}],
        "env": [{"name": "SLKV_CA", "valueFrom": {"secretKeyRef": {"name": f"{STORE}-admin", "key": "ca.crt"}}}],
        "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}, "limits": {"cpu": "1", "memory": "128Mi"}},
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    }
    spec = {
        "containers": [container],
        "restartPolicy": "Never",
        "activeDeadlineSeconds": 3 * WAIT_SECONDS,
        "terminationGracePeriodSeconds": 0,
        "automountServiceAccountToken": False,
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": LOAD}, "spec": spec}


def _requests_per_second(before: dict[str, float], after: dict[str, float]) -> float:
    return (after["servedRequests"] - before["servedRequests"]) / (after["uptimeSeconds"] - before["uptimeSeconds"])
