"""The login, and what each user sees."""

from tests.support.replica.access import token_of

NAMES = "#tree .name"


def test_a_user_logs_in_stays_logged_in_and_logs_out(store, open_url) -> None:
    store.put("colour", "blue")
    window = open_url(f"{store.url}/ui")
    window.fill("#token", "wrong")
    window.press("Enter")
    window.see("The credentials are missing or not valid")
    window.fill("#token", token_of("admin"))
    window.press("Enter")
    window.expect(NAMES, "colour")

    window.tab.evaluate("window.isOld = true; location.reload()")
    window.wait_for("!window.isOld && document.querySelector('#tree .name') !== null")
    window.click("button", "Log out")
    window.see("Log in to SharedLogKV")
    assert window.tab.evaluate("sessionStorage.length + localStorage.length + document.cookie.length") == 0


def test_a_user_from_etcds_api_logs_in_with_its_name_and_password(store, open_url) -> None:
    window = open_url(f"{store.url}/ui")
    window.fill("#user", "zoë")
    window.fill("#token", " pass: wörd")
    window.press("Enter")
    window.expect(".user", "zoë")


def test_a_token_leaves_the_address_and_the_next_user_sees_nothing_of_the_last(store, log_in) -> None:
    store.transact({"put": "shop/a", "value": "1"}, {"put": "secret", "value": "2"})
    window = log_in(key="shop/a")
    window.expect("#value", "1")
    assert window.tab.evaluate("location.href") == f"{store.url}/ui/#key=shop/a"
    window.fill("#value", "a draft")
    window.see("Not saved yet")

    window.tab.call("Page.navigate", url=f"{store.url}/ui/#token={token_of('shop')}&key=shop/a")  # loads no new page
    window.expect(".user", "shop")
    window.expect(".summary", "1 key")
    window.expect("#value", "1")
    assert "token" not in str([entry["url"] for entry in window.tab.call("Page.getNavigationHistory")["entries"]])


def test_a_restricted_user_sees_and_counts_only_its_keys(store, log_in) -> None:
    for key in ("shop/cart", "teams/flags/dark", "teams/secret/1", "teams/secret/2", "secret"):
        store.put(key, "on")
    window = log_in("shop", key="teams/flags/dark")
    window.expect(NAMES, "shop/", "teams/", "flags/", "dark")
    window.expect("#tree .count, .summary", "2 keys", "1", "1", "1")
    window.see("Your rules do not allow writing this key.")
    assert window.read("main button:not(.copy, .history *)") == []

    window.see("Live")
    store.transact({"put": "secret", "value": "2"}, {"put": "shop/cart", "value": "2"})
    window.expect(".changes li:first-child .name", "shop/cart")
    assert "secret" not in window.read(".changes .name")
    window.fill("#search", "secret")
    window.expect(".summary", "0 of 2 keys")
    window.click("#tree a")
    window.see("Your rules do not allow reading this key.")
    window.click("nav a", "Overview")
    window.see("The overview is not available to you")


def test_a_monitor_sees_only_the_overview(store, log_in) -> None:
    store.put("a", "1")
    window = log_in("monitor")
    window.expect("nav a", "Overview")
    window.see("This replica")
    revision = store.put("b", "1")
    window.expect(".tiles > :is(:nth-child(2), :nth-child(3)) .figure", str(revision), "2")
    window.wait_for("document.querySelectorAll('.chart polyline').length === 6")
    figures = dict(zip(window.read(".chart h2"), window.read(".chart .figure"), strict=True))
    assert figures["Memory"].endswith(" MiB")
    assert window.read(".chart:nth-child(2) footer > :last-child") != ["Peak 0/s"]
