"""The health of an object according to kstatus (Flux, Helm 4) and to our health check for Argo CD.

A Go program runs the real kstatus library and Argo CD's Lua interpreter.
`python -m tests.system.operator.gitops` builds it.
"""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import yaml

from tests.support.go_program import build_go, cached
from tools.commands import run
from tools.project import REPOSITORY

SOURCE: Final = Path(__file__).with_name("go")
PROGRAM: Final = cached("sharedlogkv-tests/gitops")
ARGO_CD_PATCH: Final = REPOSITORY / "dist/argocd-health.yaml"


def compute_health(body: Mapping[str, Any]) -> tuple[str, str]:
    """Return the results of kstatus and of Argo CD, such as `("Current", "Healthy")`."""
    assert PROGRAM.exists(), "the program is not built: python -m tests.system.operator.gitops"
    group = body["apiVersion"].partition("/")[0]
    script = yaml.safe_load(ARGO_CD_PATCH.read_text())["data"][f"resource.customizations.health.{group}_{body['kind']}"]
    kstatus, argo_cd = run(str(PROGRAM), script, stdin=json.dumps(body)).split()
    return kstatus, argo_cd


if __name__ == "__main__":
    build_go(SOURCE, PROGRAM)
