"""The panel of changes begins with the replica's history."""

import pytest

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.console.store import Store
from tests.support.replica.http import serving_in_a_thread

NAMES = ".changes .name, .changes .gap"


@pytest.mark.parametrize(("mode", "count"), [(WriteMode.LEADER, 0), (WriteMode.LEADERLESS, 7), (WriteMode.LEADER, 90)])
def test_the_latest_changes_from_before_the_page_appear_once_and_in_order(open_url, mode, count) -> None:
    names = [f"key{number}" for number in range(count)]
    with serving_in_a_thread(write_mode=mode) as service:
        store = Store(service.server.port)
        for name in reversed(names):
            store.put(name, "")
        window = open_url(f"{store.url}/ui/")
        window.see("Live")
        window.expect(NAMES, *names[:50])
        store.put("new", "")
        window.expect(NAMES, "new", *names[:49])


def test_the_changes_reach_back_to_the_beginning_of_a_short_history(open_url) -> None:
    names = [f"key{number}" for number in range(7)]
    with serving_in_a_thread(write_mode=WriteMode.LEADER, history_bytes=100_000) as service:
        store = Store(service.server.port)
        for _ in range(10):
            store.put("large", "x" * 30_000)
        for name in reversed(names):
            store.put(name, "")
        window = open_url(f"{store.url}/ui/")
        window.expect(".changes li:nth-child(-n+7) .name, .changes .gap", *names)


def test_a_user_finds_own_changes_behind_many_of_other_users(store, log_in) -> None:
    store.put("shop/earlier", "")
    for _ in range(70):
        store.put("secret", "")
    window = log_in("shop")
    window.expect(".changes li:first-child :is(.name, .author)", "shop/earlier", "by admin")
