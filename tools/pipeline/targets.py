"""The stages of each target of the Makefile, with their budgets in seconds. `long_targets` has `make test-long`."""

import os
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final

from tools.pipeline import builds, counts, suites
from tools.pipeline.long_targets import list_control_plane_stages
from tools.pipeline.stages import Options, Pipeline, SideBySide, Stage, make, python

_SHARED: Final = ("-m", "not slow and not exclusive")
_KUBERNETES_TESTS: Final = "tests/etcd/test_kubernetes.py"
_ON_ALL_PROCESSORS: Final = ("-n", "auto", "--maxprocesses", "4", "--dist", "loadfile")
_TYPES: Final = make("types", 150, "MYPY_CACHE_DIR=build/mypy")  # the compiler beside it uses the default folder
_TYPES_AND_FUZZING: Final = (_TYPES, suites.uncompiled(make("fuzz-short", 150)))
_GENERATE: Final = python("generate", 60, "tools.generate", "--fail-if-changed")

STORE_TESTS: Final = (
    "tests/integration/log/test_kafka.py",
    *(f"tests/integration/replica/test_{name}.py" for name in ("failover", "read_only", "start_from_peer")),
)
"""The tests of a store on a real Kafka that `make test` runs. `make test-rest` has the other integration tests."""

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


def _source_tests(options: Options, name: str, budget_seconds: float, *words: str) -> Stage:
    """Return a stage that tests the uncompiled sources, without the tests marked `slow`."""
    return suites.uncompiled(options.pytest(name, budget_seconds, *words, "-m", "not slow"))


def _integration_tests(options: Options, name: str, budget_seconds: float, *words: str) -> Stage:
    # These tests mostly wait. But on one processor, parallel tests make replicas miss their deadlines.
    processors = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()
    workers = ("-n", "0" if processors == 1 else "3", "--dist", "loadfile")
    return suites.with_broker(_source_tests(options, name, budget_seconds, *words, *workers))


def _test(options: Options) -> Pipeline:
    """Return the checks and tests for a newcomer: 8 minutes at most with empty caches, and without root or Go."""
    output = ("--quiet", *counts.PYTEST_OPTIONS)
    unit = _source_tests(options, "unit", 260, "tests/unit", *_ON_ALL_PROCESSORS, *output)
    store = _integration_tests(options, "store on Kafka", 70, *STORE_TESTS, *output)
    checks = (make(target, 10) for target in ("format-check", "lint", "layers"))
    return [builds.VENV, *checks, unit, builds.KAFKA, store]


def _other_integration_tests(options: Options) -> Stage:
    ignored = (f"--ignore={path}" for path in STORE_TESTS)
    return _integration_tests(options, "integration", 400, "tests/integration", *ignored)


def _simulator_tests(options: Options) -> Stage:
    """Return the tests of whole replicas in virtual time. They need `CHECKERS`."""
    return _source_tests(options, "simulator", 1200, "tests/simulation", "-n", "2", "--timeout=1800")


def _property_tests(options: Options) -> Stage:
    return _source_tests(options, "property", 600, "tests/property", *_ON_ALL_PROCESSORS)


def _compiled_unit_tests(options: Options) -> Stage:
    return suites.compiled(options.pytest("compiled unit", 90, *COMPILED_TESTS, "-n", "2"))


def _newest_python_tests(options: Options) -> Stage:
    words = (*NEWEST_PYTHON_TESTS, "-m", "not slow", "-n", "3", "--dist", "loadfile")
    return suites.on_newest_python(options.pytest("newest Python", 80, *words))


def _local_suites(options: Options) -> list[Stage]:
    """Return the suites of `test-rest` that need no cluster."""
    slow = suites.with_broker(options.pytest("slow", 160, "tests/integration", "-m", "slow", "-n", "2"))
    compiled = [suites.compiled(stage) for stage in (slow, make("recipes", 60), make("console", 60))]
    return [_compiled_unit_tests(options), *compiled, _newest_python_tests(options)]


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

    Kubernetes' storage tests and the control plane on a store have short deadlines, so they run alone. Only the
    low-priority compiler runs beside the integration tests. The chaos run leaves a processor idle for the models.
    """
    chaos = suites.list_chaos_stages(options, options.pytest("chaos", 330, "tests/chaos", "-m", "not slow"))
    with_apt = [
        builds.TESTBED,
        builds.SSLSCAN,
        builds.WRK,
        builds.AGE,
        builds.PROMTOOL,
        builds.RECIPE_PROGRAMS,
        make("workflows", 60),
    ]
    others = [builds.S3_SERVER, builds.GITOPS, builds.NEWEST_VENV]
    integration = replace(_other_integration_tests(options), after=(with_apt[-1].name, others[-1].name))
    compiler = replace(builds.COMPILED, budget_seconds=700)
    next_builds = [*builds.list_image_builds(options), builds.NEWEST_RELEASE_IMAGE, builds.CHECKERS, builds.ETCDCTL]
    return [
        builds.VENV,
        SideBySide([with_apt, others, [*_TYPES_AND_FUZZING, integration]], background=[compiler]),
        _GENERATE,
        SideBySide([_local_suites(options)], background=[*next_builds, _property_tests(options)]),
        *_waiting_suites(options),
        options.pytest("etcd kubernetes", 120, _KUBERNETES_TESTS, "-m", "not slow"),
        *_control_plane_smoke(options),
        SideBySide([chaos], background=[python("models", 300, "tests.models", "except", suites.LARGEST_MODEL)]),
    ]


def _waiting_suites(options: Options) -> Pipeline:
    """Return the suites that mostly wait, in two lanes, and then their tests that measure time (`exclusive`).

    Only the first lane starts pods, which takes both processors for some seconds. The lanes share no testbed, so no
    fault reaches another suite. The background builds the images and programs of the later stages,
    and then runs the simulator.
    """
    system_testbed = options.testbed("system")
    processes = options.pytest("upgrade processes", 150, "tests/upgrade/processes", "-n", "2", "-m", "not slow")
    upgrade = options.pytest("upgrade cluster", 240, "tests/upgrade/cluster", "-m", "not slow")
    e2e = options.pytest("e2e", 720, "tests/e2e", "-m", "not slow")
    clients = options.pytest("etcd clients", 360, "tests/etcd", f"--ignore={_KUBERNETES_TESTS}", "-m", "not slow")
    with_pods = [
        *options.testbed("upgrade", nodes=1).around(upgrade),
        *_after(builds.BROKER_IMAGE, *_getting_started(options)),
        *options.testbed("test", nodes=3).around(e2e),
        *_after(builds.ETCD_PROGRAMS[-1], clients),
    ]
    system = system_testbed.inside(options.pytest("system", 1000, "tests/system", *_SHARED))
    without_pods = [suites.with_broker(processes), *system_testbed.start(), system]
    programs = (build for build in builds.ETCD_PROGRAMS if build != builds.ETCDCTL)
    next_builds = [builds.BROKER_IMAGE, *programs, builds.CONTROL_PLANE_IMAGES, builds.CHAOS_PROGRAMS]
    return [
        SideBySide([with_pods, without_pods], background=[*next_builds, _simulator_tests(options)]),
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
        builds.MOVE_PROGRAMS,
        *options.testbed("test", nodes=3).around(options.pytest("e2e", 7100, "tests/e2e")),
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
    "bench-operator": lambda options: [
        builds.VENV,
        builds.TESTBED,
        *options.testbed("operator").around(
            python("operator run", 1800, "tests.bench.operator", "run", *options.arguments)
        ),
    ],
    "bench-autoscaling": lambda options: [
        *builds.list_cluster_builds(options),
        builds.WRK,
        builds.ETCD_READER,
        builds.ETCD_APPLICATION,
        builds.ETCD_PROGRAMS[-1],
        *options.testbed("scaling", nodes=2).around(
            options.pytest("autoscaling", 2700, "tests/e2e/measure_autoscaling.py", "--capture=no")
        ),
    ],
    "bench-move": lambda options: [
        *builds.list_cluster_builds(options),
        *options.testbed("pause", nodes=2).around(
            options.pytest("pause of writes", 900, "tests/e2e/measure_move.py", "--capture=no")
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
        _GENERATE,
        make("workflows", 60),
        make("models", 180),
        *_TYPES_AND_FUZZING,
        builds.CHECKERS,
        _simulator_tests(options),
        _property_tests(options),
        _other_integration_tests(options),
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
