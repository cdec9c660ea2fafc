"""Stores with other settings and in other states."""

from pathlib import Path

from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.console.store import Store
from tests.support.replica import serve
from tests.support.replica.http import serving_in_a_thread
from tests.support.replica.process import running


def test_slkv_serve_has_a_console_without_a_login(open_url, tmp_path: Path) -> None:
    with serve.serving(tmp_path) as (_, address):
        window = open_url(f"http://{address}/")
        window.click("button", "Create a key")
        window.fill("#new-key", "a")
        window.press("Enter")
        window.fill("#value", "1")
        window.click("button", "Create")
        window.expect("#tree .name", "a")
        window.expect(".store, .user", "default.slkv", "No login required")
        assert window.tab.evaluate("document.title") == "default.slkv · a · SharedLogKV"
    window.see("The store does not answer")


def test_a_leaderless_store_says_that_it_has_no_compare_and_set(open_url) -> None:
    with serving_in_a_thread(write_mode=WriteMode.LEADERLESS) as service:
        store = Store(service.server.port)
        store.put("a", "1")
        window = open_url(f"{store.url}/ui/#key=a")
        window.see("A Leaderless store has no compare-and-set")
        window.fill("#value", "mine")
        version = store.put("a", "theirs")
        window.see("Someone else has changed this key")
        window.click("button", "Save")
        window.click("button", f"Overwrite version {version}")
        window.see("Saved as version")
        assert store.get("a") == b"mine"

        store.put("old/1", "")
        store.put("old/2", "")
        window.click(".row", "old/")
        window.click(".row button")
        window.see("This can't be undone")
        window.click("dialog button", "Delete 2 keys")
        window.see("The folder is deleted")
        window.expect("#tree .name, .command", "a")


def test_a_read_only_store_shows_why_it_is_not_ready_and_then_offers_no_write(open_url) -> None:
    with serving_in_a_thread(write_mode=WriteMode.READ_ONLY, ready=False) as service:
        window = open_url(f"{Store(service.server.port).url}/ui/#key=a")
        window.see("The replica is not ready")
        window.see(service.replica.readiness.reason.value)

        def mend() -> None:
            service.broker.fault = None
            service.broker.append([Entry(b"a", b"1"), Entry(b"a", b"2")])

        service.work.get_loop().call_soon_threadsafe(mend)
        window.expect("#value", "2")
        window.expect(".history .line", "-1", "+2", "+1")
        window.expect("[role=alert]")
        window.see("This store is read-only.")
        assert window.read("main button:not(.copy), .browser button") == []


def test_the_console_can_be_turned_off() -> None:
    with running(variables={"SLKV_REPLICA_CONSOLE": "false"}) as replica:
        assert [replica.get(path)[0] for path in ("/ui", "/ui/", "/ui/main.js", "/v1/keys")] == [404, 404, 404, 200]
