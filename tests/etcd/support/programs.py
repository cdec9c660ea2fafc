"""Builds the Go programs of the judges into the user's cache.

    python -m tests.etcd.support.programs [PART ...]

The parts are etcdctl, servers, kubernetes, newest-kubernetes, coredns, kamaji, cilium, etcd and application.

No test of another project is changed. Only the package that starts its servers is replaced, in a copy of the module.
"""

import os
import shutil
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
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
ETCDUTL: Final = FOLDER / "etcdutl"
COREDNS: Final = FOLDER / "coredns"
FORKED_REPLICA: Final = FOLDER / "forked-replica"
APPLICATION: Final = FOLDER / "application"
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


@dataclass(frozen=True)
class _Versions:
    """A file with the versions of Go modules, and the Go that they need."""

    modfile: Path = MODULE / "go.mod"
    go: tuple[int, int] = toolchain.GO_VERSION


_TESTBED: Final = _Versions()
_NEWEST: Final = _Versions(MODULE / "newest.mod", toolchain.NEWEST_GO_VERSION)
_CILIUM: Final = _Versions(MODULE / "cilium.mod")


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
    """Build etcd, etcdutl, and the program that starts a forked replica."""
    if build.find_outdated([steps.etcd()]):
        build.build([steps.etcd()], running=machine.instances())
    _compile("build", "-o", str(ETCDUTL), "go.etcd.io/etcd/etcdutl/v3")
    _compile("build", "-o", str(FORKED_REPLICA), "./etcd")


def build_kubernetes_tests(chosen: Sequence[suites.Suite], versions: _Versions) -> None:
    """Build Kubernetes' storage tests."""
    with _copy_of("go.etcd.io/etcd/server/v3", versions) as (server, with_copy):
        shutil.rmtree(server / "embed")
        shutil.copytree(MODULE / "embed", server / "embed")
        for suite in chosen:
            _build_suite(suite, with_copy)


def build_coredns() -> None:
    """Build a CoreDNS with the plugin for etcd, and the tests of the plugin."""
    _compile("build", "-o", str(COREDNS), "./coredns")
    _build_suite(suites.COREDNS)


def build_cilium_tests() -> None:
    """Build Cilium's tests of its client for etcd, and our test of its set-up of users."""
    address = "-X=github.com/cilium/cilium/pkg/kvstore.etcdDummyAddress=http://127.0.0.1:2379"
    for suite in (*suites.CILIUM, suites.CLUSTER_MESH):
        _build_suite(suite, _CILIUM, link_flags=address)


def build_etcd_tests() -> None:
    """Build etcd's own tests, and ours of its client."""
    _build_suite(suites.RESOLVER)
    _build_suite(suites.COMMON)
    with _copy_of(suites.ETCD_TESTS, _TESTBED) as (tests, with_copy):
        for folder in ("fixtures", "integration/fixtures-expired"):
            shutil.copytree(tests / folder, FIXTURES / folder, dirs_exist_ok=True)
        framework = tests / "framework/integration"
        (framework / "integration.go").unlink()
        shutil.copytree(MODULE / "_integration", framework, dirs_exist_ok=True)
        for file in (tests / "integration").glob("*_test.go"):
            if file.name.removesuffix("_test.go") not in _SERVER_TESTS:
                file.unlink()
        for suite in suites.INTEGRATION:
            _build_suite(suite, with_copy)


@contextmanager
def _copy_of(module: str, versions: _Versions) -> Iterator[tuple[Path, _Versions]]:
    """Yield a writable copy of a module, and the versions with which Go uses the copy."""
    _go(versions, "mod", "download", module)
    original = _go(versions, "list", "-m", "-f={{.Dir}}", module).strip()
    with tempfile.TemporaryDirectory() as scratch:
        copy = Path(scratch, "module")
        run("cp", "--recursive", "--no-preserve=mode", original, str(copy))
        shutil.copy(versions.modfile.with_suffix(".sum"), scratch)
        with_copy = _Versions(Path(shutil.copy(versions.modfile, scratch)), versions.go)
        _go(with_copy, "mod", "edit", f"-replace={module}={copy}")
        yield copy, with_copy


def _build_suite(suite: suites.Suite, versions: _Versions = _TESTBED, *, link_flags: str = "") -> None:
    options = ("-c", "-vet=off", f"-tags={suite.tags}", "-o", str(program_of(suite)))
    _compile("test", *options, suite.package, versions=versions, link_flags=link_flags)


def _compile(command: str, *words: str, versions: _Versions = _TESTBED, link_flags: str = "") -> None:
    _go(versions, command, *toolchain.GO_FLAGS, f"-ldflags=-s -w {link_flags}", *words)


def _go(versions: _Versions, *words: str) -> str:
    environ = {**os.environ, "GOGC": "400", "CGO_ENABLED": "0", "GOFLAGS": f"-modfile={versions.modfile}"}
    return run(str(toolchain.go(versions.go)), "-C", str(MODULE), *words, environ=environ, timeout_seconds=3600)


PARTS: Final = {
    "etcdctl": build_etcdctl,
    "servers": build_servers,
    "kubernetes": lambda: build_kubernetes_tests(suites.KUBERNETES, _TESTBED),
    "newest-kubernetes": lambda: build_kubernetes_tests(suites.NEWEST_KUBERNETES, _NEWEST),
    "coredns": build_coredns,
    "kamaji": lambda: _build_suite(suites.KAMAJI),
    "cilium": build_cilium_tests,
    "etcd": build_etcd_tests,
    "application": lambda: _compile("build", "-o", str(APPLICATION), "./application"),
}

if __name__ == "__main__":
    if not set(sys.argv[1:]) <= PARTS.keys():
        sys.exit(__doc__)
    for part in sys.argv[1:] or PARTS:
        PARTS[part]()
