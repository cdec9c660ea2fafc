"""The Python module of the messages of etcd's API, and its types. protoc derives both from the schema."""

import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from tools.project import REPOSITORY

_ROOT: Final = REPOSITORY / "replica"
_SCHEMA: Final = Path("sharedlogkv_replica/etcd_api/messages.proto")


def compile_schema() -> Iterator[tuple[Path, str]]:
    """Yield each file that protoc derives, with its text."""
    with tempfile.TemporaryDirectory() as folder:
        options = [f"--proto_path={_ROOT}", f"--python_out={folder}", f"--pyi_out={folder}"]
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", *options, str(_SCHEMA)], check=True)
        for path in sorted(Path(folder, _SCHEMA.parent).iterdir()):
            yield _ROOT / path.relative_to(folder), path.read_text()
