"""A sync keeps the fields that the plugin has set."""

import pytest

from tests.integration.gitops.git_store import GitStore

pytestmark = pytest.mark.asyncio


async def test_a_suspension_outlasts_a_sync_by_flux(store: GitStore) -> None:
    await store.create()
    result = await store.run_plugin("suspend")
    assert result.status == 0, result.text
    store.sync(as_flux=True)
    await store.wait_for_passes()
    assert store.body["spec"]["suspend"]
    await store.wait_until(lambda: not store.pod_names, "the end of the pods")
