"""Each way to install gives working programs outside the checkout. This downloads the dependencies."""

import json
import os
import re
import subprocess
import sys
import tomllib
import urllib.request
from pathlib import Path

import pytest

from tests.support.installations import (
    UV,
    build_environ,
    create_repository,
    install_git_url,
    install_in_venv,
    install_wheel,
    started,
)
from tools.commands import CommandFailed, run
from tools.project import REPOSITORY, VERSION

PROGRAMS = ("slkv", "kubectl-slkv", "sharedlogkv-replica", "sharedlogkv-operator")
KUBECONFIG = {
    "current-context": "closed",
    "contexts": [{"name": "closed", "context": {"cluster": "closed", "user": "nobody"}}],
    "clusters": [{"name": "closed", "cluster": {"server": "http://127.0.0.1:1"}}],
    "users": [{"name": "nobody", "user": {"token": "none"}}],
}


@pytest.fixture(scope="module")
def environ():
    return build_environ()


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    return create_repository(tmp_path_factory.mktemp("repository"))


def read_version(program, environ):
    return run(str(program), "--version", environ=environ).strip().split(maxsplit=1)[1]


def name_version(repository):
    return f"{VERSION} (commit {run('git', '-C', str(repository), 'rev-parse', 'HEAD')[:8]})"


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
        with urllib.request.urlopen(f"{url}/ui/vendor-licences.txt", timeout=30) as answer:
            assert b"===== preact " in answer.read()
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
