"""A replica refuses reads that would make it fall behind the log."""

from collections.abc import Callable

import pytest

from tests.e2e.readers import Readers
from tests.e2e.scaling.producer import producing
from tests.e2e.scaling.stores import create_scaled
from tests.support.cluster.kubectl import ADMIN_PORT
from tests.support.cluster.store import Store
from tests.support.waiting import wait_until
from tools.environment import Environment

JSON_VALUE = b"[" + (b"[" * 15 + b"]" * 15 + b",") * 1000 + b"0]"
COSTLY_READ = "/v1/kv/json?format=json"
"""A read that takes about a millisecond of CPU. Lists take more, but they give way to the log, so they cause no lag."""


@pytest.mark.timeout(600)
@pytest.mark.slow
def test_excess_reads_are_shed_before_the_lag_reaches_its_limit(
    make_store: Callable[[str], Store], environment: Environment
) -> None:
    """The write rate rises until the replica lags under the read load. No fixed rate suits every machine."""
    limit_seconds = 8
    shedding_lag_seconds = limit_seconds / 4  # as documented for `reads.shedAtLagSeconds`
    spec = {"writeMode": "Leaderless", "reads": {"shedAtLagSeconds": limit_seconds}}  # a producer causes the lag
    # With a lower CPU limit, the readers come close to their timeout on a slow machine.
    store = create_scaled(make_store("shedding"), replicas=1, mode="None", cpu="200m", spec=spec)
    with store.clients() as (client,):
        assert client.get(b"json", token=client.put(b"json", JSON_VALUE).token).status == 200
    pods = store.await_pods(1)
    lags: list[float] = []
    with (
        store.clients(pods, port=ADMIN_PORT) as (admin,),
        producing(environment, store, rate=4_000) as pace,
        Readers(store.through_service(), COSTLY_READ, clients=48) as readers,
    ):

        def raise_rate_until(is_reached: Callable[[], bool], *, what: str, timeout_seconds: float) -> None:
            def step() -> bool:
                reached = is_reached()
                lags.append(admin.request("GET", "/status").json()["log"]["lagSeconds"])
                if lags[-1] < shedding_lag_seconds / 4:
                    pace.rate *= 1.06
                elif lags[-1] < shedding_lag_seconds:
                    pace.rate *= 1.03  # doubles in 12 seconds or more
                return reached

            try:
                wait_until(step, what=what, timeout_seconds=timeout_seconds, every_seconds=0.5)
            finally:
                print(f"{what}: {pace.rate:.0f} records a second were requested, and the last lags were {lags[-20:]}")

        raise_rate_until(lambda: readers.retried["503"] > 0, what="a read is shed", timeout_seconds=150)
        # The samples may miss the peak of the lag.
        assert max(lags) > 0.8 * shedding_lag_seconds, "reads were shed too early"
        raise_rate_until(lambda: readers.retried["503"] > 50, what="many reads are shed", timeout_seconds=60)
        answered = readers.answered
        raise_rate_until(lambda: readers.answered > answered + 10, what="others are answered", timeout_seconds=60)
    assert readers.failures == []
    assert shedding_lag_seconds < max(lags) < limit_seconds
