"""Runs the tests of a Go suite against the chosen server.

Each test is a process of its own, so a panic or a hang affects no other test. Several processes run at the
same time, because they mostly wait. Each has a network namespace to itself, because some suites insist on fixed ports.
"""

import os
import queue
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.etcd.support import programs
from tests.etcd.support.cluster import Server, chosen_server, python_with_replica
from tests.etcd.support.encryption import IS_ENCRYPTED
from tests.etcd.support.left_out import left_out
from tests.etcd.support.suites import ETCD_TESTS, Suite
from tests.support.server_process import ENVIRONMENT
from tools.commands import run
from tools.project import REPOSITORY

WORKERS: Final = int(os.environ.get("ETCD_WORKERS") or 3)
LOGS: Final = REPOSITORY / "build/log" / ("etcd-encrypted" if IS_ENCRYPTED else "etcd")
_PROCESS_SECONDS: Final = 240
_ENDS_WITH_US: Final = ("setpriv", "--pdeathsig", "KILL")
_IS_ROOT: Final = os.geteuid() == 0
_IN_MEMORY: Final = "/dev/shm"
"""Holds the servers' data. A replica always calls fsync, but the tests' deadlines assume an etcd that does not."""


@dataclass(frozen=True)
class Verdicts:
    """The tests and subtests that did not pass, by name."""

    failed: Sequence[str]
    skipped: Sequence[str]


def judge(suite: Suite) -> None:
    """Run the tests of a suite that are not left out. The regular expression in `ETCD_CASES` selects fewer.

    Raises:
        AssertionError: A test failed, or the numbers of tests and of skips are not those of the suite.
    """
    known = _list_cases(suite)
    excluded = left_out(suite.name)
    unknown = [case for case in excluded if case.partition("/")[0] not in known]
    assert not unknown, f"left_out.toml names tests that {suite.name} does not have: {unknown}"
    cases = sorted((case for case in known if case not in excluded), key=lambda case: case not in suite.longest)
    selected = [case for case in cases if re.search(os.environ.get("ETCD_CASES", ""), case)]
    shutil.rmtree(LOGS / suite.name, ignore_errors=True)
    verdicts = _run_groups(suite, [[*suite.depends_on.get(case, ()), case] for case in selected])
    failed = [name for verdict in verdicts for name in verdict.failed]
    skipped = [name for verdict in verdicts for name in verdict.skipped]
    assert not failed, f"failed: {' '.join(failed)}; see {LOGS / suite.name}"
    if selected == cases:
        assert (len(cases), len(skipped)) == (suite.passes, suite.skipped_subtests), f"skipped: {skipped}"


def parse_verdicts(cases: Sequence[str], status: int, output: str) -> Verdicts:
    """Read the verbose output of a process. Each of `cases` has failed unless the output says that it has passed.

    A non-zero exit status without a failed test fails all of `cases`. A false report of a leak is the one exception.
    """
    found = re.findall(r"--- (PASS|FAIL|SKIP): (\S+) \(", output)
    passed, failed, skipped = ([name for word, name in found if word == wanted] for wanted in ("PASS", "FAIL", "SKIP"))
    failed += [case for case in cases if case not in (*passed, *failed)]
    if status and not failed and not _reports_only_certificate_cleanup(output):
        failed = list(cases)  # for example, a goroutine has leaked
    return Verdicts(failed, skipped)


def _reports_only_certificate_cleanup(output: str) -> bool:
    """Tell whether etcd's check for leaked goroutines has found only the cleanup of Go's certificate cache.

    A garbage collection may start this cleanup at any time. etcd's list of ignored goroutines has only the name that
    the cleanup had in older Go versions, `certCache.evict`.
    """
    report = output.partition("Unexpected goroutines running after all test(s).")[2]
    stacks = report.split(" instances of:\n")[1:]
    return bool(stacks) and all("crypto/tls.(*weakCertCache).newCert.func1(" in stack for stack in stacks)


def _list_cases(suite: Suite) -> list[str]:
    output = run(str(programs.require(programs.program_of(suite))), "-test.list=^(Test|Example)")
    return re.findall(r"^(?:Test|Example)\w*$", output, re.MULTILINE)


def _run_groups(suite: Suite, groups: Sequence[Sequence[str]]) -> list[Verdicts]:
    """Run each group of tests in a process."""
    idle: queue.SimpleQueue[Sequence[str]] = queue.SimpleQueue()

    def run_group(cases: Sequence[str]) -> Verdicts:
        enter = idle.get()
        try:
            return _run_process(suite, cases, enter)
        finally:
            idle.put(enter)

    with ExitStack() as stack:
        for _ in range(min(WORKERS, len(groups))):
            idle.put(stack.enter_context(_network_namespace()))
        with ThreadPoolExecutor(WORKERS) as pool:
            return list(pool.map(run_group, groups))


@contextmanager
def _network_namespace() -> Iterator[Sequence[str]]:
    """Start a fork server in a new network namespace. Yield the words that run a command there."""
    unshare = ("unshare", "--net", *(() if _IS_ROOT else ("--map-root-user",)))
    command = (*unshare, *_ENDS_WITH_US, *python_with_replica("tests.etcd.support.fork_server"))
    with subprocess.Popen(command, stdout=subprocess.PIPE, env=ENVIRONMENT) as server:
        try:
            assert server.stdout
            assert server.stdout.readline(), "the fork server did not start; it needs root or user namespaces"
            yield (
                "nsenter",
                f"--target={server.pid}",
                "--net",
                *(() if _IS_ROOT else ("--user", "--preserve-credentials")),
            )
        finally:
            server.kill()


def _run_process(suite: Suite, cases: Sequence[str], enter: Sequence[str]) -> Verdicts:
    skipped = [name for name in left_out(suite.name) if "/" in name]
    skip = "|".join("/".join(f"^{re.escape(part)}$" for part in name.split("/")) for name in skipped)
    options = (
        "-test.v",
        f"-test.run=^({'|'.join(cases)})$",
        f"-test.skip={skip}",
        f"-test.timeout={_PROCESS_SECONDS}s",
    )
    # With a PID namespace of its own, all processes of a test end with it.
    alone = (*enter, *_ENDS_WITH_US, "unshare", "--pid", "--fork", "--kill-child")
    log = LOGS / suite.name / f"{cases[-1]}.log"
    log.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=_IN_MEMORY, ignore_cleanup_errors=True) as scratch, log.open("wb") as output:
        etcd = Path(scratch, "bin/etcd")
        status = subprocess.call(
            (*alone, *suite.wrapper, programs.program_of(suite), *options),
            cwd=_imitate_checkout(suite, Path(scratch)),
            env={**ENVIRONMENT, "ETCD_PROGRAM": str(etcd), "TMPDIR": scratch},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
        )
    text = log.read_text(errors="replace")
    verdicts = parse_verdicts(cases, status, text)
    if verdicts.failed:
        print(f"--- from {log}\n{text.partition('--- FAIL: ')[0][-6000:]}", file=sys.stderr)
    return verdicts


def _imitate_checkout(suite: Suite, root: Path) -> Path:
    """Lay out the files that etcd's tests expect in its repository, and return the folder of the suite's package."""
    (root / "bin").mkdir()
    server = programs.ETCD if chosen_server() is Server.ETCD else programs.FORKED_REPLICA
    (root / "bin/etcd").symlink_to(programs.require(server))
    (root / "bin/etcdctl").symlink_to(programs.ETCDCTL)
    if not suite.package.startswith(ETCD_TESTS):
        return root
    shutil.copytree(programs.FIXTURES, root / "tests")
    folder = root / "tests" / suite.package.removeprefix(f"{ETCD_TESTS}/")
    folder.mkdir(parents=True, exist_ok=True)
    return folder
