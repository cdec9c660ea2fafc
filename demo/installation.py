"""Installs and removes the operator, the demo's namespace and its broker.

An object gets the label `LABEL` in the request that creates it. Objects without this label are the user's, and are
neither changed nor deleted. So the cluster itself tells what an interrupted demo has left.
"""

import json
import re
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from demo.releases import is_older_crd, is_older_operator
from demo.terminal import LOGS, DemoFailed, Terminal
from tools.diagnosis import OPERATOR_SELECTOR
from tools.environment import Environment
from tools.project import VERSION

Manifest = dict[str, Any]

LABEL = "sharedlog.dev/demo"
MANIFEST = "dist/install.yaml"
CRD = "sharedlogkvs.sharedlog.dev"
OPERATOR_NAMESPACE = "sharedlogkv-system"
OPERATOR = "deployment/sharedlogkv"
NAMESPACE = "sharedlogkv-demo"
"""Holds the stores and the broker on a user's cluster, where the namespace `default` may hold anything."""
BROKER = f"kafka.{NAMESPACE}.svc:9092"
STORES = ("first-store", "small-store")


class Installation:
    """The demo's objects on one cluster. All methods can be repeated, and raise `DemoFailed`."""

    def __init__(self, terminal: Terminal, environment: Environment) -> None:
        self._terminal = terminal
        self._environment = environment
        self._kubectl = environment.kubectl

    def check(self) -> None:
        """Return if the demo can run beside the user's objects. Nothing is changed."""
        for namespace in self._get(f"namespace {NAMESPACE} {OPERATOR_NAMESPACE}"):
            if "deletionTimestamp" in namespace["metadata"]:
                raise DemoFailed(f"{_describe(namespace)} is being deleted: wait until it is gone")
        if self._is_namespace_taken():
            raise DemoFailed(f"the namespace {NAMESPACE} exists, and the demo has not made it: use another cluster")
        operators = self._list_operators()
        if operators and not any(map(_serves_demo, operators)):
            raise DemoFailed(
                f"the operator {_describe(operators[0])} does not serve the namespace {NAMESPACE}, and the demo does "
                "not change it: use another cluster"
            )
        if not operators and (stores := self._list_user_stores()):
            raise DemoFailed(
                f"the demo's operator would take over {_describe(*stores)}: install your operator first, or use "
                "another cluster"
            )
        if problem := self._explain_older_release(operators):
            raise DemoFailed(problem)

    def create_namespace(self) -> None:
        """Create the namespace of the stores, unless it exists."""
        self._apply("namespace", f"{self._kubectl} create namespace {NAMESPACE} --dry-run=client --output yaml")

    def start_broker(self) -> None:
        """Create the namespace of the stores with a broker in it, and do not wait."""
        self._terminal.say(f"Start the Kafka broker of examples/kafka.yaml, in the namespace {NAMESPACE}.")
        self._apply("kafka", f"sed 's/sharedlogkv-kafka/{NAMESPACE}/' examples/kafka.yaml")

    def await_broker(self) -> None:
        """Return when the broker is ready."""
        self._await_rollout(NAMESPACE, "statefulset/kafka")

    def install_operator(self) -> None:
        """Install the operator, or renew an earlier demo's. An operator that the user needs stays unchanged."""
        terminal, operators = self._terminal, self._list_operators()
        if problem := self._explain_older_release(operators):  # with `SLKV_KAFKA`, `check` has not run
            terminal.say(f"The next steps may fail, because {problem}.")
        if self._must_keep(operators):
            terminal.say("The cluster has an operator already. The demo uses it as it is.")
            terminal.run(f"{self._kubectl} get deployments --all-namespaces --selector {OPERATOR_SELECTOR}")
            return
        terminal.say(f"Install the operator of {MANIFEST}.")
        (listed_image,) = re.findall(r"^ +image: (\S+)$", Path(MANIFEST).read_text(), re.MULTILINE)
        self._apply("operator", shlex.join(("sed", f"s|{listed_image}|{self._environment.image}|", MANIFEST)))
        if operators:  # its pods may run an earlier build of the same image
            terminal.run_quietly(f"{self._kubectl} --namespace {OPERATOR_NAMESPACE} rollout restart {OPERATOR}")
        self._await_rollout(OPERATOR_NAMESPACE, OPERATOR)

    def remove_stores(self) -> None:
        """Delete the demo's stores. Then delete their namespace with the broker, unless another store needs it."""
        kubectl = f"{self._kubectl} --namespace {NAMESPACE}"
        others = self._list_user_stores()
        for store in _without(self._list_stores(), others):
            name = store["metadata"]["name"]
            self._terminal.show(delete := f"{kubectl} delete {CRD} {name} --ignore-not-found --timeout=30s")
            if not self._terminal.succeeds(delete):
                self._terminal.say(
                    f"The operator or the broker does not answer, so the topic of {name} is not deleted."
                )
                self._terminal.run(
                    f"""{kubectl} patch {CRD} {name} --type merge --patch '{{"metadata": {{"finalizers": null}}}}'"""
                )
        self._delete(self._get(f"namespace {NAMESPACE}"), needed_by=list(filter(_needs_demo_namespace, others)))

    def remove_operator(self) -> None:
        """Delete the demo's operator, unless a store needs it. The deletion of the CRD would delete all stores."""
        parts, stores = self._get(f"--filename {MANIFEST}"), self._list_stores()
        shared = [part for part in parts if part["kind"] in ("Namespace", "CustomResourceDefinition")]
        other_operators = [operator for operator in self._list_operators() if not self._owns(operator)]
        self._delete(_without(parts, shared), needed_by=stores)
        if not stores and not other_operators and any(map(self._owns, parts)):  # the operator has made its Lease
            lease = f"--namespace {OPERATOR_NAMESPACE} lease/sharedlogkv"
            self._terminal.run_quietly(f"{self._kubectl} delete {lease} --ignore-not-found")
        self._delete(shared, needed_by=stores + other_operators)

    def _apply(self, name: str, print_manifests: str) -> None:
        """Apply the objects that a command prints, with the label. Leave out those that the user has."""
        run, kubectl = self._terminal.run_quietly, self._kubectl
        wanted = self._read_labelled(print_manifests)
        existing = _parse_objects(run(f"{print_manifests} | {kubectl} get --filename - --ignore-not-found -o json"))
        if foreign := [each for each in existing if not self._owns(each)]:
            print(f"Already there, and used unchanged: {_describe(*foreign)}")
        if own := _without(wanted, foreign):
            self._terminal.run(f"{kubectl} apply --server-side --filename {_save(name, own)}")

    def _read_labelled(self, print_manifests: str) -> list[Manifest]:
        """Return the objects that a command prints, with the label. kubectl parses them, because Python has no YAML."""
        label = f"{self._kubectl} label --local --filename - {LABEL}=true -o json"
        return _parse_objects(self._terminal.run_quietly(f"{print_manifests} | {label}"))

    def _delete(self, objects: Sequence[Manifest], *, needed_by: Sequence[Manifest]) -> None:
        """Delete the demo's objects among `objects`, but only if `needed_by` is empty."""
        own = list(filter(self._owns, objects))
        if own and needed_by:
            print(f"Kept for {_describe(*needed_by)}:", *map(_describe, own), sep="\n  ")
        elif own:
            self._terminal.run(f"{self._kubectl} delete --ignore-not-found --filename {_save('removed', own)}")

    def _await_rollout(self, namespace: str, workload: str) -> None:
        kubectl = f"{self._kubectl} --namespace {namespace}"
        self._terminal.await_pods(
            f"{kubectl} rollout status {workload}",
            progress=f"{kubectl} get {workload.partition('/')[0]},pods",
            # Older virtual machines announce instructions that the processor lacks: pyca/cryptography#14764.
            hint=f"`{kubectl} describe pods` tells more. If pods crash on a Mac, update Docker Desktop or Podman.",
        )

    def _must_keep(self, operators: Sequence[Manifest]) -> bool:
        """Return whether an operator is the user's, or serves the user's stores."""
        if not operators or self._environment.testbed:
            return False
        return not all(map(self._owns, operators)) or bool(self._list_user_stores())

    def _explain_older_release(self, operators: Sequence[Manifest]) -> str | None:
        """Return a message if an operator or a CRD is from an older release, and the demo may not replace it."""
        must_keep = self._must_keep(operators)
        older = [each for each in operators if must_keep and _serves_demo(each) and is_older_operator(each)]
        for crd in self._get(f"customresourcedefinition {CRD}"):
            if must_keep or not self._owns(crd):
                (wanted,) = (each for each in self._read_labelled(f"cat {MANIFEST}") if each["kind"] == crd["kind"])
                if is_older_crd(crd, wanted):
                    older.append(crd)
        if not older:
            return None
        return (
            f"the cluster has a release before {VERSION} ({_describe(*older)}), and the demo does not change it: "
            "upgrade it, or use another cluster"
        )

    def _owns(self, manifest: Manifest) -> bool:
        return bool(self._environment.testbed) or LABEL in manifest["metadata"].get("labels", {})

    def _is_namespace_taken(self) -> bool:
        """Return whether the namespace is the user's. With `SLKV_KAFKA`, earlier releases made it without the label."""
        return bool(self._environment.context) and not all(map(self._owns, self._get(f"namespace {NAMESPACE}")))

    def _list_operators(self) -> list[Manifest]:
        return self._get(f"deployments --all-namespaces --selector {OPERATOR_SELECTOR}")

    def _list_stores(self) -> list[Manifest]:
        return self._get(f"{CRD} --all-namespaces") if self._get(f"customresourcedefinition {CRD}") else []

    def _list_user_stores(self) -> list[Manifest]:
        own = [] if self._is_namespace_taken() else [f"SharedLogKV {NAMESPACE}/{name}" for name in STORES]
        return [store for store in self._list_stores() if _describe(store) not in own]

    def _get(self, what: str) -> list[Manifest]:
        return _parse_objects(self._terminal.run_quietly(f"{self._kubectl} get {what} --ignore-not-found -o json"))


def _serves_demo(operator: Manifest) -> bool:
    containers = operator["spec"]["template"]["spec"]["containers"]
    settings = {each["name"]: each.get("value") for container in containers for each in container.get("env", [])}
    namespaces = settings.get("SLKV_OPERATOR_NAMESPACES") or NAMESPACE
    return operator["spec"]["replicas"] > 0 and NAMESPACE in namespaces.split(",")


def _needs_demo_namespace(store: Manifest) -> bool:
    return store["metadata"]["namespace"] == NAMESPACE or f"kafka.{NAMESPACE}" in json.dumps(store["spec"])


def _describe(*objects: Manifest) -> str:
    """Return `KIND NAMESPACE/NAME` or `KIND NAME` for each object."""
    paths = (f"{each['metadata'].get('namespace', '')}/{each['metadata']['name']}".lstrip("/") for each in objects)
    return ", ".join(f"{each['kind']} {path}" for each, path in zip(objects, paths, strict=True))


def _without(objects: Sequence[Manifest], left_out: Sequence[Manifest]) -> list[Manifest]:
    names = set(map(_describe, left_out))
    return [each for each in objects if _describe(each) not in names]


def _parse_objects(text: str) -> list[Manifest]:
    """Return the objects in kubectl's output, which is empty, a List, or one JSON object after another."""
    objects: list[Manifest] = []
    while text := text.lstrip():
        found, end = json.JSONDecoder().raw_decode(text)
        objects += found.get("items", [found])
        text = text[end:]
    return objects


def _save(name: str, objects: Sequence[Manifest]) -> Path:
    LOGS.mkdir(parents=True, exist_ok=True)
    path = LOGS / f"{name}.json"
    path.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}, indent=2))
    return path
