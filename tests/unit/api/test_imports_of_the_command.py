"""Of the client's package, only the plugin loads msgspec, which would slow down each start of `slkv`."""

import subprocess
import sys

from tools.project import REPOSITORY

PROGRAM = "import importlib, sys; [*map(importlib.import_module, sys.argv[1:])]; print('msgspec' in sys.modules)"


def loads_msgspec(*modules: str) -> bool:
    return subprocess.check_output([sys.executable, "-c", PROGRAM, *modules], text=True).strip() == "True"


def test_only_the_plugin_loads_msgspec() -> None:
    root = REPOSITORY / "client"
    paths = [path for folder in ("cli", "client") for path in (root / "sharedlogkv" / folder).rglob("[!_]*.py")]
    modules = [".".join(path.relative_to(root).with_suffix("").parts) for path in paths if "plugin" not in path.parts]
    assert not loads_msgspec("sharedlogkv.cli.__main__", *(name for name in modules if name != "sharedlogkv.cli.serve"))
    assert loads_msgspec("sharedlogkv.cli.plugin.rescue.command")
