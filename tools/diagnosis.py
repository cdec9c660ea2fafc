"""Collects objects, events and the ends of logs for the report of a failed test or demo."""

import os
from collections.abc import Iterator

from tools.commands import CommandFailed, run
from tools.environment import Environment

OPERATOR_SELECTOR = "app.kubernetes.io/name=sharedlogkv-operator"
REPLICA_SELECTOR = "app.kubernetes.io/component=replica"
TAIL_LINES = 60
BROKER_LINES = 20
BROKER_CHARACTERS = 240


def sections(environment: Environment, *, namespace: str, operator_namespace: str) -> Iterator[tuple[str, str]]:
    """Yield the title and text of each section. If a command fails, its error is the text."""
    logs = ("logs", "--prefix", "--all-containers", f"--tail={TAIL_LINES}", "--ignore-errors")
    asked = {
        "stores": (namespace, ("get", "slkv", "--output", "yaml")),
        "pods": (namespace, ("get", "pods,deployments,services,poddisruptionbudgets", "--output", "wide")),
        "events": (namespace, ("get", "events", "--sort-by=.lastTimestamp")),
        "replicas": (namespace, (*logs, f"--selector={REPLICA_SELECTOR}", "--max-log-requests=20")),
        "operator pods": (operator_namespace, ("describe", "pods", f"--selector={OPERATOR_SELECTOR}")),
        "operator": (operator_namespace, (*logs, f"--selector={OPERATOR_SELECTOR}")),
    }
    kubectl, environ = ("kubectl", *environment.kubectl_options), {**os.environ, "KUBECONFIG": environment.kubeconfig}
    for title, (where, words) in asked.items():
        try:
            text = run(*kubectl, "--namespace", where, *words, environ=environ, timeout_seconds=20)
        except CommandFailed as error:
            text = str(error)
        yield f"{title} (namespace {where})", text
    yield from broker_sections(environment)


def broker_sections(environment: Environment) -> Iterator[tuple[str, str]]:
    """Yield title and text of the end of each broker's log; nothing outside a testbed."""
    if environment.kafka_logs:
        for path in sorted(environment.kafka_logs.glob("kafka*.log")):
            lines = path.read_text(errors="replace").splitlines()[-BROKER_LINES:]
            yield f"broker {path.stem}: the end of {path}", "\n".join(line[:BROKER_CHARACTERS] for line in lines)
