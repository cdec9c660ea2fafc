"""`--version` names the commit of the sources, and never a commit of another repository."""

import os
import runpy
import shutil
import sys
from pathlib import Path

import pytest

from sharedlogkv import commit
from tools.commands import run
from tools.project import REPOSITORY, VERSION

PROGRAMS = {
    "slkv": "slkv",
    "kubectl-slkv": "slkv",
    "sharedlogkv-replica": "sharedlogkv-replica",
    "sharedlogkv-operator": "sharedlogkv-operator",
}


def copy_module(package):
    package.mkdir(parents=True)
    return Path(shutil.copy(commit.__file__, package))


def copy_project(root):
    for folder in ("operator/sharedlogkv_operator", "replica/sharedlogkv_replica"):
        (root / folder).mkdir(parents=True)
    return copy_module(root / "client/sharedlogkv")


def commit_all(root):
    """Make the folder a repository, and return its abbreviated commit."""
    git = ("git", "-C", str(root), "-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=0")
    environ = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    for words in (["init"], ["add", "."], ["commit", "--allow-empty", f"--message={root}"]):
        run(*git, *words, environ=environ)
    return run(*git, "rev-parse", "HEAD", environ=environ)[:8]


def find_commit(module):
    return runpy.run_path(str(module))["find_commit"]()


@pytest.mark.parametrize(("program", "name"), PROGRAMS.items())
def test_each_program_names_the_version_and_the_commit(program, name):
    known = commit.find_commit()
    expected = f"{name} {VERSION}" + (f" (commit {known})" if known else "")
    assert run(str(Path(sys.executable).with_name(program)), "--version").strip() == expected


def test_a_checkout_names_its_commit_and_tells_of_changes(tmp_path):
    module = copy_project(tmp_path)
    head = commit_all(tmp_path)
    (tmp_path / "notes").touch()
    assert find_commit(module) == head
    module.write_text(module.read_text() + "\n")
    assert find_commit(module) == f"{head}-dirty"


@pytest.mark.parametrize("package", [".venv/lib/python3.11/site-packages/sharedlogkv", "client/sharedlogkv"])
def test_a_package_that_is_installed_into_another_repository_has_no_commit(tmp_path, package):
    module = copy_module(tmp_path / package)
    commit_all(tmp_path)
    assert find_commit(module) == ""


def test_sources_that_are_copied_into_another_repository_have_no_commit(tmp_path):
    module = copy_project(tmp_path / "vendor")
    commit_all(tmp_path)
    assert find_commit(module) == ""


def test_the_variables_of_a_hook_of_another_repository_do_not_count(tmp_path, monkeypatch):
    module = copy_project(tmp_path / "ours")
    (tmp_path / "theirs").mkdir()
    head, _ = commit_all(tmp_path / "ours"), commit_all(tmp_path / "theirs")
    monkeypatch.setenv("GIT_DIR", str(tmp_path / "theirs/.git"))
    monkeypatch.setenv("GIT_INDEX_FILE", str(tmp_path / "theirs/.git/index"))
    assert find_commit(module) == head


def test_without_git_only_a_record_names_the_commit(tmp_path, monkeypatch):
    module = copy_project(tmp_path)
    commit_all(tmp_path)
    monkeypatch.setenv("PATH", "")
    assert find_commit(module) == ""
    module.with_name(commit.RECORD_NAME).write_text("0a1b2c3d\n")
    assert find_commit(module) == "0a1b2c3d"


def test_the_image_takes_the_commit_after_all_that_it_builds():
    dockerfile = (REPOSITORY / "Dockerfile").read_text()
    assert dockerfile.index("COMMIT") > dockerfile.rindex("\nCOPY ")
