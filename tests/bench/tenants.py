"""The latency of one API server's writes, while another tenant of its store is full and floods the store.

The flood and its API server run with a low priority, because they stand for programs on another machine.
"""

import statistics
from typing import Final

from tests.bench.figures import Figure, Target, paired_ratio
from tests.control_plane.tenants import run_shared_store

PAIRS: Final = 3
RATE: Final = 50
"""A higher rate, or three copies of the topic, would fill two processors even without the flood."""
SECONDS: Final = 20
WARM_UP_SECONDS: Final = 2
"""The watches connect during the first writes, which would otherwise decide the p99."""
TARGET: Final = Target("ratio", "at most", 2.0)


def measure(site):
    """Yield the p99 of the quiet tenant's writes during a flood, against the same without it."""
    calm_ms, flooded_ms = [], []
    with run_shared_store(site, copies=1, noisy_launcher=("nice", "-n", "19")) as store:

        def measure_p99_ms():
            counts = f"-count={RATE * (WARM_UP_SECONDS + SECONDS)}", f"-warm-up={RATE * WARM_UP_SECONDS}"
            return store.quiet.api_server.drive("steady", f"-rate={RATE}", *counts)["p99Ms"]

        site.say(f"one run to warm up, then {PAIRS} pairs, {SECONDS} s each")
        measure_p99_ms()
        for _ in range(PAIRS):
            calm_ms.append(measure_p99_ms())
            with store.noisy.flooding() as count_outcomes:
                flooded_ms.append(measure_p99_ms())
                calls = count_outcomes()
    yield Figure(
        name="kubernetes-tenants-write",
        title=f"p99 of {RATE} writes a second, while another tenant floods the store",
        unit="ms",
        ours=statistics.median(flooded_ms),
        peer="without the flood",
        peers=statistics.median(calm_ms),
        ratio=paired_ratio(flooded_ms, calm_ms),
        target=TARGET,
        details={"calm_ms": calm_ms, "flooded_ms": flooded_ms, **calls},
    )
