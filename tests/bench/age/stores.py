"""Runs the sides of these measurements, and fills them."""

import base64
import functools
import json
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, TypeAlias

from tests.bench.baseline import prepare_baseline
from tests.bench.errors import BenchError
from tests.bench.etcd import Etcd
from tests.bench.group import Group
from tests.bench.replica import Replica
from tests.bench.sides import format_urls
from tests.bench.site import TOPIC_CONFIG, Site
from tests.support.replica.client import ReplicaClient
from tests.upgrade.releases import RELEASE_0_4

RELEASE: Final = "release 0.4"
KEYS: Final = 1000
VALUE_BYTES: Final = 200
_ANSWER_SECONDS: Final = 120.0


class Store:
    """A leader and its topic.

    Attributes:
        group: Builds further replicas of the store.
        leader: The replica that fills the store.
        port: Its port for etcd's API.
        url: That port in the load generator's format.
    """

    def __init__(self, group: Group) -> None:
        self.group = group
        self.leader: Replica = group.replicas[0]
        self.port = group.etcd_ports[0]
        self.url = format_urls(group.etcd_ports)


Server: TypeAlias = Store | Etcd


@functools.cache
def prepare_release() -> Sequence[str]:
    """Return the words that start the replica of `RELEASE`. The first call in a checkout compiles it."""
    return prepare_baseline(RELEASE_0_4.commit)


@contextmanager
def run_store(
    site: Site,
    name: str,
    *,
    program: Sequence[str] | None = None,
    config: Mapping[str, str] = TOPIC_CONFIG,
    options: Sequence[str] = (),
) -> Iterator[Store]:
    """Yield an empty store as soon as its replica leads. Its topic is deleted at the end."""
    with (
        site.new_topic(copies=1, config=config) as topic,
        Group(site, topic, name=f"age-{name}", size=1, program=program, has_etcd_port=True, options=options) as group,
    ):
        group.await_ready()
        yield Store(group)


@contextmanager
def run_etcd(site: Site) -> Iterator[Etcd]:
    """Yield an empty etcd. Its files are deleted at the end."""
    with tempfile.TemporaryDirectory(dir=site.folder) as folder, Etcd(Path(folder)) as etcd:
        etcd.await_ready()
        yield etcd


def count_keys(server: Server) -> int:
    """Return the number of keys."""
    return int(_ask_for_all_keys(server, "range", count_only=True).get("count", 0))


def delete_keys(server: Server) -> int:
    """Delete all keys in one request, and return their number."""
    return int(_ask_for_all_keys(server, "deleterange").get("deleted", 0))


def _ask_for_all_keys(server: Server, method: str, **fields: object) -> dict[str, Any]:
    zero = base64.b64encode(b"\0").decode()
    body = json.dumps({"key": zero, "range_end": zero, **fields}).encode()
    with ReplicaClient("127.0.0.1", server.port, timeout_seconds=_ANSWER_SECONDS) as client:
        reply = client.request("POST", f"/v3/kv/{method}", body=body)
    if reply.status != 200:
        raise BenchError(f"{method} at {server.url} has failed: {reply}")
    answer: dict[str, Any] = reply.json()
    return answer
