"""Part two of the demo: the operator on a cluster, a store, the loss of its leader, and scaling.

Every step can be repeated on a cluster where an earlier demo ran or was interrupted.
"""

import json
import re
import shlex

from demo.terminal import LOGS, DemoFailed, Terminal, expect
from tools.environment import Environment

PROGRAMS = ("kubectl",)
EXAMPLE = "examples/first-store.yaml"
EXAMPLE_KAFKA = "kafka.sharedlogkv-kafka.svc:9092"
STORE = "first-store"
SAVE_CREDENTIALS = f"SAVE_IN={LOGS} examples/save-credentials"
"""Saves beside the demo's logs, so that the user's own credentials are not overwritten."""
CURL = f"curl -K {LOGS}/{STORE}.curlrc"
REPLICAS = 3
KEYS = 100


def build_command(program: str, environment: Environment, namespace: str) -> str:
    """Return `program` with kubectl's options for the cluster and the namespace."""
    options = (*environment.kubectl_options, *(() if namespace == "default" else ("--namespace", namespace)))
    return f"{program} {shlex.join(options)}".rstrip()


def await_store(terminal: Terminal, kubectl: str, store: str) -> None:
    """Return when the store is Ready. The hint is for kubernetes-sigs/kind#3713, #3875 and #4193."""
    patch = json.dumps({"spec": {"networkPolicy": {"enabled": False}}})
    terminal.await_pods(
        f"{kubectl} wait --for=condition=Ready slkv/{store}",
        progress=f"{kubectl} get slkv,pods",
        hint="On some kernels, kind's NetworkPolicies block probes or DNS. If pods run there but stay unready, type "
        f"in another shell:\n  {kubectl} patch slkv {store} --type merge --patch '{patch}'",
    )


class ClusterStory:
    """The steps, in order.

    Args:
        terminal: Has the cluster's kubeconfig in its environment.
        environment: The cluster, its Kafka and the image.
        namespace: The namespace of the store.
    """

    def __init__(self, terminal: Terminal, environment: Environment, *, namespace: str) -> None:
        self._terminal = terminal
        self._environment = environment
        self._kubectl = build_command("kubectl", environment, namespace)
        self._save_credentials = build_command(f"{SAVE_CREDENTIALS} {STORE}", environment, namespace)
        self._ports: dict[str, int] = {}  # local port by pod
        self._token = ""

    def tell(self) -> None:
        """Show everything.

        Raises:
            DemoFailed: The operator or the store did not do what it promises.
        """
        self._create_store()
        self._put_and_get()
        self._read_own_writes()
        self._create_key_once()
        self._lose_leader()
        self._scale()

    def _create_store(self) -> None:
        terminal, kubectl = self._terminal, self._kubectl
        terminal.say("Create a store. The operator makes a Kafka topic and a Deployment of three replicas.")
        terminal.run(f"cat {EXAMPLE}")
        replace = f"sed 's/{EXAMPLE_KAFKA}/{self._environment.kafka}/' {EXAMPLE}"
        terminal.run(f"{replace} | {kubectl} apply --filename -")
        terminal.run_quietly(
            f"{kubectl} scale slkv {STORE} --replicas={REPLICAS}"
        )  # an interrupted demo may have left more
        await_store(terminal, kubectl, STORE)
        self._await_replicas(REPLICAS)
        terminal.run(f"{kubectl} get slkv")
        terminal.run(f"{kubectl} get pods --selector sharedlog.dev/store={STORE} --output wide")

    def _put_and_get(self) -> None:
        terminal = self._terminal
        terminal.say("The store requires TLS and a token. The operator has put the CA and a token into a Secret.")
        terminal.run(self._save_credentials)
        first, *others = (self._forward(pod) for pod in self._pods())
        refused = terminal.run(f"curl --cacert {LOGS}/{STORE}.ca.crt -si https://localhost:{first}/v1/kv/greeting")
        expect(refused.startswith("HTTP/1.1 401"), "a request without a token is answered with status 401")
        terminal.say("Write through one replica, and read at each of them.")
        put = terminal.run(f"{CURL} -si -X PUT --data-binary 'hello, world' https://localhost:{first}/v1/kv/greeting")
        expect(put.startswith("HTTP/1.1 204"), "a write is answered with status 204")
        for port in (first, *others):
            got = terminal.run(f"{CURL} -s 'https://localhost:{port}/v1/kv/greeting?consistency=linearizable'")
            expect(got == "hello, world", f"port {port} answers 'hello, world', but it answered {got!r}")

    def _read_own_writes(self) -> None:
        terminal = self._terminal
        terminal.say("A write returns a token. A read with that token is never older than the write, at any replica.")
        first, *others = self._ports.values()
        shown = terminal.run(f"{CURL} -si -X PUT --data-binary red https://localhost:{first}/v1/kv/colour")
        self._token = _parse_token(shown)
        for port in others:
            self._get_colour(port)

    def _create_key_once(self) -> None:
        terminal = self._terminal
        terminal.say("Ask each replica to create the same key. The first request succeeds, the others are refused.")
        terminal.run_quietly(
            f"{CURL} -s -X DELETE https://localhost:{next(iter(self._ports.values()))}/v1/kv/lock"
        )  # of an earlier demo
        statuses = []
        for pod, port in self._ports.items():
            create = f"{CURL} -si -X PUT -H 'If-None-Match: *' --data-binary {pod} https://localhost:{port}/v1/kv/lock"
            statuses.append(terminal.run(f"{create} | sed -n 1p").split()[1])
        expect(statuses == ["204", "412", "412"], f"one create succeeds and two fail, but the statuses were {statuses}")

    def _lose_leader(self) -> None:
        terminal, kubectl = self._terminal, self._kubectl
        terminal.say(f"Write {KEYS} keys, and delete the leader's pod. Writes go on with the next leader.")
        leader = terminal.run(f"{kubectl} get slkv {STORE} --output jsonpath='{{.status.leader.name}}'").strip()
        expect(leader in self._ports, f"the leader is one of the store's pods, but it is {leader!r}")
        port = next(port for pod, port in self._ports.items() if pod != leader)
        terminal.run(f"{CURL} -s -X PUT --data-binary value 'https://localhost:{port}/v1/kv/key-[1-{KEYS}]'")
        before = set(self._pods())
        terminal.run(f"{kubectl} delete pod {leader}")
        put_after = terminal.run(
            f"{CURL} -si -X PUT --data-binary yes https://localhost:{port}/v1/kv/writable | sed -n 1p"
        )
        expect(put_after.startswith("HTTP/1.1 204"), "writes go on with another leader")
        terminal.say("The new pod has no disk. It reads everything from the log.")
        terminal.run(f"{kubectl} rollout status deployment/{STORE} --timeout=10m")
        del self._ports[leader]
        (replacement,) = set(self._pods()) - before
        port = self._forward(replacement)
        self._get_colour(port)
        count = terminal.run(
            f"{CURL} -s 'https://localhost:{port}/v1/kv?prefix=key-&limit=1000' | grep -o '\"key\"' | wc -l"
        )
        expect(count.strip() == str(KEYS), f"all {KEYS} keys are there, but there are {count.strip()}")

    def _scale(self) -> None:
        terminal, kubectl = self._terminal, self._kubectl
        terminal.say("Add a replica, and remove it again.")
        terminal.run(f"{kubectl} scale slkv {STORE} --replicas={REPLICAS + 1}")
        self._await_replicas(REPLICAS + 1)
        (added,) = set(self._pods()) - set(self._ports)
        self._get_colour(self._forward(added))
        terminal.run(f"{kubectl} scale slkv {STORE} --replicas={REPLICAS}")
        self._await_replicas(REPLICAS)
        terminal.run(f"{kubectl} get slkv")

    def _get_colour(self, port: int) -> None:
        got = self._terminal.run(f"{CURL} -s -H 'SLKV-Token: {self._token}' https://localhost:{port}/v1/kv/colour")
        expect(got == "red", f"port {port} answers 'red' to the token, but it answered {got!r}")

    def _await_replicas(self, count: int) -> None:
        """Wait for the number in the status, because Ready may still describe the state before the change."""
        ready = f"--for=jsonpath='{{.status.readyReplicas}}'={count}"
        self._terminal.run(f"{self._kubectl} wait {ready} slkv/{STORE} --timeout=10m")

    def _pods(self) -> list[str]:
        """Return the names of the store's pods that are not being deleted."""
        command = f"{self._kubectl} get pods --selector sharedlog.dev/store={STORE} --output json"
        pods = [pod["metadata"] for pod in json.loads(self._terminal.run_quietly(command))["items"]]
        return sorted(metadata["name"] for metadata in pods if "deletionTimestamp" not in metadata)

    def _forward(self, pod: str) -> int:
        """Forward a local port to a pod, and return the port."""
        self._ports[pod] = self._terminal.start_port_forward(f"{self._kubectl} port-forward pod/{pod} :8080")
        return self._ports[pod]


def _parse_token(shown: str) -> str:
    """Return the token from the headers that `curl -i` shows."""
    found = re.search(r"^slkv-token: (\S+)", shown, re.IGNORECASE | re.MULTILINE)
    if not found:
        raise DemoFailed("the answer to a write has no header SLKV-Token")
    return found[1]
