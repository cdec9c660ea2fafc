"""The Go test suites."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

ETCD_TESTS: Final = "go.etcd.io/etcd/tests/v3"

_START_SERVER: Final = """
"$ETCD_PROGRAM" --data-dir="$PWD/data" >server.out 2>&1 &
until grep --silent "ready to serve client requests" server.out; do kill -0 $! || exit 1; sleep 0.05; done
"$@"
"""
_WITH_SERVER: Final = ("sh", "-c", _START_SERVER, "sh")
"""Runs a command with a server at etcd's default address."""


@dataclass(frozen=True)
class Suite:
    """The tests of one Go package.

    Attributes:
        name: the name of its program, and of its tables in `left_out.toml`.
        package: the import path.
        passes: the number of its tests that must pass, without subtests.
        skipped_subtests: the number of its subtests that skip themselves, whatever the server is.
        depends_on: for a test that needs the state which earlier tests leave in the process, the names of these.
        longest: tests that start first, because they would otherwise run alone at the end.
        tags: the build tags.
        wrapper: words to put before its program.
    """

    name: str
    package: str
    passes: int
    skipped_subtests: int = 0
    depends_on: Mapping[str, Sequence[str]] = field(default_factory=dict)
    longest: tuple[str, ...] = ()
    tags: str = ""
    wrapper: tuple[str, ...] = ()


_CACHER_DEPENDENCIES: Final = {
    "TestWatchListIsSynchronisedWhenNoEventsFromStoreReceived": ["TestWaitUntilWatchCacheFreshAndForceAllEvents"]
}
KUBERNETES: Final = (
    Suite("kubernetes-etcd3", "k8s.io/apiserver/pkg/storage/etcd3", 73),
    Suite(
        "kubernetes-cacher",
        "k8s.io/apiserver/pkg/storage/cacher",
        141,
        skipped_subtests=8,
        depends_on=_CACHER_DEPENDENCIES,
        longest=("TestConsistencyCheckerDigestMatches",),
    ),
)
NEWEST_KUBERNETES: Final = (
    Suite("newest-kubernetes-etcd3", "k8s.io/apiserver/pkg/storage/etcd3", 78, skipped_subtests=3),
    Suite("newest-kubernetes-cacher", "k8s.io/apiserver/pkg/storage/cacher", 112, depends_on=_CACHER_DEPENDENCIES),
)
"""The same packages, in the version of `go/newest.mod`."""
COREDNS: Final = Suite("coredns", "github.com/coredns/coredns/plugin/etcd", 8, tags="etcd", wrapper=_WITH_SERVER)
_CILIUM_STORE: Final = "github.com/cilium/cilium/pkg/kvstore"
_CILIUM_WRAPPER: Final = ("env", "INTEGRATION_TESTS=1", *_WITH_SERVER)
CILIUM: Final = (
    Suite("cilium", _CILIUM_STORE, 28, wrapper=_CILIUM_WRAPPER),
    Suite("cilium-store", f"{_CILIUM_STORE}/store", 19, wrapper=_CILIUM_WRAPPER),
    Suite("cilium-allocator", f"{_CILIUM_STORE}/allocator", 6, wrapper=_CILIUM_WRAPPER),
)
"""Cilium's tests of its client for etcd, in the version of `go/cilium.mod`."""
CLUSTER_MESH: Final = Suite("cluster-mesh", "./_clustermesh", 1)
KAMAJI: Final = Suite("kamaji", "./kamaji", 1)
"""Our own tests with the calls of these two programs. They connect by `go/login`."""
RESOLVER: Final = Suite("resolver", "./resolver", 1)
"""Our own test of clientv3's source of endpoints for gRPC."""
COMMON: Final = Suite("common", f"{ETCD_TESTS}/common", 62, tags="e2e")
INTEGRATION: Final = (
    Suite("clientv3", f"{ETCD_TESTS}/integration/clientv3", 67),
    Suite("clientv3-concurrency", f"{ETCD_TESTS}/integration/clientv3/concurrency", 10),
    Suite("clientv3-connectivity", f"{ETCD_TESTS}/integration/clientv3/connectivity", 20),
    Suite("clientv3-lease", f"{ETCD_TESTS}/integration/clientv3/lease", 63),
    Suite("clientv3-naming", f"{ETCD_TESTS}/integration/clientv3/naming", 6),
    Suite("clientv3-recipes", f"{ETCD_TESTS}/integration/clientv3/experimental/recipes", 20),
    Suite("server", f"{ETCD_TESTS}/integration", 99),
)
