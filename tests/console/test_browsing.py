"""The tree and the search."""

from tests.console.window import WAIT_SECONDS
from tests.support.waiting import wait_until

NAMES = "#tree .name"


def test_a_found_key_is_changed_and_the_change_arrives_in_a_second_window(store, log_in) -> None:
    store.transact(*({"put": key, "value": "off"} for key in ("flags/Dark-mode", "flags/beta", "users/ada")))
    first, second = log_in(), log_in(key="flags/Dark-mode")
    second.see("Live")
    first.fill("#search", "dark")
    first.expect(NAMES, "flags/Dark-mode")
    first.click(".row")
    first.expect("#value", "off")
    first.fill("#value", "on")
    first.click("button", "Save")

    second.expect("#value", "on")
    second.expect(".changes li:first-child .name", "flags/Dark-mode")
    assert store.get("flags/Dark-mode") == b"on"
    store.transact({"delete": "users/ada"}, {"put": "flags/darker", "value": ""})
    second.expect(NAMES, "flags/", "Dark-mode", "beta", "darker")
    first.expect(NAMES, "flags/Dark-mode", "flags/darker")


def test_a_search_shows_whole_keys_and_marks_the_match(store, log_in) -> None:
    keys = ("helm/kube-prometheus-stack/alertmanager/spec/minReplicas", "helm/kube-prometheus-stack/my replicas 2")
    store.transact(*({"put": key, "value": "1"} for key in keys))
    is_whole = f"[...document.querySelectorAll('{NAMES}')].every(each => each.scrollWidth <= each.clientWidth)"
    window = log_in()
    window.fill("#search", "replicas")
    window.expect(NAMES, *keys)
    window.expect("#tree mark", "Replicas", "replicas")
    window.wait_for(is_whole)


def test_a_large_folder_has_pages_and_a_prefix_jumps_into_it(store, log_in) -> None:
    names = [f"{number:03}" for number in range(128)]
    store.transact(*({"put": f"many/{name}", "value": ""} for name in names))
    window = log_in()
    window.click(".row", "many/")
    window.expect(NAMES, "many/", *names[:100], "Next page")
    window.click(".row", "Next page")
    window.expect(NAMES, "many/", "Previous page", *names[100:])
    window.click(".row", "Previous page")
    window.expect(NAMES, "many/", *names[:100], "Next page")

    window.fill("#search", "many/12")
    window.press("Tab", "ArrowDown")
    window.expect(".summary", "8 keys")


def test_the_keyboard_alone_browses_edits_and_deletes(store, log_in) -> None:
    store.transact(*({"put": key, "value": "old"} for key in ("a/1", "b/1", "b/2")))
    window = log_in()
    window.expect(NAMES, "a/", "b/")
    window.press("/", "ArrowDown", "ArrowDown", "ArrowRight")
    window.expect(NAMES, "a/", "b/", "1", "2")
    window.press("End", "Enter")
    window.expect("#value", "old")
    window.press("ArrowLeft", "ArrowLeft")
    window.expect(NAMES, "a/", "b/")

    window.press(*["Tab"] * 5)
    window.type("new")
    window.press("Enter", control=True)
    window.see("Saved as version")
    assert store.get("b/2") == b"new"

    window.press("Escape", "Tab", "Tab", "Enter")
    window.see("Delete this key?")
    window.press("Escape")
    window.expect("dialog")
    window.press("Enter")
    window.see("Delete this key?")
    window.press("Tab", "Enter")
    window.see("This key does not exist")


def test_a_flood_of_changes_is_sampled_and_the_tree_stays_right(store, log_in) -> None:
    window = log_in()
    window.see("Live")

    def flood() -> list[str]:
        store.put("large", "x" * (1 << 20))
        return window.read(".changes .gap")

    wait_until(flood, what="a gap in the changes", timeout_seconds=WAIT_SECONDS)
    store.put("skipped", "")
    window.expect(NAMES, "large", "skipped")
