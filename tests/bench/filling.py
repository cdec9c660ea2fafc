"""Fills stores through etcd's API, with the same requests that fill etcd."""

import functools
from collections.abc import Mapping, Sequence

from tests.bench import load
from tests.bench.group import Group
from tests.bench.rounds import run_together
from tests.bench.sides import format_urls
from tests.bench.site import KEYS, Site


def create_filled_topic(site: Site, *, keys: int, program: Sequence[str] | None = None, times: int = 1) -> str:
    """Return a topic with one copy, to which a leader has written each key so many times."""
    site.say(f"filling a store with {keys:,} keys")
    topic = site.create_topic()
    with Group(site, topic, name=f"fill-{topic}", size=1, program=program, has_etcd_port=True) as store:
        store.await_ready()
        for _ in range(times):
            load.fill(format_urls(store.etcd_ports), keys=keys)
    return topic


@functools.cache
def share_million_keys(site: Site) -> Mapping[str, str]:
    """Return the topic that each build has filled with `KEYS` keys. Measurements share it, so they change no key."""
    return run_together(site.builds, lambda program: create_filled_topic(site, keys=KEYS, program=program))
