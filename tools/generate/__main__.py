"""Write all derived files.

    python -m tools.generate                      write the files that are out of date
    python -m tools.generate --fail-if-changed    also exit with status 1 if there was such a file

| derived | source |
|---|---|
| the version in the code, the chart, the Dockerfile, the OpenAPI document and the docs | pyproject.toml |
| the chart's copy of the CRD | crds/ |
| dist/install.yaml | the chart |
| the outages in dist/argocd-health.yaml | `sharedlogkv/api/reasons.py` |
| `messages_pb2.py` and `messages_pb2.pyi` in the replica's `etcd_api/` | `messages.proto` beside them |
| the pages in docs/reference/ | see `reference/` |
| tables between `<!-- generated: NAME -->` and `<!-- end -->` | see `tables.py`, `runbook.py` and `performance.py` |
"""

import argparse
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from tools.generate import (
    argocd_health,
    install_manifest,
    operator_performance,
    performance,
    protobuf_modules,
    reference,
    runbook,
)
from tools.generate.tables import TABLES
from tools.project import CHART, CRD, REPOSITORY, VERSION
from tools.testbed import build, machine, steps
from tools.testbed.errors import TestbedError

_IMAGE_OR_ARCHIVE: Final = r"sharedlogkv[:-]"
VERSION_PLACES: Final = {
    "charts/sharedlogkv/Chart.yaml": r'^version: |^appVersion: "',
    "client/sharedlogkv/__init__.py": r'^__version__ = "',
    "Dockerfile": r"^ARG VERSION=",
    "replica/sharedlogkv_replica/openapi.yaml": r"^  version: ",
    "docs/getting-started.md": _IMAGE_OR_ARCHIVE,
    "docs/internals/releasing.md": _IMAGE_OR_ARCHIVE,
}
"""The files that repeat the version, each with the pattern of the text before it."""

PAGES_WITH_TABLES: Final = ("charts/sharedlogkv/README.md", "docs/operations.md")
PAGES_WITH_FIGURES: Final = ("README.md", "docs/concepts.md", "docs/performance.md")
_BLOCKS: Final = {**TABLES, **runbook.BLOCKS, **performance.BLOCKS, **operator_performance.BLOCKS}
_TABLE: Final = re.compile(r"^(<!-- generated: (.+?) -->\n).*?^(<!-- end -->)$", re.MULTILINE | re.DOTALL)


def set_version(text: str, *, before: str) -> str:
    """Return the text with the project's version after each match of the pattern `before`."""
    return re.sub(rf"({before})\d+\.\d+\.\d+", lambda match: match[1] + VERSION, text, flags=re.MULTILINE)


def fill_tables(text: str) -> str:
    """Return the page with the current content of its generated tables."""
    return _TABLE.sub(lambda match: f"{match[1]}\n{_BLOCKS[match[2]]()}\n\n{match[3]}", text)


def derive_files() -> Iterator[tuple[Path, str]]:
    """Yield each derived file with its text. Write it before taking the next, because install.yaml needs the chart."""
    for name, before in VERSION_PLACES.items():
        yield REPOSITORY / name, set_version((REPOSITORY / name).read_text(), before=before)
    for name in (*PAGES_WITH_TABLES, *PAGES_WITH_FIGURES):
        yield REPOSITORY / name, fill_tables((REPOSITORY / name).read_text())
    for name, render in reference.PAGES.items():
        yield REPOSITORY / name, render()
    yield argocd_health.PATH, argocd_health.fill_outages(argocd_health.PATH.read_text())
    yield from protobuf_modules.compile_schema()
    yield CHART / "files/crds" / CRD.name, CRD.read_text()
    helm = steps.helm()
    if build.find_outdated([helm]):
        build.build([helm], running=machine.instances())
    yield install_manifest.PATH, install_manifest.render_install_manifest(helm.output)


def main() -> int:
    """Write the files that are out of date, and return the exit status."""
    parser = argparse.ArgumentParser(prog="python -m tools.generate", description="Write all derived files.")
    parser.add_argument("--fail-if-changed", action="store_true", help="exit with status 1 if a file was out of date")
    fail_if_changed = parser.parse_args().fail_if_changed
    has_changed = False
    try:
        for path, text in derive_files():
            if not path.exists() or path.read_text() != text:
                path.write_text(text)
                has_changed = True
                print(f"wrote {path.relative_to(REPOSITORY)}")
    except TestbedError as error:
        print(error, file=sys.stderr)
        return 1
    if fail_if_changed and has_changed:
        print("These files were out of date. Edit their sources instead, and commit the result.", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
