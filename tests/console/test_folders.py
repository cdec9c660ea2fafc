"""The deletion of a folder."""

import subprocess

import orjson

from tests.support.replica.access import token_of
from tests.support.replica.cli import build_environ

NAMES = "#tree .name"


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

    (command,) = window.read(".command code")
    environ = build_environ(SLKV_URL=store.url, SLKV_TOKEN=token_of("admin"))
    subprocess.run(["sh", "-c", f"{command} --yes"], env=environ, check=True, capture_output=True)
    assert count_keys(store) == 3


def test_a_folder_beyond_one_transaction_is_deleted_in_steps_after_a_second_question(store, log_in) -> None:
    for part in range(5):
        store.transact(*({"put": f"big/{part}/{number:04000}", "value": ""} for number in range(110)))
    revision = store.put("kept", "")
    window = log_in()
    ask_to_delete(window, "big/")
    window.click("dialog button", "Delete 550 keys")
    window.see("The folder is too large for one transaction")
    assert count_keys(store) == 551
    window.click("dialog button", "in steps")
    window.see("Deleted 550 keys.")
    window.expect(".command code", f"slkv undo --prefix big/ --to {revision}")
    assert count_keys(store) == 1


def test_a_user_deletes_no_folder_beyond_its_rules_and_sees_no_time_of_a_foreign_lease(store, log_in) -> None:
    store.put("teams/flags/dark", "on", "?ttl=600")
    window = log_in("shop", key="teams/flags/dark")
    window.see("Only its user and admins see the time left.")
    ask_to_delete(window, "teams/")
    window.see("Your rules cover only a part of this folder")
    window.see("It has 1 key")
    assert window.read("dialog button") == ["Close"]
