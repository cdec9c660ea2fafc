"""Describes the conditions of a run, which are published with its figures."""

import os
import platform
import time
from pathlib import Path

from tools.commands import run
from tools.pipeline.long_run import compute_product_digest
from tools.project import REPOSITORY
from tools.testbed import layout


def describe_conditions(python: Path, **peers: str) -> dict[str, str]:
    """Describe the machine, the measured programs and the day. `peers` are the versions of further programs."""
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    kernel = ".".join(platform.release().split(".")[:2])
    versions = {"Python": run(str(python), "-c", "import platform; print(platform.python_version())").strip(), **peers}
    if "TESTBED" in os.environ:
        versions["Kafka"] = next(layout.JARS.glob("kafka_*.jar")).stem.rpartition("-")[2]
    return {
        "date": time.strftime("%Y-%m-%d", time.gmtime()),
        "machine": f"{os.cpu_count()} cores ({platform.machine()}), {memory_gib:.0f} GiB and Linux {kernel}",
        "versions": ", ".join(f"{program} {version}" for program, version in versions.items()),
        "product": compute_product_digest(REPOSITORY),
    }
