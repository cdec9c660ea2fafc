"""The stages that download and build. A testbed can't reach the registries, so they run outside.

Each of them ends within seconds if its result is current.
"""

from typing import Final

from tools.pipeline.stages import Options, Stage, make, python
from tools.project import DEFAULT_IMAGE

VENV: Final = make("venv", 60)
NEWEST_VENV: Final = python("newest venv", 60, "tests.support.newest_python")
KAFKA: Final = python("Kafka", 90, "tests.support.log.kafka_broker")
CHECKERS: Final = make("checkers", 420)
COMPILED: Final = make("compiled", 330)
TESTBED: Final = make("testbed-build", 360)
IMAGE: Final = Stage("testbed and image", ("tools/testbed/testbed", "build", "--helm", "--image"), 300)
BROKER_IMAGE: Final = python("broker image", 160, "tests.getting_started.broker_image")
DEMO_IMAGE: Final = Stage(
    "demo image", ("tools/testbed/testbed", "image", "--tag", f"{DEFAULT_IMAGE}-demo", "--build-arg", "COMPILE=0"), 180
)
RELEASE_IMAGES: Final = python("release images", 90, "tests.upgrade.images")
NEWEST_RELEASE_IMAGE: Final = python("release image", 130, "tests.upgrade.images", "--newest")
CONTROL_PLANE_IMAGES: Final = python("control plane images", 90, "tools.control_plane_images")
API_SERVER_LOAD: Final = python("API server load", 180, "tests.control_plane.programs", "load")
CONFORMANCE: Final = python("conformance program", 900, "tests.control_plane.programs", "conformance")
CHAOS_PROGRAMS: Final = python("chaos programs", 180, "tests.chaos", "prepare")
BENCH_PROGRAMS: Final = python("bench prepare", 600, "tests.bench", "prepare")
RECIPE_PROGRAMS: Final = python("recipe programs", 180, "tests.recipes.programs")
S3_SERVER: Final = python("S3 server", 60, "tests.support.s3_server")
GITOPS: Final = python("gitops", 150, "tests.system.operator.gitops")
PROMTOOL: Final = python("promtool", 60, "tests.support.cluster.promtool")
SSLSCAN: Final = Stage("sslscan", ("tools/install-debian-packages", "sslscan"), 60)
AGE: Final = Stage("age", ("tools/install-debian-packages", "age"), 60)
WRK: Final = Stage("wrk", ("tools/install-debian-packages", "wrk"), 60)
ETCD_READER: Final = python("etcd reader", 120, "tests.e2e.scaling.load")
MOVE_PROGRAMS: Final = python("move programs", 420, "tests.e2e.move.programs")
SYSTEM_PROGRAMS: Final = (GITOPS, PROMTOOL, SSLSCAN)
ETCDCTL: Final = python("etcdctl", 90, "tests.etcd.support.programs", "etcdctl")
ETCD_PROGRAMS: Final = (
    ETCDCTL,
    python("etcd programs", 900, "tests.etcd.support.programs", "servers", "kubernetes", "coredns", "kamaji"),
    python("etcd client programs", 180, "tests.etcd.clients.programs"),
)
ETCD_SUITES: Final = python(
    "etcd suites", 660, "tests.etcd.support.programs", "etcd", "newest-kubernetes", "cilium", "application"
)
ETCD_APPLICATION: Final = python("etcd application", 90, "tests.etcd.support.programs", "application")


def list_image_builds(options: Options) -> list[Stage]:
    """Return the stages that build the testbed and the image from `COMPILED`.

    If the user sets another name for the image, a second stage builds that image.
    """
    return [IMAGE, *([] if options.image == DEFAULT_IMAGE else [make("image", 60)])]


def list_cluster_builds(options: Options) -> list[Stage]:
    """Return all stages that a cluster with the product's image needs."""
    return [VENV, COMPILED, *list_image_builds(options)]
