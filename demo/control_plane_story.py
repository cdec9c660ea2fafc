"""`make demo-kubernetes`: the hosted control plane of examples/control-plane, and the loss of all pods of its store.

Every step can be repeated on a cluster where an earlier demo ran or was interrupted.
"""

from demo.installation import Installation
from demo.terminal import Terminal, expect
from tools.environment import Environment

PROGRAMS = ("kubectl", "openssl")
EXAMPLE = "examples/control-plane"
EXAMPLE_KAFKA = "kafka.kafka.svc:9092"
NAMESPACE = "sharedlogkv-demo-tenant"
KUBECONFIG = f"{NAMESPACE}.kubeconfig"
STORE = "tenant-store"
KUBECTL = f"kubectl --namespace {NAMESPACE}"
REMOVE = f"{KUBECTL} delete --filename {EXAMPLE} --ignore-not-found"
PORT_FORWARD = f"{KUBECTL} port-forward service/tenant-apiserver 16443:443"
TENANT_KUBECTL = f"kubectl --kubeconfig {KUBECONFIG} --server https://localhost:16443"


class ControlPlaneStory:
    """The steps, in order. `terminal` has the kubeconfig of the hosting cluster in its environment."""

    def __init__(self, terminal: Terminal, environment: Environment) -> None:
        self._terminal = terminal
        self._environment = environment

    def tell(self) -> None:
        """Show everything.

        Raises:
            DemoFailed: The control plane did not do what it promises.
        """
        Installation(self._terminal, self._environment).install_operator()
        self._create_control_plane()
        self._create_objects()
        self._lose_all_replicas()
        self._show_records()
        self._show_controllers()

    def _create_control_plane(self) -> None:
        terminal = self._terminal
        terminal.say("Create a control plane for a tenant: a store, an API server and controllers. None has a disk.")
        terminal.run_quietly(
            f"kubectl create namespace {NAMESPACE} --dry-run=client --output yaml | kubectl apply --filename -"
        )
        terminal.run(f"{EXAMPLE}/create-credentials {NAMESPACE}")
        if self._environment.testbed:
            terminal.run(f"{KUBECTL} apply --filename {EXAMPLE}/store.yaml")
        else:
            # `make demo-down` keeps the tenant's topic and keys, so the next demo recovers this tenant.
            changes = f"s/{EXAMPLE_KAFKA}/{self._environment.kafka}/; s/Policy: Never/Policy: IfCompatible/"
            replace = f"sed '{changes}' {EXAMPLE}/store.yaml"
            terminal.run(f"{replace} | {KUBECTL} apply --filename -")
        terminal.run(f"{KUBECTL} wait --for=condition=Ready slkv/{STORE} --timeout=10m")
        terminal.run(f"{KUBECTL} apply --filename {EXAMPLE}/api-server.yaml")
        terminal.run(f"{KUBECTL} apply --filename {EXAMPLE}/controller-manager.yaml")
        terminal.run(f"{KUBECTL} rollout status deployment/tenant-apiserver --timeout=10m")
        terminal.run(f"{KUBECTL} get deployments,persistentvolumeclaims")

    def _create_objects(self) -> None:
        terminal = self._terminal
        terminal.say("Create objects through the tenant's API server.")
        terminal.start_port_forward(PORT_FORWARD)
        earlier = "configmap/settings configmap/draft secret/login"
        terminal.run_quietly(f"{TENANT_KUBECTL} delete {earlier} --ignore-not-found")
        terminal.run(f"{TENANT_KUBECTL} create configmap settings --from-literal colour=red")
        terminal.run(f"{TENANT_KUBECTL} create configmap draft --from-literal text=hello")
        terminal.run(f"{TENANT_KUBECTL} create secret generic login --from-literal password=swordfish")

    def _lose_all_replicas(self) -> None:
        terminal = self._terminal
        # The API server reads a single object from its storage, and a list from its cache.
        get = f"{TENANT_KUBECTL} get configmap/settings configmap/draft secret/login"
        before = terminal.run_quietly(f"{get} --output json")
        terminal.say("Delete all pods of the store. The new pods read the topic, and the objects are still there.")
        terminal.run(f"{KUBECTL} delete pods --selector sharedlog.dev/store={STORE}")
        terminal.run(f"{KUBECTL} rollout status deployment/{STORE} --timeout=10m")
        terminal.run_quietly(f"until {TENANT_KUBECTL} get --raw /readyz; do ((SECONDS < 300)) || exit; sleep 1; done")
        terminal.run_quietly(f"{KUBECTL} wait --for=condition=Available deployment/tenant-apiserver --timeout=5m")
        terminal.run(f"{KUBECTL} get pods")
        terminal.run(get)
        expect(terminal.run_quietly(f"{get} --output json") == before, "the objects have not changed")

    def _show_records(self) -> None:
        terminal = self._terminal
        terminal.say("Each change is a record of the Kafka topic. The API server has encrypted the Secret.")
        terminal.run(f"""{TENANT_KUBECTL} patch configmap settings --patch '{{"data": {{"colour": "blue"}}}}'""")
        terminal.run(f"{TENANT_KUBECTL} delete configmap draft")
        topic = terminal.run_quietly(f"{KUBECTL} get slkv {STORE} --output jsonpath='{{.status.topic.name}}'")
        keys = "default/(settings|draft|login)$"
        consumer = f"python - {self._environment.kafka} {topic} '{keys}' < demo/topic_records.py"
        records = terminal.run(f"{KUBECTL} exec --stdin deployment/{STORE} -- {consumer}").splitlines()
        words = ("red", "hello", "k8s:enc:secretbox", "blue", "(deleted)")
        found = [word for word, record in zip(words, records[-len(words) :], strict=False) if word in record]
        expect(len(found) == len(words), "the topic ends with the five changes")

    def _show_controllers(self) -> None:
        terminal = self._terminal
        terminal.say("The controller manager creates the pod of a Deployment. It is Pending, because there is no node.")
        terminal.run_quietly(f"{TENANT_KUBECTL} delete deployment web --ignore-not-found")
        terminal.run(f"{TENANT_KUBECTL} create deployment web --image nginx")
        terminal.run(f"{TENANT_KUBECTL} wait --for=jsonpath='{{.status.replicas}}'=1 deployment/web --timeout=5m")
        terminal.run(f"{TENANT_KUBECTL} get replicasets,pods")
