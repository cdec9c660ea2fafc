"""Secure reads: processor time of a GET with TLS and a token, against an open store without TLS.

Both replicas run on the same processor, and wrk on another. A measurement begins when all connections are open,
so it contains no handshake.
"""

import json
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Final

from tests.bench import wrk
from tests.bench.figures import Figure, Target, paired_ratio
from tests.bench.programs import CLIENT_CORE, SERVER_CORE
from tests.bench.reads import CONNECTIONS
from tests.bench.replica import Replica
from tests.bench.site import KEYS, Site
from tests.support.certificates import issue, mount_secret
from tests.support.replica.access import build_user, token_of
from tests.support.waiting import wait_until

PAIRS: Final = 9
SECONDS: Final = 12
TARGET: Final = Target("ratio", "at most", 2.5)


def measure(site: Site) -> list[Figure]:
    """Return the figure of secure reads."""
    secret = site.folder / "secure-reads"
    access = json.dumps({"users": [build_user("admin", "admin"), build_user("reader", "read", prefix="key-")]})
    mount_secret(secret, {**issue(None).entries, "access.json": access})
    files = {"tls-certificate-file": "tls.crt", "tls-key-file": "tls.key", "access-file": "access.json"}
    options = [f"--{option}={secret / name}" for option, name in files.items()]
    with (
        Replica(site, site.million_keys, name="plain", core=SERVER_CORE) as plain,
        Replica(site, site.million_keys, name="secure", core=SERVER_CORE, options=options) as secure,
    ):
        _await_idle(plain)
        _await_idle(secure)
        site.say(f"one pair of reads to warm up, then {PAIRS} pairs, {SECONDS} s each")
        _, *pairs = [(_measure_us(plain, None), _measure_us(secure, token_of("reader"))) for _ in range(1 + PAIRS)]
    plain_us, secure_us = zip(*pairs, strict=True)
    return [
        Figure(
            name="https-get-cpu",
            title=f"processor time of a GET with TLS and a token, {CONNECTIONS} connections",
            unit="µs",
            ours=statistics.median(secure_us),
            peer="open, without TLS",
            peers=statistics.median(plain_us),
            ratio=paired_ratio(secure_us, plain_us),
            target=TARGET,
            details={"pair_ratios": [with_tls / without for without, with_tls in pairs]},
        )
    ]


def _await_idle(replica: Replica) -> None:
    """Wait until the replica is Ready and has sorted its keys, which it does in the background."""

    def is_idle() -> bool:
        before = replica.cpu_seconds()
        time.sleep(2)
        return replica.cpu_seconds() - before < 0.05

    replica.await_ready()
    wait_until(is_idle, what=f"{replica.name} to be idle", timeout_seconds=120)


def _measure_us(replica: Replica, token: str | None) -> float:
    """Return the replica's processor time for each GET of one run, in microseconds."""
    with ThreadPoolExecutor() as threads:
        load = threads.submit(
            wrk.drive_reads,
            replica.port,
            keys=KEYS,
            connections=CONNECTIONS,
            seconds=SECONDS,
            core=CLIENT_CORE,
            token=token,
        )
        wait_until(lambda: _has_all_connections(replica), what="the connections of wrk", timeout_seconds=SECONDS)
        requests, cpu_seconds = replica.served_requests(), replica.cpu_seconds()
        load.result()
    return (replica.cpu_seconds() - cpu_seconds) / (replica.served_requests() - requests) * 1e6


def _has_all_connections(replica: Replica) -> bool:
    with replica.admin() as client:
        return b"\nslkv_replica_http_connections %d.0\n" % CONNECTIONS in client.request("GET", "/metrics").body
