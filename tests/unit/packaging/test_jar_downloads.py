"""A script stands in for jgo: it fails as often as a test asks, and each time leaves a cut jar as jgo does."""

import pytest

from tools.testbed import toolchain
from tools.testbed.errors import CommandFailed

RESET = "('Connection aborted.', ConnectionResetError(104, 'Connection reset by peer'))"
SCRIPT = """#!/bin/sh
for word; do case $word in --repo-cache=*) repository=${word#*=} ;; --cache-dir=*) jars=${word#*=} ;; esac; done
mkdir -p "$repository" "$jars"
echo run >>"$RUNS"
if [ "$(wc -l <"$RUNS")" -le "$FAILURES" ]; then echo cut >"$repository/a.jar"; echo "$MESSAGE"; exit 1; fi
[ -e "$repository/a.jar" ] || echo whole >"$repository/a.jar"
cp "$repository/a.jar" "$jars"
"""


@pytest.fixture
def fetch(tmp_path, monkeypatch):
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/jgo").write_text(SCRIPT)
    (tmp_path / "bin/jgo").chmod(0o755)
    monkeypatch.setattr(toolchain, "_install", lambda _: tmp_path)

    def fetch(failures, message):
        for name, value in {"RUNS": tmp_path / "runs", "FAILURES": failures, "MESSAGE": message}.items():
            monkeypatch.setenv(name, str(value))
        toolchain.fetch_jars(tmp_path / "jgo.toml", tmp_path / "jars")

    return fetch


def test_a_broken_download_starts_again_without_its_cut_files(fetch, tmp_path):
    fetch(2, RESET)
    assert {jar.name: jar.read_text() for jar in (tmp_path / "jars").iterdir()} == {"a.jar": "whole\n"}


@pytest.mark.parametrize(("message", "runs"), [(RESET, 3), ("403 Client Error: Forbidden", 1)])
def test_a_lasting_fault_fails_after_three_runs_and_a_refusal_at_once(fetch, tmp_path, message, runs):
    with pytest.raises(CommandFailed) as raised:
        fetch(9, message)
    assert message in str(raised.value)
    assert (tmp_path / "runs").read_text().count("run") == runs
    assert not (tmp_path / "jars").exists()
