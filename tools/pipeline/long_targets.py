"""The stages of `make test-long`. Only `oldest` and `newest` share a testbed, so other stages can run at once."""

from dataclasses import replace
from typing import Final

from tools.pipeline import builds, suites
from tools.pipeline.long_run import LongStage
from tools.pipeline.stages import Options, SideBySide, Stage, make, python

_LOCAL_SUITES: Final = ("tests/unit", "tests/property", "tests/integration")
_ENCRYPTION_TESTS: Final = "tests/e2e/test_encryption.py"
_HALF_AN_HOUR: Final = ("ARGS=", "SECONDS=1800")  # the run's ARGS are for pytest


def list_long_stages(options: Options) -> list[LongStage]:
    """Return all stages, in the order of a whole run."""
    local = (builds.VENV, builds.COMPILED)
    cluster = builds.list_cluster_builds(options)
    chaos = (*local, builds.CHAOS_PROGRAMS, builds.TESTBED)
    all_local = options.pytest("all compiled", 900, *_LOCAL_SUITES, "-n", "2", "--dist", "loadfile")
    clients = options.pytest(
        "newest clients", 300, "tests/integration/cli", "tests/integration/client", "-m", "not slow"
    )
    etcd = options.pytest("etcd slow", 1500, "tests/etcd", "-m", "slow")
    all_etcd = options.pytest("etcd encrypted", 2000, "tests/etcd")
    encrypted_etcd = replace(all_etcd, command=("env", "ETCD_ENCRYPTED=1", *all_etcd.command))
    encrypted_chaos = replace(suites.run_all_nemeses(("--encrypted", "--seconds=900")), name="encrypted nemeses")
    e2e = options.pytest("e2e slow", 4500, "tests/e2e", f"--ignore={_ENCRYPTION_TESTS}", "-m", "slow or last")
    encryption = options.pytest("encryption", 1500, _ENCRYPTION_TESTS)
    system = options.pytest("system slow", 900, "tests/system", "-m", "slow")
    chaos_checks = options.pytest("chaos slow", 1400, "tests/chaos", "-m", "slow")
    scenarios = options.pytest("simulation slow", 300, "tests/simulation", "-m", "slow")
    named = options.testbed("named", nodes=1, brokers=0).around(options.pytest("named cluster", 900, "tests/demo"))
    demos = [make("demo", 300), make("demo-undo", 60), make("demo-kubernetes", 180)]
    largest_model = python("largest model", 120, "tests.models", "only", suites.LARGEST_MODEL)
    own_compiler = ("image", "--tag", "localhost/sharedlogkv:standalone", "--build-arg", "COMPILE=1")
    return [
        LongStage("compiled", (*local, builds.AGE, builds.S3_SERVER), [suites.compiled(suites.with_broker(all_local))]),
        LongStage("newest-python", (builds.VENV, builds.NEWEST_VENV), [suites.on_newest_python(clients)]),
        LongStage("etcd", (*local, *builds.ETCD_PROGRAMS, builds.ETCD_SUITES), [etcd]),
        LongStage("etcd-encrypted", (*local, *builds.ETCD_PROGRAMS, builds.ETCD_SUITES), [encrypted_etcd]),
        LongStage(
            "e2e",
            (*cluster, builds.ETCDCTL, builds.WRK, builds.S3_SERVER),
            options.testbed("test", nodes=3).around(e2e),
        ),
        LongStage("encryption", (*cluster, builds.S3_SERVER), options.testbed("encrypt", nodes=1).around(encryption)),
        LongStage(
            "system", (*local, *builds.SYSTEM_PROGRAMS, builds.TESTBED), options.testbed("system").around(system)
        ),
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


def list_control_plane_stages(options: Options) -> list[LongStage]:
    """Return the long tests of a control plane on a store. The conformance tests also run on etcd, for comparison."""

    def tests(name: str, budget_seconds: float, *words: str) -> Stage:
        path = f"tests/control_plane/test_{name.replace(' ', '_')}.py"
        return options.pytest(f"control plane {name}", budget_seconds, path, *words)

    def e2e(name: str, testbed: str, marks: str) -> LongStage:
        stage = options.pytest(name.replace("-", " "), 4500, "tests/e2e", f"--ignore={_ENCRYPTION_TESTS}", "-m", marks)
        return LongStage(name, needs, options.testbed(testbed, nodes=3, storage="store").around(stage))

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
        e2e("e2e-on-store", "onstore", "not slow"),
        e2e("e2e-slow-on-store", "slowonstore", "slow or last"),
    ]
