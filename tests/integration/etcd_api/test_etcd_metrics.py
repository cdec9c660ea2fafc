"""The series under etcd's names. tests/recipes/test_dashboard.py has their labels in Prometheus."""

import pytest
from prometheus_client.parser import text_string_to_metric_families

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.eventually import eventually
from tests.support.log.memory import Fault
from tests.support.replica.etcd import connect, serving_etcd
from tests.support.replica.http import serving

pytestmark = pytest.mark.asyncio


async def scrape(store):
    reply = await (await store.connect(port=store.admin.port)).ask("GET", "/metrics")
    assert reply.status == 200
    families = text_string_to_metric_families(reply.body.decode())
    return {each.name: each.value for family in families for each in family.samples if each.name.startswith("etcd_")}


async def test_the_series_agree_with_the_status():
    async with serving_etcd(max_bytes=1 << 20) as store:
        client = await connect(store)
        await client.call("Put", key=b"key", value=bytes(5000))
        status = await client.call("Status")
        assert await scrape(store) == {
            "etcd_server_has_leader": 1,
            "etcd_server_is_leader": 1,
            "etcd_server_leader_changes_seen_total": 1,
            "etcd_mvcc_db_total_size_in_bytes": status.dbSize,
            "etcd_mvcc_db_total_size_in_use_in_bytes": status.dbSizeInUse,
            "etcd_server_quota_backend_bytes": 1 << 20,
        }


@pytest.mark.idle_time
async def test_a_store_without_its_log_has_no_leader():
    async with serving_etcd(lease_seconds=0.3) as store:
        store.broker.fault = Fault.UNREACHABLE
        await eventually(lambda: not store.replica.has_leader())
        assert (await scrape(store))["etcd_server_has_leader"] == 0


async def test_a_replica_without_a_map_reports_neither_a_leader_nor_a_size():
    async with serving_etcd(ready=False) as store:
        assert (await scrape(store)).items() <= {("etcd_server_has_leader", 0), ("etcd_server_is_leader", 0)}


async def test_a_restore_is_no_growth_and_no_loss_of_the_leader(store):
    body = b'{"backupRevision":1,"checksum":"0"}'
    assert (await store.ask("POST", "/v1/restores/00000000000000aa/begin", body=body)).status == 200
    assert await scrape(store) == {"etcd_server_has_leader": 1, "etcd_server_is_leader": 1}


@pytest.mark.parametrize("write_mode", WriteMode)
async def test_a_store_without_etcds_api_has_no_such_series(write_mode):
    async with serving(write_mode=write_mode) as store:
        assert await scrape(store) == {}
