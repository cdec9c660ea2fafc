"""What must hold for the tree of sources as a whole."""

import re
import subprocess
import sys
import sysconfig
import tomllib
from pathlib import Path

import pytest

REPOSITORY = Path(__file__).parents[3]


def test_the_standard_library_s_operator_is_not_shadowed_by_our_folder() -> None:
    path = [str(REPOSITORY), str(REPOSITORY / "operator"), str(REPOSITORY / "replica")]
    # What a test runner has at the worst: our folders before everything else, and the module not imported yet.
    code = f"""
import sys
sys.path[:0] = {path!r}
sys.modules.pop("operator", None)
import operator
print(operator.__file__, operator.add(1, 2))
"""
    shown = subprocess.run([sys.executable, "-c", code], check=True, capture_output=True, text=True).stdout.split()
    assert Path(shown[0]).parent == Path(sysconfig.get_path("stdlib"))
    assert shown[1] == "3"


@pytest.mark.parametrize("folder", ["client", "operator", "replica", "server-common"])
def test_a_source_root_holds_packages_only(folder: str) -> None:
    assert [p.name for p in (REPOSITORY / folder).glob("*.py")] == []


def test_every_target_of_the_makefile_has_a_line_of_help() -> None:
    text = (REPOSITORY / "Makefile").read_text()
    targets = set(re.findall(r"^([a-z][a-z0-9-]*):(?!=)", text, re.MULTILINE))
    helped = set(re.findall(r"^([a-z][a-z0-9-]*):.*## \w", text, re.MULTILINE))
    phony = {name for line in re.findall(r"^\.PHONY: (.*)$", text, re.MULTILINE) for name in line.split()}
    assert targets == helped == phony
    shown = subprocess.run(["make", "help"], cwd=REPOSITORY, check=True, capture_output=True, text=True).stdout
    assert {line.split()[0] for line in shown.splitlines() if line.startswith("  ")} == targets


def test_the_constraints_name_every_dependency_in_order() -> None:
    project = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]
    wanted = {
        re.split(r"[<>=~! \[;]", requirement)[0].lower()
        for requirements in (project["dependencies"], *project["optional-dependencies"].values())
        for requirement in requirements
    }
    lines = [line for line in (REPOSITORY / "constraints.txt").read_text().splitlines() if not line.startswith("#")]
    names = [line.split("==")[0].lower() for line in lines]
    assert all("==" in line for line in lines)
    assert names == sorted(names)
    assert wanted - {name.replace("_", "-") for name in names} == set()
