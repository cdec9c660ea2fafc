"""`helm upgrade` and `helm rollback` replace the replicas of a store while clients use it."""

import pytest

from tests.support.cluster.kubectl import image_settings
from tests.support.cluster.load import Load
from tests.support.cluster.store import Store
from tests.upgrade.cluster.installation import NAMESPACE, await_image, run_helm
from tests.upgrade.releases import each_release_with_revisions
from tools.project import CHART

REPLICAS = 2
DESTINATION = {"url": "s3://none/", "endpoint": "http://127.0.0.1:1", "secretRef": {"name": "s3"}}
NEW_FIELDS = {"backup": {"schedule": "0 0 29 2 *", "destination": DESTINATION | {"addressingStyle": "Path"}}}
"""Only the releases that save the spec know all of these fields. The backup is not due."""


@pytest.mark.timeout(900)
@each_release_with_revisions
def test_no_request_of_a_client_with_retries_fails_and_no_field_is_lost_in_upgrades_and_a_rollback(release, cluster):
    store, today = Store(cluster, NAMESPACE, f"from-{release}", brokers=1), cluster.environment.image
    store.apply(replicas=REPLICAS)
    await_image(store, release.image, replicas=REPLICAS)
    connect = store.through_service()
    with Load(connect, clients=2, pause_seconds=0.05) as load:

        def roll_out(image, *words):
            before = load.requests
            run_helm(cluster, *words)
            await_image(store, image, replicas=REPLICAS)
            assert load.violations == []
            assert load.requests > before

        roll_out(today, "upgrade", str(CHART), *image_settings(today))
        store.apply(replicas=REPLICAS, **NEW_FIELDS)
        store.await_ready()
        spec = store.get()["spec"]
        roll_out(release.image, "rollback")
        assert (store.get()["spec"] == spec) == release.saves_spec
        roll_out(today, "upgrade", str(CHART), "--reuse-values", *image_settings(today))
        assert store.get()["spec"] == spec
    assert load.violations == []
    print(f"{load.requests} requests; retried: {dict(load.retried)}")
    acknowledged = {key: value for record in load.records for key, value in record.acknowledged.items()}
    with connect() as client:
        assert {key: client.get(key, consistency="linearizable").body for key in acknowledged} == acknowledged
