"""A checkout of git as the source of an import."""

import os
import subprocess

import pytest

from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.transfer.source import open_source
from tests.support.transfer import parse_source, read_source, write_tree

POINTER = b"version https://git-lfs.github.com/spec/v1\noid sha256:%s\nsize 12\n" % (b"1" * 64)
CONFLICT = b"<<<<<<< HEAD\n10\n=======\n20\n>>>>>>> topic\n"


@pytest.fixture
def git(tmp_path):
    """Runs git in a new repository, which has the folder `in`."""

    def run(command, status=0):
        words = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com", *command.split()]
        done = subprocess.run(words, cwd=tmp_path, env={"PATH": os.environ["PATH"]}, capture_output=True, check=False)
        assert done.returncode == status, done.stderr

    write_tree(tmp_path, {".gitignore": b".env\nbuild/\n", "in/a": b"1", "in/sub/b": b"2", "in/link": "sub/b"})
    for command in ("init -b main", "add .", "commit -m first"):
        run(command)
    return run


def judge(folder, key, *words):
    """Return whether a key is imported, whether it is protected from pruning, and the number of faults."""
    with open_source(parse_source(folder, *words), b"") as source:
        return key in dict(source.read_items()), source.is_left_out(key), source.faults


@pytest.mark.parametrize(
    "content", [POINTER, POINTER.replace(b"\n", b"\r\n"), b"\0GITCRYPT\0x", b"/annex/objects/SHA256E-s1--ab.json\n"]
)
def test_a_stand_in_for_the_content_is_left_out(tmp_path, content):
    assert judge(write_tree(tmp_path, {"a": content, "text": b"Such as:\n" + content}), b"a") == (False, True, 1)


@pytest.mark.parametrize(
    ("content", "warns"),
    [(CONFLICT, True), (b"a\r\n" + CONFLICT.replace(b"\n", b"\r\n"), True), (b"<<<<<<< a\n=======\n" * 50_000, False)],
    ids=["whole", "CRLF", "no end"],
)
def test_conflict_markers_alone_get_a_warning(tmp_path, capfd, content, warns):
    assert read_source(write_tree(tmp_path, {"a": content})) == {b"a": content}
    assert ("merge conflict" in capfd.readouterr().err) == warns


@pytest.mark.parametrize("start", [b"text", b"\0binary"])
def test_an_unmerged_file_is_left_out_also_in_a_hook(git, tmp_path, monkeypatch, start):
    for branch in ("left", "right"):
        git(f"switch -c {branch} main")
        write_tree(tmp_path, {"in/a": start + branch.encode()})
        git("commit -am change")
    git("merge left", status=1)
    monkeypatch.setenv("GIT_DIR", ".")
    assert judge(tmp_path / "in", b"a") == (False, True, 1)


@pytest.mark.parametrize("patterns", ["--no-cone /in/a", "--cone --sparse-index in/other"])
def test_the_files_that_a_sparse_checkout_lacks_are_not_pruned(git, tmp_path, patterns):
    git(f"sparse-checkout set {patterns}")
    (tmp_path / "in/a").unlink()
    assert [judge(tmp_path / "in", key) for key in (b"sub/b", b"a")] == [(False, True, 0), (False, False, 0)]


def test_a_link_that_git_has_written_as_text_is_left_out(git, tmp_path):
    git("clone -c core.symlinks=false . in/clone")
    assert judge(tmp_path / "in", b"clone/in/link") == (False, True, 1)


def test_an_ignored_file_gets_a_warning_or_is_skipped_unless_its_folder_is_the_source(git, tmp_path, capfd):
    write_tree(tmp_path, {"in/.env": b"private", "in/build/x": b"made"})
    assert judge(tmp_path / "in/build", b"x", "--skip-ignored") == judge(tmp_path / "in", b".env") == (True, False, 0)
    assert capfd.readouterr().err.count("git ignores this file") == 2
    assert judge(tmp_path, b"in/.env", "--skip-ignored") == (False, True, 0)
    write_tree(tmp_path, {".gitignore": b"*\n"})
    assert judge(tmp_path, b"in/.env", "--skip-ignored") == (False, True, 0)


@pytest.mark.parametrize(("words", "hides"), [([], True), (["--skip-ignored"], False), (["--from-prefix=sub"], False)])
def test_the_values_are_hidden_if_an_ignored_file_is_among_them(git, tmp_path, words, hides):
    write_tree(tmp_path, {"in/.env": b"private"})
    with open_source(parse_source(tmp_path / "in", *words), b"") as source:
        assert source.is_secret == hides


def test_without_git_a_warning_says_what_is_not_known(git, tmp_path, monkeypatch, capfd):
    monkeypatch.setenv("PATH", str(tmp_path))
    assert judge(tmp_path / "in", b"a") == (True, False, 0)
    assert "git can't tell" in capfd.readouterr().err
    with pytest.raises(CommandFailed, match="--skip-ignored"):
        read_source(tmp_path / "in", "--skip-ignored")
