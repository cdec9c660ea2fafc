"""The stages of each target of the Makefile, with their budgets in seconds."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from tools.pipeline.stages import Pipeline, SideBySide, Stage, Testbed
from tools.project import DEFAULT_IMAGE, REPOSITORY

PYTHON: Final = ".venv/bin/python"
_LOCAL_SUITES: Final = ("tests/unit", "tests/property", "tests/integration")
_KUBERNETES_TESTS: Final = "tests/etcd/test_kubernetes.py"

VERSION_TESTS: Final = (
    "tests/integration/log/test_kafka.py",
    "tests/integration/log/test_kafka_fenced.py",
    "tests/integration/log/test_kafka_writer.py",
    "tests/system/chart/test_variants.py",
    "tests/system/operator/test_children.py",
    "tests/system/operator/test_clients.py",
    "tests/system/operator/test_crd_rules.py",
    "tests/system/operator/test_reconcile.py",
)
"""The tests that depend most on the versions of Kafka and of the API server."""

WAITING_SYSTEM_TESTS: Final = tuple(
    f"tests/system/operator/test_{name}.py" for name in ("lost_revisions", "move", "namespaces", "outages", "process")
)
"""The system tests that mostly wait, for leases and deadlines. They run beside the end-to-end tests."""

REPLICA_SYSTEM_TESTS: Final = ("tests/system/kafka", "tests/system/replica")
"""The system tests without an operator. They fill the lane that would otherwise end first."""

COMPILED_TESTS: Final = tuple(
    f"tests/unit/{name}" for name in ("aio", "core", "etcd_api", "grpc_server", "http_api", "peers", "replication")
)
"""The quick tests of the modules that mypyc compiles. Only compiled code checks types at run time."""


@dataclass(frozen=True, slots=True)
class Options:
    """The user's settings.

    Attributes:
        arguments: Further arguments of pytest, or of the benchmarks or the chaos run.
        image: The product's image.
        keep: Leave the testbeds running.
    """

    arguments: Sequence[str]
    image: str
    keep: bool

    def testbed(self, name: str, *, nodes: int = 0, brokers: int = 1, hosts: int = 0, storage: str = "etcd") -> Testbed:
        """Return a testbed with these settings."""
        return Testbed(name, nodes, brokers, hosts, self.image, self.keep, storage)

    def pytest(self, name: str, budget_seconds: float, *words: str) -> Stage:
        """Return a stage that runs pytest."""
        return _python(name, budget_seconds, "pytest", *words, *self.arguments)


def _make(target: str, budget_seconds: float, *variables: str) -> Stage:
    return Stage(target, ("make", target, *variables), budget_seconds)


def _python(name: str, budget_seconds: float, module: str, *words: str) -> Stage:
    return Stage(name, (PYTHON, "-m", module, *words), budget_seconds)


def _compiled(stage: Stage) -> Stage:
    """Return the stage with the compiled replica in the process of the tests."""
    return replace(stage, command=("env", f"PYTHONPATH={REPOSITORY}/build/compiled", *stage.command))


def _with_broker(stage: Stage) -> Stage:
    return replace(stage, command=(PYTHON, "-m", "tests.support.log.kafka_broker", *stage.command))


# --- downloads and builds. A testbed can't reach the registries, so they come first. ---------------------------------

_VENV: Final = _make("venv", 60)
_COMPILE: Final = _make("compiled", 240)
_BUILD: Final = _make("testbed-build", 600)
_BUILD_WITH_IMAGE: Final = Stage("testbed and image", ("tools/testbed/testbed", "build", "--helm", "--image"), 840)
_BROKER_IMAGE: Final = _python("broker image", 90, "tests.getting_started.broker_image")
_RELEASE_IMAGES: Final = _python("release images", 90, "tests.upgrade.images")
_CHAOS_PROGRAMS: Final = _python("chaos programs", 180, "tests.chaos", "prepare")
_GITOPS: Final = _python("gitops", 90, "tests.system.operator.gitops")
_SYSTEM_PROGRAMS: Final = (
    _GITOPS,
    _python("promtool", 60, "tests.support.cluster.promtool"),
    Stage("sslscan", ("tools/install-debian-packages", "sslscan"), 60),
)
_BENCH_PROGRAMS: Final = _python("bench prepare", 600, "tests.bench", "prepare")
_RECIPE_PROGRAMS: Final = _python("recipe programs", 180, "tests.recipes.programs")
_S3_SERVER: Final = _python("S3 server", 60, "tests.support.s3_server")
_ETCDCTL: Final = _python("etcdctl", 90, "tests.etcd.support.programs", "etcdctl")
_ETCD_PROGRAMS: Final = (
    _ETCDCTL,
    _python("etcd programs", 360, "tests.etcd.support.programs", "servers", "kubernetes", "coredns"),
    _python("etcd client programs", 180, "tests.etcd.clients.programs"),
)
_ETCD_SUITES: Final = _python("etcd suites", 480, "tests.etcd.support.programs", "etcd", "newest-kubernetes")
_CONTROL_PLANE_PROGRAMS: Final = (
    _python("API server image", 30, "tools.api_server_image"),
    _python("API server load", 60, "tests.control_plane.programs", "load"),
)


def _build_with_image(options: Options) -> list[Stage]:
    """Return the stages that build the testbed and the image. The user's name for the image needs a second stage."""
    return [_COMPILE, _BUILD_WITH_IMAGE, *([] if options.image == DEFAULT_IMAGE else [_make("image", 60)])]


def _prepare(options: Options) -> Pipeline:
    images = (*_build_with_image(options), _BROKER_IMAGE, _RELEASE_IMAGES)
    servers = (*_ETCD_PROGRAMS, *_CONTROL_PLANE_PROGRAMS, _S3_SERVER)
    programs = (_RECIPE_PROGRAMS, *_SYSTEM_PROGRAMS, _CHAOS_PROGRAMS, *servers)
    return [_VENV, _BUILD, SideBySide([images, programs])]


# --- suites ----------------------------------------------------------------------------------------------------------


def _getting_started(options: Options) -> list[Stage]:
    # The commands of docs/getting-started.md install the operator and a broker themselves: they need an empty cluster.
    testbed = options.testbed("empty", nodes=2, brokers=0)
    return testbed.around(options.pytest("getting started", 240, "tests/getting_started"))


def _begin_upgrade(options: Options, *, with_slow: bool) -> list[Stage]:
    """Return the upgrade tests that may run beside other suites. They leave their testbed to `_finish_upgrade`."""
    shared = ("-m", "not exclusive" if with_slow else "not slow and not exclusive")
    processes = options.pytest("upgrade processes", 240, "tests/upgrade/processes", "-n", "2", *shared)
    cluster = options.pytest("upgrade cluster", 600 if with_slow else 300, "tests/upgrade/cluster", *shared)
    testbed = options.testbed("upgrade", nodes=1)
    return [_with_broker(processes), *testbed.start(), testbed.inside(cluster)]


def _finish_upgrade(options: Options) -> list[Stage]:
    exclusive = options.pytest("upgrade exclusive", 120, "tests/upgrade/cluster", "-m", "exclusive")
    testbed = options.testbed("upgrade", nodes=1)
    return [testbed.inside(exclusive), *testbed.stop()]


def _test_upgrade(options: Options) -> Pipeline:
    builds = (_VENV, *_build_with_image(options), _RELEASE_IMAGES)
    return [*builds, *_begin_upgrade(options, with_slow=True), *_finish_upgrade(options)]


def _chaos(options: Options, *stages: Stage) -> list[Stage]:
    return options.testbed("chaos", brokers=3, hosts=4).around(*stages)


def _etcd_kubernetes(options: Options) -> Stage:
    """Return Kubernetes' storage tests. Some wait only a fraction of a second, so they must run alone."""
    return options.pytest("etcd kubernetes", 180, _KUBERNETES_TESTS, "-m", "not slow")


def _etcd_clients(options: Options) -> Stage:
    """Return the other judges of etcd's API that CI runs. They have generous deadlines."""
    return options.pytest("etcd clients", 420, "tests/etcd", f"--ignore={_KUBERNETES_TESTS}", "-m", "not slow")


def _test_etcd(options: Options) -> Pipeline:
    return [_VENV, _COMPILE, *_ETCD_PROGRAMS, _ETCD_SUITES, options.pytest("etcd", 2000, "tests/etcd")]


def _control_plane_smoke(options: Options) -> list[Stage]:
    smoke = options.pytest("control plane", 180, "tests/control_plane", "-m", "not slow")
    return options.testbed("smoke", nodes=1, brokers=3).around(smoke)


def _control_plane_long(options: Options) -> Pipeline:
    """Return the long tests of a control plane on a store. The conformance tests also run on etcd, for comparison."""
    conformance = [
        options.testbed(f"conform{storage}", nodes=2, storage=storage).around(
            options.pytest(f"conformance on {storage}", 1200, "tests/control_plane/test_conformance.py")
        )
        for storage in ("etcd", "store")
    ]
    move = options.pytest("control plane move", 180, "tests/control_plane/test_move.py")
    faults = options.pytest("control plane faults", 1500, "tests/control_plane/test_faults.py", "--capture=no")
    disaster = options.pytest("control plane disaster", 300, "tests/control_plane/test_disaster.py")
    losses = options.pytest("control plane lost writes", 240, "tests/control_plane/test_lost_writes.py")
    e2e = options.pytest("e2e on store", 1800, "tests/e2e")
    return [
        _python("conformance program", 900, "tests.control_plane.programs", "conformance"),
        *options.testbed("move", nodes=1, brokers=3).around(move),
        SideBySide(conformance),
        *options.testbed("faults", nodes=1, storage="store").around(faults),
        *options.testbed("losses", storage="store").around(losses),
        *options.testbed("disaster", nodes=1).around(disaster),
        *options.testbed("onstore", nodes=3, storage="store").around(e2e),
    ]


def _test_kubernetes(options: Options) -> Pipeline:
    builds = (_VENV, *_build_with_image(options), _ETCDCTL, *_CONTROL_PLANE_PROGRAMS, _S3_SERVER)
    return [*builds, *_control_plane_smoke(options), *_control_plane_long(options)]


def _test(_: Options) -> Pipeline:
    budgets = {"format-check": 10, "lint": 10, "layers": 10, "types": 90, "fuzz-short": 45}
    budgets |= {"unit": 120, "property": 120, "integration": 300}
    return [_VENV, *(_make(target, budget_seconds) for target, budget_seconds in budgets.items())]


def _stages_without_cluster(options: Options) -> list[Stage]:
    """Return the stages of `test-rest` that need no cluster."""
    return [
        _python("generate", 30, "tools.generate", "--fail-if-changed"),
        _make("workflows", 60),
        _compiled(options.pytest("compiled unit", 60, *COMPILED_TESTS, "-n", "2")),
        _compiled(_with_broker(options.pytest("slow", 90, "tests/integration", "-m", "slow", "-n", "2"))),
        _compiled(_make("recipes", 120)),
        _compiled(_make("console", 60)),
    ]


def _test_rest(options: Options) -> Pipeline:
    """Return all tests that `make test` leaves out, except those of `make test-long`.

    Suites that mostly wait run side by side, in two lanes, because CI has two processors. Each has its own testbed, so
    its faults reach no other suite. Tests that measure time (the marker `exclusive`), Kubernetes' storage tests, the
    control plane on a store and the chaos run have the machine to themselves.
    """
    shared = ("-m", "not slow and not exclusive")
    e2e_testbed = options.testbed("test", nodes=3)
    e2e = e2e_testbed.inside(options.pytest("e2e", 600, "tests/e2e", *shared))
    # The test with the marker `last` searches the output of its own session for secrets, so both sessions run it.
    e2e_alone = ("-m", "not slow and (exclusive or last)")
    e2e_exclusive = e2e_testbed.inside(options.pytest("e2e exclusive", 120, "tests/e2e", *e2e_alone))
    waiting = options.pytest("system waiting", 360, *WAITING_SYSTEM_TESTS, *shared)
    beside_e2e = [*options.testbed("waiting").around(waiting), _etcd_clients(options)]

    system_testbed = options.testbed("system")
    elsewhere = (f"--ignore={path}" for path in (*WAITING_SYSTEM_TESTS, *REPLICA_SYSTEM_TESTS))
    system = system_testbed.inside(options.pytest("system", 600, "tests/system", *elsewhere, *shared))
    system_exclusive = system_testbed.inside(options.pytest("system exclusive", 120, "tests/system", "-m", "exclusive"))
    replica = options.testbed("replica").around(options.pytest("system replica", 420, *REPLICA_SYSTEM_TESTS, *shared))
    beside_system = [*replica, *_getting_started(options), *_begin_upgrade(options, with_slow=False)]
    return [
        *_prepare(options),
        *_stages_without_cluster(options),
        _etcd_kubernetes(options),
        SideBySide([[*e2e_testbed.start(), e2e], beside_e2e]),
        e2e_exclusive,
        *e2e_testbed.stop(),
        SideBySide([[*system_testbed.start(), system], beside_system]),
        system_exclusive,
        *system_testbed.stop(),
        *_finish_upgrade(options),
        *_control_plane_smoke(options),
        *_chaos(options, options.pytest("chaos", 480, "tests/chaos", "-m", "not slow")),
    ]


def _test_long(options: Options) -> Pipeline:
    return [
        _VENV,
        _CHAOS_PROGRAMS,
        *_build_with_image(options),
        *_ETCD_PROGRAMS,
        _ETCD_SUITES,
        *_CONTROL_PLANE_PROGRAMS,
        _S3_SERVER,
        *_SYSTEM_PROGRAMS,
        _make("models", 180),
        _compiled(_with_broker(options.pytest("all compiled", 600, *_LOCAL_SUITES, "-n", "2", "--dist", "loadfile"))),
        options.pytest("etcd slow", 1500, "tests/etcd", "-m", "slow"),
        *options.testbed("test", nodes=3).around(options.pytest("e2e slow", 1800, "tests/e2e", "-m", "slow or last")),
        *options.testbed("system").around(options.pytest("system slow", 900, "tests/system", "-m", "slow")),
        _make("test-upgrade", 1200),
        *_control_plane_long(options),
        _make("demo", 180),
        _make("demo-undo", 60),
        _make("demo-kubernetes", 180),
        replace(_make("demo-down", 30), cleans_up="demo"),
        _make("verify-testbed", 1200),
        _make("test-versions", 2400),
        *_chaos(options, options.pytest("chaos slow", 600, "tests/chaos", "-m", "slow"), _chaos_run(())),
        _make("fuzz", 2000),
    ]


def _chaos_run(arguments: Sequence[str]) -> Stage:
    """Return a run of all nemeses for half an hour, or for the duration in `arguments`."""
    return _python("all nemeses", 2700, "tests.chaos", "run", "--seconds", "1800", *arguments)


def _bench_run(options: Options) -> Stage:
    return _python("bench run", 7200, "tests.bench", "run", *options.arguments)


def _bench(options: Options) -> Pipeline:
    # Some benchmarks keep three copies of the data, so they need three brokers.
    benchmarks = options.testbed("bench", brokers=3).around(_bench_run(options))
    return [_VENV, _COMPILE, _BENCH_PROGRAMS, _BUILD, *benchmarks]


TARGETS: Final[Mapping[str, Callable[[Options], Pipeline]]] = {
    "test": _test,
    "test-rest": _test_rest,
    "test-long": _test_long,
    "test-etcd": _test_etcd,
    "test-kubernetes": _test_kubernetes,
    "test-upgrade": _test_upgrade,
    "system": lambda options: [
        _VENV,
        *_SYSTEM_PROGRAMS,
        _BUILD,
        *options.testbed("system").around(options.pytest("system", 1500, "tests/system")),
    ],
    "e2e": lambda options: [
        _VENV,
        *_build_with_image(options),
        _ETCDCTL,
        _S3_SERVER,
        *options.testbed("test", nodes=3).around(options.pytest("e2e", 1500, "tests/e2e")),
    ],
    "getting-started": lambda options: [_VENV, *_build_with_image(options), _BROKER_IMAGE, *_getting_started(options)],
    "test-versions": lambda options: [
        _VENV,
        _GITOPS,
        _BUILD,
        *options.testbed("versions").around(options.pytest("versions", 600, *VERSION_TESTS)),
    ],
    "chaos": lambda options: [
        _VENV,
        _COMPILE,
        _CHAOS_PROGRAMS,
        _BUILD,
        *_chaos(options, _chaos_run(options.arguments)),
    ],
    "bench": _bench,
}


# --- on the user's own cluster ---------------------------------------------------------------------------------------


def _without_faults(options: Options, suite: str) -> Stage:
    """Return a suite without the tests that break brokers or need the testbed's users."""
    return options.pytest(suite, 1200, f"tests/{suite}", "-m", "not faults and not secured")


OWN_CLUSTER_TARGETS: Final[Mapping[str, Callable[[Options], Pipeline]]] = {
    "test-rest": lambda options: [
        _VENV,
        _COMPILE,
        _S3_SERVER,
        *_stages_without_cluster(options),
        *_SYSTEM_PROGRAMS,
        _ETCDCTL,
        _without_faults(options, "system"),
        _without_faults(options, "e2e"),
    ],
    "system": lambda options: [_VENV, *_SYSTEM_PROGRAMS, _without_faults(options, "system")],
    "e2e": lambda options: [_VENV, _ETCDCTL, _S3_SERVER, _without_faults(options, "e2e")],
    "bench": lambda options: [_VENV, _COMPILE, _BENCH_PROGRAMS, _bench_run(options)],
}
"""The targets that can run without a testbed."""
