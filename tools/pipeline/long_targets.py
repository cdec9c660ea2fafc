"""The stages of `make test-long`. Only `oldest` and `newest` share a testbed, so other stages can run at once."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from tools.pipeline import builds, suites
from tools.pipeline.long_run import LongStage
from tools.pipeline.stages import Options, SideBySide, Stage, Testbed, make, python

_LOCAL_SUITES: Final = ("tests/unit", "tests/property", "tests/integration")
_ENCRYPTION_TESTS: Final = "tests/e2e/test_encryption.py"
_MOVE_TESTS: Final = "tests/e2e/test_move.py"
_E2E_TESTS: Final = ("tests/e2e", f"--ignore={_ENCRYPTION_TESTS}", f"--ignore={_MOVE_TESTS}")
_E2E_SUBJECTS: Final = {
    "scaling": "test_autoscaling or test_load_shedding.py",
    "memory": "test_memory_growth.py or test_size_limit.py",
    "backups": "test_backups.py or test_rescue.py",
}
"""Slow end-to-end tests with a stage of their own, as expressions for pytest's `-k`."""
_HALF_AN_HOUR: Final = ("ARGS=", "SECONDS=1800")  # the run's ARGS are for pytest


def list_long_stages(options: Options) -> list[LongStage]:
    """Return all stages, in the order of a whole run."""
    local = (builds.VENV, builds.COMPILED)
    cluster = builds.list_cluster_builds(options)
    chaos = (*local, builds.CHAOS_PROGRAMS, builds.TESTBED)
    all_local = options.pytest("all compiled", 1500, *_LOCAL_SUITES, "-n", "2", "--dist", "loadfile")
    clients = options.pytest(
        "newest clients", 300, "tests/integration/cli", "tests/integration/client", "-m", "not slow"
    )
    etcd = options.pytest("etcd slow", 1500, "tests/etcd", "-m", "slow")
    all_etcd = options.pytest("etcd encrypted", 2000, "tests/etcd")
    encrypted_etcd = replace(all_etcd, command=("env", "ETCD_ENCRYPTED=1", *all_etcd.command))
    encrypted_chaos = replace(suites.run_all_nemeses(("--encrypted", "--seconds=900")), name="encrypted nemeses")
    e2e_needs = (*cluster, builds.ETCDCTL, builds.WRK, builds.S3_SERVER)
    encryption = options.pytest("encryption", 1500, _ENCRYPTION_TESTS)
    moves = options.pytest("moves", 2400, _MOVE_TESTS, "tests/e2e/test_leaks.py")
    system = options.pytest("system slow", 900, "tests/system", "-m", "slow")
    chaos_checks = options.pytest("chaos slow", 1400, "tests/chaos", "-m", "slow")
    scenarios = options.pytest("simulation slow", 500, "tests/simulation", "-m", "slow")
    named = options.testbed("named", nodes=1, brokers=0).around(options.pytest("named cluster", 900, "tests/demo"))
    demos = [make("demo", 300), make("demo-undo", 60), make("demo-kubernetes", 180)]
    largest_model = python("largest model", 120, "tests.models", "only", suites.LARGEST_MODEL)
    released = suites.with_broker(python("released tests", 600, "tests.upgrade.released_tests"))
    own_compiler = ("image", "--tag", "localhost/sharedlogkv:standalone", "--build-arg", "COMPILE=1")
    return [
        LongStage("compiled", (*local, builds.AGE, builds.S3_SERVER), [suites.compiled(suites.with_broker(all_local))]),
        LongStage("newest-python", (builds.VENV, builds.NEWEST_VENV), [suites.on_newest_python(clients)]),
        LongStage("etcd", (*local, *builds.ETCD_PROGRAMS, builds.ETCD_SUITES), [etcd]),
        LongStage("etcd-encrypted", (*local, *builds.ETCD_PROGRAMS, builds.ETCD_SUITES), [encrypted_etcd]),
        *_list_slow_e2e_stages(options, "e2e", e2e_needs, options.testbed("test", nodes=3)),
        LongStage("encryption", (*cluster, builds.S3_SERVER), options.testbed("encrypt", nodes=1).around(encryption)),
        LongStage("moves", (*cluster, builds.MOVE_PROGRAMS), options.testbed("moves", nodes=2).around(moves)),
        LongStage(
            "system", (*local, *builds.SYSTEM_PROGRAMS, builds.TESTBED), options.testbed("system").around(system)
        ),
        LongStage("released-tests", (builds.VENV, builds.KAFKA, builds.AGE, builds.S3_SERVER), [released]),
        LongStage("upgrade", (*cluster, builds.RELEASE_IMAGES), suites.list_all_upgrade_tests(options)),
        *list_control_plane_stages(options),
        LongStage(
            "demo",
            (*cluster, builds.BROKER_IMAGE, builds.DEMO_IMAGE),
            [*demos, replace(make("demo-down", 30), cleans_up="demo"), *named],
        ),
        LongStage("dockerfile", (), [Stage("dockerfile", ("tools/testbed/testbed", *own_compiler), 420)]),
        LongStage("console", (builds.TESTBED,), [replace(make("console", 900, "ARGS=-m slow"), name="console slow")]),
        LongStage("testbed", (), [make("verify-testbed", 1200)]),
        *(
            LongStage(name, (), [replace(make("test-versions", 1200, f"VERSIONS={name}"), name=f"{name} versions")])
            for name in ("oldest", "newest")
        ),
        LongStage("chaos-checks", chaos, options.testbed("checks", brokers=3, hosts=4).around(chaos_checks)),
        LongStage("chaos", chaos, suites.list_chaos_stages(options, suites.run_all_nemeses(()))),
        LongStage("chaos-encrypted", chaos, options.testbed("cipher", brokers=3, hosts=4).around(encrypted_chaos)),
        LongStage("far-kafka", (*local, builds.KAFKA), [python("far Kafka", 800, "tests.far_kafka", "--seconds=600")]),
        LongStage("models", (builds.VENV,), [largest_model, python("long models", 900, "tests.models", "long")]),
        LongStage("fuzz", (), [make("fuzz", 2000, *_HALF_AN_HOUR)]),
        LongStage("scenarios", (builds.VENV, builds.CHECKERS), [scenarios]),
        LongStage("simulation", (), [make("simulate-replicas", 2100, *_HALF_AN_HOUR)]),
    ]


def _list_slow_e2e_stages(options: Options, name: str, needs: Sequence[Stage], testbed: Testbed) -> list[LongStage]:
    """Return a stage for each of `_E2E_SUBJECTS`, and one for the other slow tests. Each also searches for leaks."""

    def build(stage_name: str, testbed_name: str, selection: str) -> LongStage:
        words = (*_E2E_TESTS, "-k", f"({selection}) or test_leaks.py", "-m", "slow or last")
        tests = options.pytest(f"{stage_name} slow", 1800, *words)
        return LongStage(stage_name, needs, replace(testbed, name=testbed_name).around(tests))

    subjects = [build(f"{name}-{subject}", testbed.name + subject, files) for subject, files in _E2E_SUBJECTS.items()]
    return [build(name, testbed.name, f"not ({' or '.join(_E2E_SUBJECTS.values())})"), *subjects]


def list_control_plane_stages(options: Options) -> list[LongStage]:
    """Return the long tests of a control plane on a store. The conformance tests also run on etcd, for comparison."""

    def tests(name: str, budget_seconds: float, *words: str) -> Stage:
        path = f"tests/control_plane/test_{name.replace(' ', '_')}.py"
        return options.pytest(f"control plane {name}", budget_seconds, path, *words)

    e2e = options.pytest("e2e on store", 900, *_E2E_TESTS, "-m", "not slow")
    programs = (builds.ETCDCTL, builds.WRK, builds.CONTROL_PLANE_IMAGES, builds.API_SERVER_LOAD, builds.S3_SERVER)
    needs = (*builds.list_cluster_builds(options), *programs)
    conformance = [
        options.testbed(f"conform{storage}", nodes=2, storage=storage).around(
            replace(tests("conformance", 1200), name=f"conformance on {storage}")
        )
        for storage in ("etcd", "store")
    ]
    recovery = [
        *options.testbed("move", nodes=1, brokers=3).around(tests("move", 180)),
        *options.testbed("losses", storage="store").around(tests("lost writes", 240)),
        *options.testbed("disaster", nodes=1).around(tests("disaster", 300)),
        *options.testbed("tenant", nodes=1, brokers=3).around(tests("tenant life", 600)),
    ]
    faults = options.testbed("faults", nodes=1, storage="store").around(tests("faults", 1500, "--capture=no"))
    tenants_needs = (builds.VENV, builds.COMPILED, builds.TESTBED, builds.API_SERVER_LOAD)
    return [
        LongStage("control-plane", needs, recovery),
        LongStage("conformance", (*builds.list_cluster_builds(options), builds.CONFORMANCE), [SideBySide(conformance)]),
        LongStage("tenants", tenants_needs, [suites.with_broker(tests("tenants", 300))]),
        LongStage("control-plane-faults", needs, faults),
        LongStage("e2e-on-store", needs, options.testbed("onstore", nodes=3, storage="store").around(e2e)),
        *_list_slow_e2e_stages(options, "e2e-slow-on-store", needs, options.testbed("slow", nodes=3, storage="store")),
    ]
