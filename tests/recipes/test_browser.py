"""The page `follow-prefix.html` follows a prefix in Chromium."""

import signal
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from socketserver import TCPServer
from typing import Final

import pytest

from tests.recipes.secured_store import SecuredStore, url_of
from tests.recipes.shell import WAIT_SECONDS, Shell, read_commands
from tests.support.chromium import Tab, open_browser
from tests.support.https_server import serve_https
from tests.support.replica.access import token_of
from tests.support.waiting import wait_until
from tools.project import REPOSITORY

(CHANGE_KEY,) = read_commands("Follow a prefix in a browser")
HISTORY_BYTES: Final = 1 << 20
STATUS: Final = "document.querySelector('[role=status]').textContent"
TABLE: Final = "[...document.querySelectorAll('tbody tr')].map(row => [...row.cells].map(cell => cell.textContent))"
FIRST_KEYS: Final = {f"flags/{number:03}": "<b>text</b>" for number in range(101)}
"""More keys than one page of a list has."""


def await_status(tab: Tab, text: str) -> None:
    wait_until(lambda: tab.evaluate(STATUS).startswith(text), what=f"the status {text}", timeout_seconds=WAIT_SECONDS)


def await_table(tab: Tab, expected: Mapping[str, str]) -> None:
    def matches() -> bool:
        assert {key: value for key, value, _ in tab.evaluate(TABLE)} == expected, tab.evaluate(STATUS)
        return True

    wait_until(matches, what="the table", timeout_seconds=WAIT_SECONDS)
    await_status(tab, "Following")


def await_request(tab: Tab, event: str) -> str:
    """Wait for the DevTools event with this name, and return the id of the request that it reports."""
    return str(wait_until(lambda: tab.read_events(event), what=event, timeout_seconds=WAIT_SECONDS)[0]["requestId"])


def read_responses(tab: Tab) -> list[tuple[str, int]]:
    """Return the kind (`Fetch`, `EventSource`) and the status of each response."""
    return [(event["type"], event["response"]["status"]) for event in tab.read_events("Network.responseReceived")]


class WebServer(ThreadingHTTPServer):
    """Unlike its base class, this server does not ask DNS for the name of its address."""

    def server_bind(self) -> None:
        TCPServer.server_bind(self)


@pytest.fixture
def web_server(store: SecuredStore, tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, bytes]]:
    """Serve examples/recipes on the store's host, and yield the origin and the certificate of the server."""
    host = store.replicas[0].host
    handler = partial(SimpleHTTPRequestHandler, directory=REPOSITORY / "examples/recipes")
    with (
        WebServer((host, 0), handler) as server,
        serve_https(server, address=host, folder=tmp_path_factory.mktemp("web")) as certificate,
    ):
        yield f"https://{host}:{server.server_address[1]}", certificate


@pytest.fixture
def tab(store: SecuredStore, web_server: tuple[str, bytes], tmp_path: Path) -> Iterator[Tab]:
    """The page after the login. It shows `FIRST_KEYS`."""
    origin, certificate = web_server
    replica = store.replicas[0]
    replica.options["history-bytes"] = HISTORY_BYTES
    store.start_for("read", prefix="flags/", origins=(origin,))
    store.transact(*({"put": key, "value": value} for key, value in FIRST_KEYS.items()))
    page = f"{origin}/follow-prefix.html?prefix=flags/&store={url_of(replica)}"
    trusted = [certificate, store.certificate.pem.encode()]
    with open_browser(tmp_path / "profile", host=replica.host, trusted=trusted) as browser:
        tab = Tab(browser)
        # A headless browser shows its password dialog as the event `authRequired`.
        tab.call("Fetch.enable", patterns=[{"urlPattern": "*/v1/kv*"}], handleAuthRequests=True)
        tab.call("Page.navigate", url=page)
        tab.call("Fetch.continueRequest", requestId=await_request(tab, "Fetch.requestPaused"))
        login = {"response": "ProvideCredentials", "username": "anyone", "password": token_of("program")}
        tab.call(
            "Fetch.continueWithAuth", requestId=await_request(tab, "Fetch.authRequired"), authChallengeResponse=login
        )
        tab.call("Fetch.disable")
        await_table(tab, FIRST_KEYS)
        tab.events.clear()
        tab.call("Network.enable")
        yield tab


@contextmanager
def disconnected(tab: Tab, store: SecuredStore) -> Iterator[None]:
    """Restart the replica, and hold back the browser's next watch until the end of the block."""
    tab.call("Fetch.enable", patterns=[{"urlPattern": "*/v1/watch*"}])
    store.replicas[0].signal(signal.SIGTERM)
    await_status(tab, "Reconnecting")
    store.stop()
    store.start()
    yield
    tab.call("Fetch.continueRequest", requestId=await_request(tab, "Fetch.requestPaused"))
    tab.call("Fetch.disable")


def test_the_page_follows_changes_and_resumes_after_a_restart(store: SecuredStore, shell: Shell, tab: Tab) -> None:
    shell.run(CHANGE_KEY)
    await_table(tab, {**FIRST_KEYS, "flags/dark": "on"})

    with disconnected(tab, store):
        missed = store.transact({"delete": "flags/", "prefix": True}, {"put": "other", "value": "unseen"})
        last = store.transact({"put": "flags/new", "value": "written meanwhile"})
    await_table(tab, {"flags/new": "written meanwhile"})
    assert read_responses(tab) == [("EventSource", 200)]
    # The URL of the watch has the revision of the list. Without Last-Event-ID, `flags/dark` would arrive again.
    messages = tab.read_events("Network.eventSourceMessageReceived")
    resumed = [message for message in messages if message["requestId"] == messages[-1]["requestId"]]
    assert [int(message["eventId"]) for message in resumed if message["eventName"] == "message"] == [missed, last]


def test_the_page_lists_again_when_the_history_is_gone(store: SecuredStore, tab: Tab) -> None:
    with disconnected(tab, store):
        store.transact({"delete": "flags/", "prefix": True})
        for letter in "abcdef":
            store.transact({"put": "ballast", "value": letter * (HISTORY_BYTES // 2)})
        store.transact({"put": "flags/new", "value": "written meanwhile"})
    await_table(tab, {"flags/new": "written meanwhile"})
    assert read_responses(tab) == [("EventSource", 410), ("Fetch", 200), ("EventSource", 200)]
