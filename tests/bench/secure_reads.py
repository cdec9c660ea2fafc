"""Secure reads: processor time of a GET with TLS and a token. `reads` measures it without both.

The replica runs on one processor, and wrk on another. A measurement begins when all connections are open,
so it contains no handshake.
"""

import json
import time
from typing import Final

from tests.bench import wrk
from tests.bench.figures import Figure, compare_sides
from tests.bench.programs import CLIENT_CORE
from tests.bench.reads import CONNECTIONS, run_pinned_replicas
from tests.bench.replica import Replica
from tests.bench.rounds import run_rounds
from tests.bench.site import KEYS, Site
from tests.support.certificates import issue, mount_secret
from tests.support.replica.access import build_user, token_of
from tests.support.waiting import wait_until

ROUNDS: Final = 3
SECONDS: Final = 2


def measure(site: Site) -> list[Figure]:
    """Return the figure of secure reads."""
    secret = site.folder / "secure-reads"
    access = json.dumps({"users": [build_user("admin", "admin"), build_user("reader", "read", prefix="key-")]})
    mount_secret(secret, {**issue(None).entries, "access.json": access})
    files = {"tls-certificate-file": "tls.crt", "tls-key-file": "tls.key", "access-file": "access.json"}
    options = [f"--{option}={secret / name}" for option, name in files.items()]
    with run_pinned_replicas(site, "secure", options) as replicas:
        site.say(f"{ROUNDS} rounds of reads")
        runs = run_rounds(replicas, _measure_us, rounds=ROUNDS, warms_up=False)
    title = f"processor time of a GET with TLS and a token, {CONNECTIONS} connections"
    return [compare_sides(runs, name="https-get-cpu", title=title, unit="µs")]


def _measure_us(replica: Replica) -> float:
    """Return the replica's processor time for each GET of one run, in microseconds."""
    token = token_of("reader")
    with wrk.reading_securely(replica.port, keys=KEYS, connections=CONNECTIONS, core=CLIENT_CORE, token=token):
        wait_until(lambda: _has_all_connections(replica), what="the connections of wrk", timeout_seconds=50)
        requests, cpu_seconds = replica.served_requests(), replica.cpu_seconds()
        time.sleep(SECONDS)
        return (replica.cpu_seconds() - cpu_seconds) / (replica.served_requests() - requests) * 1e6


def _has_all_connections(replica: Replica) -> bool:
    with replica.admin() as client:
        return b"\nslkv_replica_http_connections %d.0\n" % CONNECTIONS in client.request("GET", "/metrics").body
