"""Builds the Go programs of the judges into the user's cache.

    python -m tests.etcd.support.programs [PART ...]    the parts are etcdctl, servers, kubernetes, coredns and etcd

No test of another project is changed. Only the package that starts its servers is replaced, in a copy of the module.
"""

import os
import shutil
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from tests.etcd.support import suites
from tests.support.go_program import cached
from tools.commands import run
from tools.testbed import build, layout, machine, steps, toolchain

MODULE: Final = Path(__file__).parents[1] / "go"
FOLDER: Final = cached("sharedlogkv-tests/etcd")
ETCD: Final = layout.BIN / "etcd"
ETCDCTL: Final = FOLDER / "etcdctl"
"""Statically linked, so that it also runs in a pod."""
COREDNS: Final = FOLDER / "coredns"
FORKED_REPLICA: Final = FOLDER / "forked-replica"
FIXTURES: Final = FOLDER / "etcd-fixtures"
"""The certificates of etcd's tests, at their paths below its folder `tests`."""

_SERVER_TESTS: Final = (
    "main",
    "util",
    "v3_auth",
    "v3_election",
    "v3_grpc",
    "v3_kv",
    "v3_lease",
    "v3_stm",
    "v3_watch",
    "v3election_grpc",
    "v3lock_grpc",
)
"""The test files of etcd's package `integration` that use its API. The others test its Raft, storage and members."""


def require(program: Path) -> Path:
    """Return the path of a program. Raises `AssertionError` if it is not built."""
    assert program.exists(), f"{program} is missing: python -m tests.etcd.support.programs"
    return program


def program_of(suite: suites.Suite) -> Path:
    """Return the path of the program that runs the tests of a suite."""
    return FOLDER / f"{suite.name}.test"


def build_etcdctl() -> None:
    """Build etcdctl."""
    _compile("build", "-o", str(ETCDCTL), "go.etcd.io/etcd/etcdctl/v3")


def build_servers() -> None:
    """Build etcd, and the program that starts a forked replica."""
    if build.find_outdated([steps.etcd()]):
        build.build([steps.etcd()], running=machine.instances())
    _compile("build", "-o", str(FORKED_REPLICA), "./etcd")


def build_kubernetes_tests() -> None:
    """Build Kubernetes' storage tests."""
    with _copy_of("go.etcd.io/etcd/server/v3") as (server, option):
        shutil.rmtree(server / "embed")
        shutil.copytree(MODULE / "embed", server / "embed")
        for suite in suites.KUBERNETES:
            _build_suite(suite, option)


def build_coredns() -> None:
    """Build a CoreDNS with the plugin for etcd, and the tests of the plugin."""
    _compile("build", "-o", str(COREDNS), "./coredns")
    _build_suite(suites.COREDNS)


def build_etcd_tests() -> None:
    """Build etcd's own tests."""
    _build_suite(suites.COMMON)
    with _copy_of(suites.ETCD_TESTS) as (tests, option):
        for folder in ("fixtures", "integration/fixtures-expired"):
            shutil.copytree(tests / folder, FIXTURES / folder, dirs_exist_ok=True)
        framework = tests / "framework/integration"
        (framework / "integration.go").unlink()
        shutil.copytree(MODULE / "_integration", framework, dirs_exist_ok=True)
        for file in (tests / "integration").glob("*_test.go"):
            if file.name.removesuffix("_test.go") not in _SERVER_TESTS:
                file.unlink()
        for suite in suites.INTEGRATION:
            _build_suite(suite, option)


@contextmanager
def _copy_of(module: str) -> Iterator[tuple[Path, str]]:
    """Yield a writable copy of a module, and the option with which Go uses the copy."""
    _go("mod", "download", module)
    with tempfile.TemporaryDirectory() as scratch:
        copy = Path(scratch, "module")
        run("cp", "--recursive", "--no-preserve=mode", _go("list", "-m", "-f={{.Dir}}", module).strip(), str(copy))
        for name in ("go.mod", "go.sum"):
            shutil.copy(MODULE / name, scratch)
        _go("mod", "edit", f"-replace={module}={copy}", f"{scratch}/go.mod")
        yield copy, f"-modfile={scratch}/go.mod"


def _build_suite(suite: suites.Suite, *options: str) -> None:
    _compile("test", "-c", "-vet=off", f"-tags={suite.tags}", *options, "-o", str(program_of(suite)), suite.package)


def _compile(command: str, *words: str) -> None:
    _go(command, *toolchain.GO_FLAGS, "-ldflags=-s -w", *words)


def _go(*words: str) -> str:
    environ = {**os.environ, "GOGC": "400", "CGO_ENABLED": "0"}
    return run(str(toolchain.go()), "-C", str(MODULE), *words, environ=environ, timeout_seconds=3600)


PARTS: Final = {
    "etcdctl": build_etcdctl,
    "servers": build_servers,
    "kubernetes": build_kubernetes_tests,
    "coredns": build_coredns,
    "etcd": build_etcd_tests,
}

if __name__ == "__main__":
    if not set(sys.argv[1:]) <= PARTS.keys():
        sys.exit(__doc__)
    for part in sys.argv[1:] or PARTS:
        PARTS[part]()
