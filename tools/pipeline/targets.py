"""The stages of each target of the Makefile, with their budgets in seconds. `long_targets` has `make test-long`."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final

from tools.pipeline import builds, suites
from tools.pipeline.long_targets import list_control_plane_stages
from tools.pipeline.stages import Options, Pipeline, SideBySide, Stage, make, python

_SHARED: Final = ("-m", "not slow and not exclusive")
_KUBERNETES_TESTS: Final = "tests/etcd/test_kubernetes.py"
_LARGEST_MODEL: Final = "Completeness"
_GENERATE: Final = python("generate", 60, "tools.generate", "--fail-if-changed")  # may wait for the testbed's helm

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

COMPILED_TESTS: Final = (
    *(
        f"tests/unit/{name}"
        for name in ("aio", "core", "etcd_api", "grpc_server", "http_api", "log/kafka", "peers", "replication")
    ),
    "tests/property/test_digests.py",
)
"""The quick tests of the modules that mypyc compiles. Only compiled code checks types at run time."""

NEWEST_PYTHON_TESTS: Final = (
    "tests/integration/tls",
    *(f"tests/integration/cli/test_{name}.py" for name in ("commands", "quick_get")),
    *(f"tests/integration/client/test_{name}.py" for name in ("blocking", "closing", "forks", "requests")),
    "tests/integration/test_oauth_tokens.py",
    *(f"tests/unit/{name}" for name in ("cli", "client", "inputs")),
)
"""The tests of TLS, the clients and the command that depend most on Python's version. `make test-long` has the rest."""


def _test(_: Options) -> Pipeline:
    """Return the checks and tests that need no root. Downloads, builds and mypy run beside them at low priority."""
    simulation = replace(make("test-simulator", 120), after=(builds.CHECKERS.name,))
    tests = [make("unit", 170), make("property", 150), make("fuzz-short", 80), make("integration", 360), simulation]
    background = [builds.KAFKA, builds.CHECKERS, make("types", 240)]
    checks = (make(target, 10) for target in ("format-check", "lint", "layers"))
    return [builds.VENV, *checks, SideBySide([tests], background)]


def _compiled_unit_tests(options: Options) -> Stage:
    return suites.compiled(options.pytest("compiled unit", 90, *COMPILED_TESTS, "-n", "2"))


def _newest_python_tests(options: Options) -> Stage:
    words = (*NEWEST_PYTHON_TESTS, "-m", "not slow", "-n", "3", "--dist", "loadfile")
    return suites.on_newest_python(options.pytest("newest Python", 80, *words))


def _local_suites(options: Options) -> list[Stage]:
    """Return the suites of `test-rest` that need no cluster."""
    slow = suites.with_broker(options.pytest("slow", 110, "tests/integration", "-m", "slow", "-n", "2"))
    compiled = [suites.compiled(stage) for stage in (slow, make("recipes", 60), make("console", 60))]
    return [*compiled, _newest_python_tests(options)]


def _getting_started(options: Options) -> list[Stage]:
    # The commands of docs/getting-started.md install the operator and a broker themselves: they need an empty cluster.
    testbed = options.testbed("empty", nodes=2, brokers=0)
    return testbed.around(options.pytest("getting started", 150, "tests/getting_started"))


def _control_plane_smoke(options: Options) -> list[Stage]:
    smoke = options.pytest("control plane", 120, "tests/control_plane", "-m", "not slow")
    return options.testbed("smoke", nodes=1, brokers=3).around(smoke)


def _after(build: Stage, *stages: Stage) -> list[Stage]:
    """Return stages that begin when a build in another lane has ended."""
    return [replace(stages[0], after=(build.name,)), *stages[1:]]


def _test_rest(options: Options) -> Pipeline:
    """Return all tests that `make test` leaves out, except those of `make test-long`.

    Kubernetes' storage tests and the control plane on a store have short deadlines, so they run alone. The chaos run
    leaves a processor idle, on which the models are checked. The largest one does not fit there.
    """
    chaos = suites.list_chaos_stages(options, options.pytest("chaos", 330, "tests/chaos", "-m", "not slow"))
    with_compiler = [builds.COMPILED, _compiled_unit_tests(options), _GENERATE]
    with_apt = [
        builds.TESTBED,
        builds.SSLSCAN,
        builds.WRK,
        builds.AGE,
        builds.PROMTOOL,
        builds.RECIPE_PROGRAMS,
        make("workflows", 60),
    ]
    return [
        builds.VENV,
        SideBySide([with_compiler, with_apt, [builds.S3_SERVER, builds.GITOPS, builds.NEWEST_VENV]]),
        SideBySide([_local_suites(options)], background=builds.list_image_builds(options)),
        *_waiting_suites(options),
        options.pytest("etcd kubernetes", 120, _KUBERNETES_TESTS, "-m", "not slow"),
        *_control_plane_smoke(options),
        SideBySide([chaos], background=[python("models", 300, "tests.models", "except", _LARGEST_MODEL)]),
    ]


def _waiting_suites(options: Options) -> Pipeline:
    """Return the suites that mostly wait, in two lanes, and then their tests that measure time (`exclusive`).

    Only the first lane starts pods, which takes both processors for some seconds. The lanes share no testbed, so no
    fault reaches another suite. The background builds the images and programs of the later stages,
    and checks the largest model.
    """
    system_testbed = options.testbed("system")
    processes = options.pytest("upgrade processes", 150, "tests/upgrade/processes", "-n", "2", "-m", "not slow")
    upgrade = options.pytest("upgrade cluster", 240, "tests/upgrade/cluster", "-m", "not slow")
    e2e = options.pytest("e2e", 720, "tests/e2e", "-m", "not slow")
    clients = options.pytest("etcd clients", 360, "tests/etcd", f"--ignore={_KUBERNETES_TESTS}", "-m", "not slow")
    with_pods = [
        *_after(builds.NEWEST_RELEASE_IMAGE, *options.testbed("upgrade", nodes=1).around(upgrade)),
        *_after(builds.BROKER_IMAGE, *_getting_started(options)),
        *_after(builds.ETCDCTL, *options.testbed("test", nodes=3).around(e2e)),
        *_after(builds.ETCD_PROGRAMS[-1], clients),
    ]
    system = system_testbed.inside(options.pytest("system", 1000, "tests/system", *_SHARED))
    without_pods = [suites.with_broker(processes), *system_testbed.start(), system]
    images = (builds.NEWEST_RELEASE_IMAGE, builds.BROKER_IMAGE)
    model = python("largest model", 600, "tests.models", "only", _LARGEST_MODEL)
    background = [*images, *builds.ETCD_PROGRAMS, builds.CONTROL_PLANE_IMAGES, builds.CHAOS_PROGRAMS, model]
    return [
        SideBySide([with_pods, without_pods], background),
        system_testbed.inside(options.pytest("system exclusive", 150, "tests/system", "-m", "exclusive")),
        *system_testbed.stop(),
    ]


def _test_kubernetes(options: Options) -> Pipeline:
    long = list_control_plane_stages(options)
    needs = dict.fromkeys(build for stage in long for build in stage.builds)
    return [*needs, *_control_plane_smoke(options), *(part for stage in long for part in stage.tests)]


def _bench_run(options: Options) -> Stage:
    return python("bench run", 7200, "tests.bench", "run", *options.arguments)


def _bench(options: Options) -> Pipeline:
    # Some benchmarks keep three copies of the data, so they need three brokers. One cuts off a replica's host.
    benchmarks = options.testbed("bench", brokers=3, hosts=3).around(_bench_run(options))
    return [builds.VENV, builds.COMPILED, builds.BENCH_PROGRAMS, builds.TESTBED, *benchmarks]


TARGETS: Final[Mapping[str, Callable[[Options], Pipeline]]] = {
    "test": _test,
    "test-rest": _test_rest,
    "newest-python": lambda options: [builds.VENV, builds.NEWEST_VENV, _newest_python_tests(options)],
    "test-etcd": lambda options: [
        builds.VENV,
        builds.COMPILED,
        *builds.ETCD_PROGRAMS,
        builds.ETCD_SUITES,
        options.pytest("etcd", 2000, "tests/etcd"),
    ],
    "test-kubernetes": _test_kubernetes,
    "test-upgrade": lambda options: [
        *builds.list_cluster_builds(options),
        builds.RELEASE_IMAGES,
        *suites.list_all_upgrade_tests(options),
    ],
    "system": lambda options: [
        builds.VENV,
        *builds.SYSTEM_PROGRAMS,
        builds.TESTBED,
        *options.testbed("system").around(options.pytest("system", 1500, "tests/system")),
    ],
    "e2e": lambda options: [
        *builds.list_cluster_builds(options),
        builds.ETCDCTL,
        builds.S3_SERVER,
        builds.WRK,
        *options.testbed("test", nodes=3).around(options.pytest("e2e", 4700, "tests/e2e")),
    ],
    "getting-started": lambda options: [
        *builds.list_cluster_builds(options),
        builds.BROKER_IMAGE,
        *_getting_started(options),
    ],
    "test-versions": lambda options: [
        builds.VENV,
        builds.GITOPS,
        builds.TESTBED,
        *options.testbed("versions").around(options.pytest("versions", 600, *VERSION_TESTS)),
    ],
    "chaos": lambda options: [
        builds.VENV,
        builds.COMPILED,
        builds.CHAOS_PROGRAMS,
        builds.TESTBED,
        *suites.list_chaos_stages(options, suites.run_all_nemeses(options.arguments)),
    ],
    "bench": _bench,
    "bench-autoscaling": lambda options: [
        *builds.list_cluster_builds(options),
        builds.WRK,
        builds.ETCD_READER,
        *options.testbed("scaling", nodes=2).around(
            options.pytest("autoscaling", 2700, "tests/e2e/measure_autoscaling.py", "--capture=no")
        ),
    ],
}


# --- on the user's own cluster ---------------------------------------------------------------------------------------


def _without_faults(options: Options, suite: str) -> Stage:
    """Return a suite without the tests that break brokers or need the testbed's users."""
    return options.pytest(suite, 1200, f"tests/{suite}", "-m", "not faults and not secured")


OWN_CLUSTER_TARGETS: Final[Mapping[str, Callable[[Options], Pipeline]]] = {
    "test-rest": lambda options: [
        builds.VENV,
        builds.COMPILED,
        builds.S3_SERVER,
        builds.NEWEST_VENV,
        _compiled_unit_tests(options),
        _GENERATE,
        make("workflows", 60),
        make("models", 180),
        *_local_suites(options),
        *builds.SYSTEM_PROGRAMS,
        builds.ETCDCTL,
        _without_faults(options, "system"),
        _without_faults(options, "e2e"),
    ],
    "system": lambda options: [builds.VENV, *builds.SYSTEM_PROGRAMS, _without_faults(options, "system")],
    "e2e": lambda options: [builds.VENV, builds.ETCDCTL, builds.S3_SERVER, _without_faults(options, "e2e")],
    "bench": lambda options: [builds.VENV, builds.COMPILED, builds.BENCH_PROGRAMS, _bench_run(options)],
}
"""The targets that can run without a testbed."""
