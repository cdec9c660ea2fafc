"""One browser and one store serve all tests. Each test has its own windows, and begins without keys."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.console.store import Store
from tests.console.window import Window
from tests.support.chromium import Browser, open_browser
from tests.support.replica.access import build_user, token_of
from tests.support.replica.process import running

FIRST_REVISION = 2**52 - 1000
SHOP_RULES = [{"prefix": "shop/", "actions": ["read", "write"]}, {"prefix": "teams/flags/", "actions": ["read"]}]
USERS = [build_user("admin", "admin"), build_user("shop", rules=SHOP_RULES), build_user("monitor", "monitor")]


@pytest.fixture(scope="session")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    with open_browser(tmp_path_factory.mktemp("profile"), host="127.0.0.1") as opened:
        opened.call("Browser.grantPermissions", {"permissions": ["clipboardReadWrite", "clipboardSanitizedWrite"]})
        yield opened


@pytest.fixture(scope="session")
def access_file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("access") / "access.json"
    path.write_text(json.dumps({"users": USERS}))
    return path


@pytest.fixture(scope="session")
def shared_store(access_file: Path) -> Iterator[Store]:
    """Its revisions are close to their limit, so every test shows that the page keeps them exact."""
    flags = "--write-mode=Leader", "--etcd-port=0", "--etcd-user-management=true", f"--access-file={access_file}"
    with running(*flags) as replica:
        (etcd_port,) = (line["etcd_port"] for line in replica.lines if "etcd_port" in line)
        store = Store(replica.http_port)
        store.put("first", "waits for the leader")
        Store(etcd_port).send("POST", "/v3/sharedlogkv/raise-revision", b'{"revision":"%d"}' % FIRST_REVISION)
        Store(etcd_port).send("POST", "/v3/auth/user/add", '{"name":"zoë","password":" pass: wörd"}'.encode())
        Store(etcd_port).send("POST", "/v3/auth/user/grant", '{"user":"zoë","role":"root"}'.encode())
        assert store.put("first", "") > FIRST_REVISION
        yield store


@pytest.fixture
def store(shared_store: Store) -> Store:
    shared_store.transact({"delete": "", "prefix": True})
    return shared_store


@pytest.fixture
def open_url(browser: Browser) -> Iterator[Callable[[str], Window]]:
    """Opens windows. The test fails if one has thrown an exception, or has violated its Content-Security-Policy."""
    windows: list[Window] = []

    def open_window(url: str) -> Window:
        windows.append(Window(browser, url))
        return windows[-1]

    yield open_window
    errors = [error for window in windows for error in window.list_errors()]
    for window in windows:
        window.tab.close()
    assert errors == []


@pytest.fixture
def log_in(store: Store, open_url: Callable[[str], Window]) -> Callable[..., Window]:
    """Opens the console of `store` as a user, and optionally at a percent-encoded key."""
    return lambda user="admin", key="": open_url(f"{store.url}/ui/#token={token_of(user)}" + (key and f"&key={key}"))
