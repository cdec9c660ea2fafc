"""Runs the last release's own tests of the command, the client and the HTTP API against this checkout.

    python -m tests.support.log.kafka_broker python -m tests.upgrade.released_tests

Exactly the tests in `released_tests.toml` must fail. Those marked with `hangs` are not run.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

from tests.upgrade.releases import RELEASES
from tools.project import REPOSITORY

SUITES = (
    *(f"tests/integration/{name}" for name in ("backup", "cli", "client", "http")),
    *(f"tests/unit/{name}" for name in ("cli", "client")),
)
MAY_FAIL = Path(__file__).with_suffix(".toml")
_TODAYS_FOLDERS = ("client", "operator", "replica", "server-common")


def list_failures(release, removed_names, hanging):
    """Run the suites, and return the ids of the failed tests and of the files that could not be imported.

    `removed_names` are private names that a fixture patches. They are set to None, so that its tests still run.
    """
    with tempfile.TemporaryDirectory() as scratch:
        tree = Path(shutil.copytree(release.unpack(), Path(scratch, "tree")))
        for name in _TODAYS_FOLDERS:
            shutil.rmtree(tree / name)
            (tree / name).symlink_to(REPOSITORY / name)
        with (tree / "tests/conftest.py").open("a") as file:
            file.writelines(f"pytest.MonkeyPatch().setattr({name!r}, None, raising=False)\n" for name in removed_names)
        options = ("--quiet", "--continue-on-collection-errors", "-n", "3", "--dist", "loadfile")
        command = [sys.executable, "-m", "pytest", *SUITES, *options, *(f"--deselect={test}" for test in hanging)]
        status = subprocess.run(command, cwd=tree, env=os.environ | {"UNCOMPILED": "1"}, check=False).returncode
        if status not in (0, 1):
            sys.exit(f"pytest has ended with status {status}")
        return list(json.loads((tree / ".pytest_cache/v/cache/lastfailed").read_text())) if status else []


def find_problems(failures, may_fail):
    """Return a line for each failure that is not listed, and for each listed test that has not failed.

    A listed name without parameters covers all cases of its test.
    """
    names = {failure if failure in may_fail else failure.partition("[")[0] for failure in failures}
    return [
        *(f"fails, and is not in {MAY_FAIL.name}: {name}" for name in sorted(names - set(may_fail))),
        *(f"does not fail, so remove it from {MAY_FAIL.name}: {name}" for name in may_fail if name not in names),
    ]


def main():
    release = RELEASES[-1]
    listed = tomllib.loads(MAY_FAIL.read_text()).get(release.commit, {})
    hangs = {
        test: "hangs" in entry for entry in listed.get("failing", []) if entry["reason"] for test in entry["tests"]
    }
    failures = list_failures(release, listed.get("removed_names", []), [test for test in hangs if hangs[test]])
    if problems := find_problems(failures, [test for test in hangs if not hangs[test]]):
        sys.exit("\n".join(problems))
    print(f"The tests of {release} pass, except for the {len(hangs)} in {MAY_FAIL.name}.")


if __name__ == "__main__":
    main()
