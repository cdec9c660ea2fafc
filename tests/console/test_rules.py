"""Pure functions of the page, for cases that would take long to set up with a store."""

from collections.abc import Callable, Iterator
from typing import Any

import orjson
import pytest

from tests.console.window import Window


@pytest.fixture(scope="module")
def call(browser, shared_store) -> Iterator[Callable[..., Any]]:
    """Calls a function that a module of the console exports."""
    window = Window(browser, f"{shared_store.url}/ui/")
    window.see("Log in")
    yield lambda module, name, *arguments: window.tab.evaluate(
        f"import('./{module}').then(module => module.{name}(...{orjson.dumps(arguments).decode()}))"
    )
    window.tab.close()


def test_foreign_records_with_different_values_are_different_versions(call) -> None:
    one, other = ({"version": 0, "value": value} for value in "ab")
    assert call("writing.js", "isSameVersion", one, one)
    assert not call("writing.js", "isSameVersion", one, other)


def test_a_view_rests_at_most_ten_seconds_after_a_slow_load(call) -> None:
    assert [call("live.js", "restAfter", load_ms) for load_ms in (1, 500, 29_000)] == [150, 2000, 10_000]


def test_a_key_with_thousands_of_slashes_opens_twenty_folders(call) -> None:
    assert call("tree.js", "listFolders", "a/b/c") == ["a/", "a/b/"]
    assert len(call("tree.js", "listFolders", "/" * 4096)) == 20
