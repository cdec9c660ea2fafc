"""Installs the present sources as users do, outside the checkout."""

import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from tools.commands import run
from tools.project import REPOSITORY

UV = str(Path(sys.executable).with_name("uv"))
_FILES = ("Dockerfile", "LICENSE", "MANIFEST.in", "README.md", "constraints.txt", "pyproject.toml", "setup.py")


def build_environ():
    """Return the environment of a user, with pip's package index and the tested versions."""
    variables = {name: value for name, value in os.environ.items() if not name.startswith(("SLKV_", "PYTHON", "KUBE"))}
    pip = [sys.executable, "-m", "pip", "config", "get", "global.index-url"]
    if index := subprocess.run(pip, capture_output=True, text=True, check=False).stdout.strip():
        variables.setdefault("UV_DEFAULT_INDEX", index)
    return variables | {"UV_CONSTRAINT": str(REPOSITORY / "constraints.txt"), "UV_PYTHON": sys.executable}


def create_repository(folder):
    """Make the folder a git repository with the sources as they are now, and return it."""
    for name in ("client", "operator", "replica", "server-common"):
        shutil.copytree(
            REPOSITORY / name,
            folder / name,
            ignore=shutil.ignore_patterns("__pycache__", "build", "*-info", "libraries"),
        )
    for name in _FILES:
        shutil.copy(REPOSITORY / name, folder)
    git = (
        "git",
        "-C",
        str(folder),
        "-c",
        "user.name=test",
        "-c",
        "user.email=test@localhost",
        "-c",
        "commit.gpgsign=0",
    )
    for words in (["init"], ["add", "."], ["commit", "--message=Sources"]):
        run(*git, *words)
    return folder


def install_in_venv(folder, requirement, environ):
    """Install a requirement into a new environment, and return the folder of its programs."""
    run(UV, "venv", str(folder / "venv"), environ=environ)
    run(UV, "pip", "install", f"--python={folder}/venv", requirement, environ=environ, timeout_seconds=300)
    return folder / "venv/bin"


def install_wheel(repository, folder, environ):
    run(UV, "build", f"--out-dir={folder}", str(repository), environ=environ, timeout_seconds=300)  # from the sdist
    [wheel] = folder.glob("*.whl")
    return install_in_venv(folder, f"{wheel}[client,operator,replica]", environ)


def install_git_url(repository, folder, environ):
    folders = {"UV_TOOL_DIR": str(folder / "tools"), "UV_TOOL_BIN_DIR": str(folder / "bin")}
    run(UV, "tool", "install", f"git+{repository.as_uri()}", environ=environ | folders, timeout_seconds=300)
    return folder / "bin"


@contextmanager
def started(command, folder, environ, text=""):
    """Yield the first line of a program's output that contains `text`."""
    with subprocess.Popen(
        command, cwd=folder, env=environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    ) as process:
        try:
            yield next((line for line in map(bytes.decode, process.stdout) if text in line), "")
        finally:
            process.kill()


def hide_node(folder, environ):
    """Return an environment whose PATH has only git and the programs that it needs."""
    (path := folder / "path").mkdir()
    for name in ("git", "sh", "basename", "sed", "uname"):
        (path / name).symlink_to(shutil.which(name))
    return environ | {"PATH": str(path)}
