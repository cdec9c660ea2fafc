"""The time and the user of a change."""

import re

import orjson

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.console.store import Store
from tests.support.replica.http import serving_in_a_thread


def test_a_key_its_history_and_the_changes_name_the_user_and_the_time(store, log_in) -> None:
    store.put("shop/price", "1")
    window = log_in("shop", key="shop/price")
    window.expect(".facts .author", "by admin")
    window.see("Live")
    window.fill("#value", "2")
    window.click("button", "Save")
    window.expect("main .author, .changes li:first-child .author", "by shop", "by shop", "by admin", "by shop")

    (item,) = orjson.loads(store.send("GET", "/v1/kv")[1])["items"]
    newest = ".facts time, .history li:first-child time, .changes li:first-child time"
    assert (
        window.tab.evaluate(f"[...document.querySelectorAll('{newest}')].map(each => each.dateTime)")
        == [item["time"]] * 3
    )
    assert all(re.search(r"\d\d:\d\d:\d\d, (just now|\d+ \w+ ago)$", text) for text in window.read(newest))


def test_the_history_gets_changes_that_the_replica_has_forgotten_from_the_log(open_url) -> None:
    with serving_in_a_thread(write_mode=WriteMode.LEADER, history_bytes=100_000) as service:
        store = Store(service.server.port)
        store.put("a", "1")
        store.put("a", "2")
        for _ in range(10):
            store.put("other", "x" * 30_000)
        window = open_url(f"{store.url}/ui/#key=a")
        window.expect(".history .line", " 2")
        window.click("button", "Search the log")
        window.expect(".history .line", "-1", "+2", "+1")
        assert len(window.read(".history time")) == 2
        window.see("These are the changes since the store began.")
