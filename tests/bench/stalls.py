"""Stalls: how long a small request waits while other clients ask a leader with a million keys for long work.

Most loads run in two sizes, one ten times the other. The processor time shows whether the cost grows faster than that.
"""

import asyncio
import os
import random
import re
import resource
from collections.abc import AsyncIterator, Awaitable, Iterator
from typing import Final

import uvloop

from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.records import LeaseId
from tests.bench.figures import Figure, Target
from tests.bench.heavy_clients import HeavyClients
from tests.bench.prober import probing
from tests.bench.programs import CLIENT_CORE, SERVER_CORE
from tests.bench.replica import Replica
from tests.bench.site import KEYS, Site
from tests.support.certificates import issue, mount_secret
from tests.support.credentials import Credentials
from tests.support.waiting import wait_until

TARGET: Final = Target("value", "at most", 20)
LARGE_KEYS: Final = 10_000
LEASES: Final = 100_000
_LAG_BUCKET: Final = re.compile(rb'event_loop_lag_seconds_bucket\{le="(?:0\.02|\+Inf)"\} (\S+)')


def measure(site: Site) -> list[Figure]:
    """Return a figure for each load."""
    site.say(f"filling a topic with {KEYS:,} small keys, {LARGE_KEYS:,} large ones and {LEASES:,} leases")
    topic = site.create_foreign_topic(keys=KEYS, further=_further_records())
    certificate, secret = issue(None), site.folder / "stalls"
    mount_secret(secret, certificate.entries)
    options = ["--write-mode=Leader", f"--tls-certificate-file={secret}/tls.crt", f"--tls-key-file={secret}/tls.key"]
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    cores = os.sched_getaffinity(0)
    with Replica(site, topic, name="stalls", core=SERVER_CORE, options=options) as replica:
        replica.await_ready()
        wait_until(lambda: replica.status()["leader"]["leaseHolds"], what="the replica to lead", timeout_seconds=60)
        os.sched_setaffinity(0, {CLIENT_CORE})
        try:
            return uvloop.run(_measure_loads(site, replica, Credentials(ca=certificate.pem)))
        finally:
            os.sched_setaffinity(0, cores)


def _further_records() -> Iterator[tuple[bytes, bytes | None]]:
    chance = random.Random(0)
    for number in range(LARGE_KEYS):
        yield b"large/%05d" % number, chance.randbytes(4096)
    for _ in range(LEASES):
        entry = encode_lease(LeaseId(chance.randbytes(8).hex()), Lease(3600, "", ends_when_empty=False))
        yield entry.key, entry.value


async def _loads(clients: HeavyClients) -> AsyncIterator[tuple[str, Awaitable[object]]]:
    """Yield each load with its title."""
    yield "no load", asyncio.sleep(5)
    for count in (16, 160):
        lists = clients.read_pages("/v1/kv?prefix=large/&", items=LARGE_KEYS, clients=count)
        yield f"{count} lists of {LARGE_KEYS:,} values of 4 KiB", lists
    for count in (KEYS // 10, KEYS):
        yield f"a list of {count:,} keys", clients.read_pages("/v1/kv?prefix=key-&", items=count)
    for count in (LEASES // 10, LEASES):
        yield f"a list of {count:,} leases", clients.read_pages("/v1/leases?", items=count)
    for count in (20_000, 200_000):
        before = await clients.transact([{"put": "mark", "value": ""}])
        yield f"{count:,} new keys", clients.create_keys(f"new-{count}/", count)
        past = clients.read_pages(f"/v1/kv?prefix=key-&revision={before}&", items=10_000)
        yield f"a list of 10,000 keys as they were {count:,} events ago", past
        yield f"400 watches that resume {count:,} events behind", clients.resume_watches(400, after=before)
    yield "4,000 watches that resume 200,000 events behind", clients.resume_watches(4000, after=before)
    for count in (50, 500):
        yield f"{count} TLS handshakes at once", clients.begin_handshakes(count)
    yield "32 clients that write and read 900 kB", clients.exchange_values(os.urandom(900_000), clients=32)
    for digits, count in ((14, 100), (13, 1000)):
        prefix = "key-" + f"{KEYS // 2 + 10 * count:016}"[:digits]
        yield f"a deletion of {count:,} keys", clients.transact([{"delete": prefix, "prefix": True}])


async def _measure_loads(site: Site, replica: Replica, credentials: Credentials) -> list[Figure]:
    clients, figures = HeavyClients(replica.port, credentials.tls_context()), []
    async with clients.session:
        async for title, load in _loads(clients):
            site.say(title)
            (samples, late_samples), cpu_seconds = _count_lag_samples(replica), replica.cpu_seconds()
            with probing(replica.port, credentials) as probes:
                await load
                await asyncio.sleep(0.2)  # the replica may still be closing connections
            cpu_seconds = replica.cpu_seconds() - cpu_seconds
            get_ms, put_ms = (max(ms for _, ms in probes[method]) for method in ("GET", "PUT"))
            samples_after, late_samples_after = _count_lag_samples(replica)
            samples, late_samples = samples_after - samples, late_samples_after - late_samples
            lag = f"{late_samples} of {samples} lag samples above 20 ms"
            figures.append(
                Figure(
                    name="stall-" + re.sub(r"\W+", "-", title.replace(",", "").lower()),
                    title=f"slowest GET beside {title}",
                    unit="ms",
                    ours=get_ms,
                    target=TARGET,
                    our_note=f"PUT {put_ms:.0f} ms; {lag}; {cpu_seconds:.2f} s of CPU",
                    details={"put_ms": put_ms, "late_samples": late_samples, "cpu_seconds": cpu_seconds},
                )
            )
    return figures


def _count_lag_samples(replica: Replica) -> tuple[int, int]:
    """Return the number of all samples of the event loop's lag, and of those above 20 ms."""
    with replica.admin() as client:
        quick, total = (int(float(text)) for text in _LAG_BUCKET.findall(client.request("GET", "/metrics").body))
    return total, total - quick
