"""`helm upgrade` and `helm rollback` replace the replicas of a store while clients use it."""

import pytest

from tests.support.cluster.kubectl import image_settings
from tests.support.cluster.load import Load
from tests.support.cluster.store import Store
from tests.upgrade.cluster.installation import NAMESPACE, await_image, run_helm
from tests.upgrade.releases import each_release_that_rolls_out
from tools.project import CHART

REPLICAS = 2


@pytest.mark.timeout(900)
@each_release_that_rolls_out
def test_no_request_of_a_client_with_retries_fails_during_upgrades_and_a_rollback(release, cluster):
    store, today = Store(cluster, NAMESPACE, f"from-{release}", brokers=1), cluster.environment.image
    store.apply(replicas=REPLICAS)
    await_image(store, release.image, replicas=REPLICAS)
    connect = store.through_service()
    steps = [
        (("upgrade", str(CHART), *image_settings(today)), today),
        (("rollback",), release.image),
        (("upgrade", str(CHART), "--reuse-values", *image_settings(today)), today),
    ]
    with Load(connect, clients=2, pause_seconds=0.05) as load:
        for words, image in steps:
            before = load.requests
            run_helm(cluster, *words)
            await_image(store, image, replicas=REPLICAS)
            assert load.violations == []
            assert load.requests > before
    assert load.violations == []
    print(f"{load.requests} requests; retried: {dict(load.retried)}")
    acknowledged = {key: value for record in load.records for key, value in record.acknowledged.items()}
    with connect() as client:
        assert {key: client.get(key, consistency="linearizable").body for key in acknowledged} == acknowledged
