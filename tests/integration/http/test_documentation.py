"""The examples in the pages of the HTTP API print what the pages show, and every problem is explained."""

import re
import subprocess
from pathlib import Path

import pytest

from sharedlogkv_replica.core.write_mode import WriteMode
from sharedlogkv_replica.http_api.limits import Limits
from sharedlogkv_replica.http_api.problems import PROBLEMS
from tests.support.replica.http import LOOPBACK, serving_in_a_thread

DOCS = Path(__file__).parents[3] / "docs"
PAGES = ["http-api.md", "transactions.md", "watches.md", "leases.md"]
DOCUMENT = (DOCS / "http-api.md").read_text()
MARK = "--- end of command ---"


def comparable(output: str) -> list[str]:
    """The lines of an output without what differs from run to run: ids, times and the date."""
    text = re.sub(r"(SLKV-Token: )[\w-]{1,64}:", r"\1ID:", output.replace("\r", ""))
    text = re.sub(r"(SLKV-Lag-Ms: |stalenessMs.:|remainingSeconds.:)[\d.]+", r"\1N", text)
    text = re.sub(r"\b[0-9a-f]{16}\b", "LEASE", text)
    lines = text.strip("\n").split("\n")
    return [line for line in lines if not line.startswith("Date: ")]


@pytest.mark.parametrize("page", PAGES)
def test_every_example_prints_what_the_document_says(page: str) -> None:
    commands = []
    expected = []
    for session in re.findall(r"^```console\n(.*?)^```$", (DOCS / page).read_text(), re.DOTALL | re.MULTILINE):
        for part in re.split(r"^\$ ", session, flags=re.MULTILINE)[1:]:
            command, _, output = part.partition("\n")
            if output.endswith("^C\n"):  # the reader interrupts the command after these lines
                output = output.removesuffix("^C\n")
                command = f"head -n {len(output.splitlines())} <(exec {command} 2>&-); kill $! || true"
            commands.append(command)
            expected.append(comparable(output))
    assert len(commands) > 5
    script = "".join(f"{command}\nprintf '\\n%s\\n' '{MARK}'\n" for command in commands)
    with serving_in_a_thread(write_mode=WriteMode.LEADER) as service:
        run = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", script],
            env={"URL": f"http://{LOOPBACK}:{service.server.port}", "PATH": "/usr/local/bin:/usr/bin:/bin"},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
    assert run.returncode == 0, run.stderr
    printed = [comparable(output) for output in run.stdout.split(f"\n{MARK}\n")[:-1]]
    for command, should, does in zip(commands, expected, printed, strict=True):
        assert does == should, command


def test_every_problem_is_explained_with_its_status() -> None:
    rows = dict(re.findall(r"^\| \[`([a-z-]+)`\]\(#\1\) \| (\d+) \|", DOCUMENT, re.MULTILINE))
    assert rows == {slug: str(kind.status) for slug, kind in PROBLEMS.items()}
    assert re.findall(r"^### ([a-z-]+)$", DOCUMENT, re.MULTILINE) == sorted(PROBLEMS)


@pytest.mark.parametrize("page", PAGES)
def test_every_link_leads_to_a_heading(page: str) -> None:
    for target, anchor in re.findall(r"\]\(([\w-]+\.md)?#([a-z-]+)\)", (DOCS / page).read_text()):
        headings = re.findall(r"^#+ (.*)$", (DOCS / (target or page)).read_text(), re.MULTILINE)
        assert anchor in {heading.lower().replace(" ", "-") for heading in headings}, (target, anchor)


def test_the_limits_are_those_of_the_server() -> None:
    limits = Limits()
    for row in (
        f"| request target | {limits.target_bytes >> 10} KiB |",
        f"| header fields | {limits.head_bytes >> 10} KiB |",
        f"| time for the header | {limits.head_timeout_seconds:g} s |",
        f"| time for the body | {limits.body_timeout_seconds:g} s |",
        f"| time between two requests | {limits.idle_timeout_seconds:g} s |",
        f"| time in which the client reads nothing of an answer | {limits.stall_timeout_seconds:g} s |",
        f"| open connections of a replica | {limits.connections:,} |",
        f"| request bodies that a replica receives at the same time | {limits.bodies_bytes >> 20} MiB |",
    ):
        assert row in DOCUMENT
