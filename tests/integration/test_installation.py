"""Each way to install gives working programs outside the checkout. This downloads the dependencies."""

import json
import os
import re
import shutil
import subprocess
import sys
import tomllib
import urllib.request
from contextlib import contextmanager
from pathlib import Path

import pytest

from tools.commands import CommandFailed, run
from tools.project import REPOSITORY, VERSION

UV = str(Path(sys.executable).with_name("uv"))
PROGRAMS = ("slkv", "kubectl-slkv", "sharedlogkv-replica", "sharedlogkv-operator")
KUBECONFIG = {
    "current-context": "closed",
    "contexts": [{"name": "closed", "context": {"cluster": "closed", "user": "nobody"}}],
    "clusters": [{"name": "closed", "cluster": {"server": "http://127.0.0.1:1"}}],
    "users": [{"name": "nobody", "user": {"token": "none"}}],
}


@pytest.fixture(scope="module")
def environ():
    """The environment of a user, with pip's package index and the tested versions."""
    variables = {name: value for name, value in os.environ.items() if not name.startswith(("SLKV_", "PYTHON", "KUBE"))}
    pip = [sys.executable, "-m", "pip", "config", "get", "global.index-url"]
    if index := subprocess.run(pip, capture_output=True, text=True, check=False).stdout.strip():
        variables.setdefault("UV_DEFAULT_INDEX", index)
    return variables | {"UV_CONSTRAINT": str(REPOSITORY / "constraints.txt"), "UV_PYTHON": sys.executable}


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    """A git repository with the sources as they are now."""
    folder = tmp_path_factory.mktemp("repository")
    for name in ("client", "operator", "replica", "server-common"):
        shutil.copytree(
            REPOSITORY / name, folder / name, ignore=shutil.ignore_patterns("__pycache__", "build", "*-info")
        )
    for name in ("LICENSE", "README.md", "pyproject.toml", "setup.py"):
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


def read_version(program, environ):
    return run(str(program), "--version", environ=environ).strip().split(maxsplit=1)[1]


def name_version(repository):
    return f"{VERSION} (commit {run('git', '-C', str(repository), 'rev-parse', 'HEAD')[:8]})"


@contextmanager
def started(command, folder, environ):
    """Yield the first line of a program's output."""
    with subprocess.Popen(
        command, cwd=folder, env=environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    ) as process:
        try:
            yield process.stdout.readline().decode()
        finally:
            process.kill()


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("install", [install_wheel, install_git_url])
def test_one_installation_stores_a_key_and_starts_the_operator(repository, tmp_path, environ, install):
    programs = install(repository, tmp_path, environ)
    assert {read_version(programs / name, environ) for name in PROGRAMS} == {name_version(repository)}
    assert run(str(programs / "kubectl_complete-slkv"), "resu", environ=environ).split() == ["resume", ":4"]
    with started([programs / "slkv", "serve", "--port=0", "--etcd-port=0"], tmp_path, environ) as line:
        url = re.search(r"http://[\d.:]+", line)[0]
        run(str(programs / "slkv"), "--url", url, "put", "greeting", "hello", environ=environ)
        assert run(str(programs / "slkv"), "--url", url, "get", "greeting", environ=environ) == "hello"
        with urllib.request.urlopen(f"{url}/v1/openapi.yaml", timeout=30) as answer:
            assert b"openapi:" in answer.read()
    (tmp_path / "kubeconfig").write_text(json.dumps(KUBECONFIG))
    operator = [programs / "sharedlogkv-operator", "--replica-image=x", "--http-host=127.0.0.1", "--http-port=0"]
    with (
        started(operator, tmp_path, environ | {"KUBECONFIG": str(tmp_path / "kubeconfig")}) as line,
        urllib.request.urlopen(f"http://127.0.0.1:{json.loads(line)['http_port']}/metrics", timeout=30) as answer,
    ):
        assert b"slkv_operator_" in answer.read()


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_client_can_be_installed_alone(repository, tmp_path, environ):
    programs = install_in_venv(tmp_path, f"git+{repository.as_uri()}#subdirectory=client", environ)
    assert read_version(programs / "slkv", environ) == name_version(repository)
    installed = run(UV, "pip", "freeze", f"--python={programs}/python", environ=environ)
    assert ("aiohttp" in installed, "kafka" in installed, "kubernetes" in installed) == (True, False, False)
    assert [path.name for path in programs.parent.glob("lib/*/site-packages/sharedlogkv/[ik]*")] == ["inputs"]
    slkv = str(Path(sys.executable).with_name("slkv"))
    with started([slkv, "serve", "--port=0", "--etcd-port=0"], tmp_path, environ) as line:
        url = re.search(r"http://[\d.:]+", line)[0]
        assert run(str(programs / "slkv"), "--url", url, "put", "a", "1", environ=environ).startswith("version")
    with pytest.raises(CommandFailed, match=r"sharedlogkv_replica is missing; .* `pip install \.`"):
        run(str(programs / "slkv"), "serve", "--port=0", "--etcd-port=0", environ=environ)


def test_the_client_alone_asks_for_the_same_versions():
    whole, client = (
        tomllib.loads((REPOSITORY / path).read_text())["project"]
        for path in ("pyproject.toml", "client/pyproject.toml")
    )
    assert set(client["dependencies"]) < set(whole["dependencies"])
    assert client["scripts"].items() < whole["scripts"].items()


@pytest.mark.parametrize("words", [["sharedlogkv.cli", "ls"], ["sharedlogkv_replica"], ["sharedlogkv_operator"]])
def test_a_missing_dependency_is_one_line_of_advice(words):
    paths = os.pathsep.join(str(REPOSITORY / name) for name in ("client", "operator", "replica", "server-common"))
    command = [sys.executable, "-S", "-m", *words]  # -S hides the installed packages
    done = subprocess.run(command, env={"PYTHONPATH": paths}, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert re.fullmatch(r"[a-z-]+: the module \w+ is missing; .*`pip install \.`.*\n", done.stderr)
