"""Writes, their conditions, and the history."""

LINES = ".history li:first-child .line"
LOSE_NEXT_WRITE = """{
    const send = fetch;
    window.fetch = async (url, options) => {
        if (options.method === "PUT") {
            window.fetch = send;
            await send(url, {method: "PUT", body: "theirs", headers: {Authorization: options.headers.Authorization}});
        }
        return send(url, options);
    };
}"""


def test_a_lost_compare_and_set_writes_nothing_until_the_user_decides(store, log_in) -> None:
    store.put("limit", "10")
    window = log_in(key="limit")
    window.expect("#value", "10")
    window.fill("#value", "20")
    version = store.put("limit", "30")
    window.see("Someone else has changed this key")
    window.click("button", "Save")
    window.see("Not saved: another write came first")
    window.expect(".editor .line", "-30", "+20")
    assert store.get("limit") == b"30"

    later = store.put("limit", "40")
    window.expect(".facts .badge:first-child", f"Version {later}")
    window.expect(".editor .line", "-30", "+20")  # the offer does not change under the pointer
    window.click("button", f"Overwrite version {version}")
    window.expect(".editor .line", "-40", "+20")
    assert store.get("limit") == b"40"

    window.click("button", f"Overwrite version {later}")
    window.see(f"Saved as version {later + 1}")
    assert store.get("limit") == b"20"


def test_a_deletion_depends_on_the_version_that_was_shown(store, log_in) -> None:
    store.put("job", "1")
    window = log_in(key="job")
    window.click("button", "Delete")
    window.see("Delete this key?")
    store.put("job", "2")
    window.click("dialog button", "Delete")
    window.see("The key has changed meanwhile")
    assert store.get("job") == b"2"


def test_the_history_shows_differences_and_restores_a_deleted_key(store, log_in) -> None:
    first = store.put("config", "host: a\nport: 80")
    store.put("config", "host: a\nport: 443")
    window = log_in(key="config")
    window.expect(LINES, " host: a", "-port: 80", "+port: 443")
    window.expect(f"{LINES} mark", "80", "443")
    assert window.read(".history .spaces") == []  # the space before a changed word is not at an end

    window.click("button", "Delete")
    window.click("dialog button", "Delete")
    window.expect(LINES, "-host: a", "-port: 443")
    window.expect("#tree .name")
    window.click(f"[aria-label='Restore version {first}']")
    window.click("dialog button", "Restore")
    window.expect("#value", "host: a\nport: 80")
    assert store.get("config") == b"host: a\nport: 80"


def test_the_history_finds_the_change_in_a_large_value(store, log_in) -> None:
    for word in ("old", "new"):
        store.put("large", "x" * 100_000 + "\nsame\nsame\n" + f"{word}\n" + "same\n" * 5)
    window = log_in(key="large")
    window.expect(f"{LINES}:not(.same)", "-old", "+new")
    window.see("The value is large")


def test_a_new_key_overwrites_no_other_and_a_draft_survives_a_visit_elsewhere(store, log_in) -> None:
    store.put("other", "1")
    window = log_in()
    window.click("[aria-label='New key']")
    window.fill("#new-key", "a b/../ü?#%+")
    window.press("Enter")
    window.fill("#value", "mine")
    window.click(".row", "other")
    window.expect("#value", "1")
    store.put("a b/../ü?#%+", "theirs")
    window.tab.evaluate("history.back()")
    window.expect("#value", "mine")
    window.click("button", "Create")
    window.click("button", "Discard mine")
    window.expect("#value", "theirs")

    window.click("[aria-label='New key']")
    window.fill("#new-key", "empty")
    window.press("Enter")
    window.tab.evaluate(LOSE_NEXT_WRITE)
    window.click("button", "Create")
    window.expect(".editor .line", "-theirs")
    window.click("button", "Overwrite version")
    window.see("Saved as version")
    assert store.get("empty") == b""


def test_an_edit_keeps_the_lease_unless_the_user_drops_it(store, log_in) -> None:
    version = store.put("session", "0", "?ttl=600")
    window = log_in(key="session")
    window.wait_for("/^Expires in (10|[5-9]) min/.test(document.querySelector('.lease')?.textContent)")
    first_shown = window.read(".lease")
    window.wait_for(f"document.querySelector('.lease').textContent !== '{first_shown[0]}'")
    for number, has_lease in ((1, True), (2, False)):
        window.fill("#value", str(number))
        if not has_lease:
            window.click("label", "Keep the lease")
        window.click("button", "Save")
        window.see(f"Saved as version {version + number}")
        assert ("SLKV-Lease" in store.send("GET", "/v1/kv/session")[0]) == has_lease

    # A later lease is kept again. After a deletion, there is none to keep.
    store.put("session", "3", "?ttl=600")
    window.expect("#value", "3")
    window.fill("#value", "4")
    window.expect(".editor > .choice:has(:checked)", "Keep the lease. Without it, the key never expires.")
    store.transact({"delete": "session"})
    window.click("button", "Save")
    window.see("The lease is gone, so the key would never expire.")
    window.expect(".editor > .choice")
