"""The contexts of the user's kubeconfig. Nothing here connects to a cluster."""

import os
import shlex
import shutil
import subprocess

from demo.installation import BROKER
from demo.terminal import DemoFailed, require_programs
from tools.environment import Environment


def select_context(context: str, *, image: str, target: str) -> Environment:
    """Return the named cluster, with the demo's own broker.

    Raises:
        DemoFailed: There is no such context. The message shows how to call the Makefile's `target`.
    """
    require_programs("bash", "kubectl")
    if context not in _list_contexts():
        raise DemoFailed(f"kubectl has no context {context!r}. {suggest_commands(target)}")
    return Environment(os.environ.get("KUBECONFIG", ""), kafka=BROKER, image=image, context=context)


def suggest_commands(target: str) -> str:
    """Return a text with the command line of the Makefile's `target` for each context."""
    lines = [f"make {target} CONTEXT={shlex.quote(context)}" for context in _list_contexts()]
    if lines:
        return "\n  ".join(["Name the cluster:\n", *lines])
    return (
        "No cluster was found. With Docker, kind and kubectl:\n\n  kind create cluster\n  make demo CONTEXT=kind-kind"
    )


def _list_contexts() -> list[str]:
    if not shutil.which("kubectl"):
        return []
    command = ("kubectl", "config", "get-contexts", "--output", "name")
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout.splitlines()
