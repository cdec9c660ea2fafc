"""The deletion of a folder."""

import subprocess

import orjson

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.console.store import Store
from tests.support.log.memory import MemoryBroker
from tests.support.replica.access import token_of
from tests.support.replica.cli import build_environ
from tests.support.replica.http import serving_in_a_thread

NAMES = "#tree .name"
WRITE_BEFORE_THE_SECOND_PAGE = """{
    const send = window.fetch;
    window.fetch = async (url, options) => {
        if (url.searchParams.has("cursor")) await send("/v1/kv/big/0/foreign", {method: "PUT", body: "stays"});
        return send(url, options);
    };
}"""


def count_keys(store) -> int:
    return orjson.loads(store.send("GET", "/v1/keys?limit=1")[1])["count"]


def ask_to_delete(window, folder: str) -> None:
    window.click(".row", folder)
    window.click(".row.active button")


def test_a_folder_is_deleted_after_a_question_and_the_shown_command_brings_it_back(store, log_in) -> None:
    folder = "-it's $HOME /"
    store.transact(*({"put": key, "value": "1"} for key in (f"{folder}a", f"{folder}b/c", "-it's $HOME 0")))
    window = log_in()
    window.expect(".summary", "3 keys")
    window.press("/", "ArrowDown", "Delete")
    window.expect(".sample li", "a", "b/c")
    assert count_keys(store) == 3
    window.click("dialog button", "Delete 2 keys")
    window.see("Deleted 2 keys.")
    window.expect(NAMES, "-it's $HOME 0")

    store.put(f"{folder}later", "stays")
    (command,) = window.read(".command code")
    environ = build_environ(SLKV_URL=store.url, SLKV_TOKEN=token_of("admin"))
    subprocess.run(["sh", "-c", f"{command} --yes"], env=environ, check=True, capture_output=True)
    assert count_keys(store) == 4


def test_a_folder_beyond_one_transaction_is_deleted_in_steps_after_a_second_question(open_url) -> None:
    broker = MemoryBroker(batch_limit_bytes=64 << 10, compaction_lag_seconds=600.0)
    with serving_in_a_thread(write_mode=WriteMode.LEADER, broker=broker) as service:
        store = Store(service.server.port)
        for part in range(10):
            store.transact(*({"put": f"big/{part}/{number}", "value": ""} for number in range(100)))
        revision = store.put("kept", "")
        window = open_url(f"{store.url}/ui/")
        ask_to_delete(window, "big/")
        window.click("dialog button", "Delete 1,000 keys")
        window.see("The folder is too large for one transaction")
        assert count_keys(store) == 1001
        window.tab.evaluate(WRITE_BEFORE_THE_SECOND_PAGE)
        window.click("dialog button", "in steps")
        window.see("Deleted 1,000 keys.")
        command = f"slkv undo --prefix big/ --revision {revision + 1}..{revision + 7},{revision + 9}"
        window.expect(".command code", command)
        assert count_keys(store) == 2
        subprocess.run(["sh", "-c", f"{command} --yes"], env=build_environ(SLKV_URL=store.url), check=True)
        assert count_keys(store) == 1002


def test_a_user_deletes_no_folder_beyond_its_rules_and_sees_no_time_of_a_foreign_lease(store, log_in) -> None:
    store.put("teams/flags/dark", "on", "?ttl=600")
    window = log_in("shop", key="teams/flags/dark")
    window.see("Only its user and admins see the time left.")
    ask_to_delete(window, "teams/")
    window.see("Your rules cover only a part of this folder")
    window.see("It has 1 key")
    assert window.read("dialog button") == ["Close"]
