"""A deletion in parts works between today's replica and a release, whichever of them leads."""

import pytest

from tests.support.log.kafka import COMPACTED
from tests.support.replica.led_store import LedStore
from tests.upgrade.leadership import transfer_leadership
from tests.upgrade.processes.test_etcd_api import ETCD_PORT, call, encode, start
from tests.upgrade.releases import RELEASES, for_each

RANGE = {"key": encode(b"old/"), "range_end": encode(b"old0")}
KEYS = [encode((b"old/%04d" % number).ljust(2000, b".")) for number in range(1000)]
VALUE = encode(bytes(8000))


def delete_at(follower):
    """Write and delete more keys than fit a batch."""
    for first in range(0, len(KEYS), 50):
        puts = [{"request_put": {"key": key, "value": VALUE}} for key in KEYS[first : first + 50]]
        written_at = int(call(follower, "kv/txn", success=puts)["header"]["revision"])
    deleted = call(follower, "kv/deleterange", **RANGE)
    assert int(deleted["deleted"]) == len(KEYS)
    assert int(deleted["header"]["revision"]) > written_at + 1
    assert "kvs" not in call(follower, "kv/range", **RANGE)


@pytest.mark.timeout(600)
@for_each([each for each in RELEASES if each.has_etcd_api], slow=RELEASES[:-1])
def test_each_side_deletes_a_large_range_through_the_other(release, kafka_cluster, tmp_path):
    with kafka_cluster.new_topic("deletion", config={**COMPACTED, "max.message.bytes": str(1 << 20)}) as topic:
        store = LedStore(f"kafka://{kafka_cluster.bootstrap_servers}/{topic}", tmp_path)
        old, new, _ = store.replicas
        old.program = release.replica_program()
        try:
            for replica in (old, new):
                replica.options["etcd-port"] = ETCD_PORT
                start(replica)
                assert store.leader() is old
            delete_at(new)
            transfer_leadership(store, to=new)
            delete_at(old)
        finally:
            store.stop()
