"""A window with the console, which tests read, click and type in."""

import json
from collections.abc import Callable
from typing import Any, Final
from urllib.parse import quote

from tests.support.chromium import Browser, Tab
from tests.support.waiting import DeadlinePassed, wait_until

WAIT_SECONDS: Final = 20.0
_KEY_CODES: Final = {
    "Tab": 9, "Enter": 13, "Escape": 27, "End": 35, "Home": 36, "ArrowLeft": 37, "ArrowUp": 38, "ArrowRight": 39,
    "ArrowDown": 40, "Delete": 46, "a": 65, "s": 83, "v": 86, "z": 90, "/": 191,
}  # fmt: skip
_CONTROL: Final = 2


class Window:
    """Each method that needs an element waits for it."""

    def __init__(self, browser: Browser, url: str) -> None:
        self.tab = Tab(browser)
        self.tab.call("Emulation.setDeviceMetricsOverride", width=1280, height=800, deviceScaleFactor=1, mobile=False)
        self.tab.call("Emulation.setFocusEmulationEnabled", enabled=True)  # the tab stays visible behind another one
        self.tab.call("Log.enable")
        self.tab.call("Runtime.enable")
        self.tab.call("Page.navigate", url=url)

    def wait_for(self, expression: str) -> Any:
        """Return the value of a JavaScript expression as soon as it is true."""
        try:
            return _wait(lambda: self.tab.evaluate(expression), expression)
        except DeadlinePassed as error:
            error.add_note(f"The page shows: {self.tab.evaluate('document.body?.innerText')}")
            raise

    def read(self, selector: str) -> list[str]:
        """Return the text of each element, or its value if it is a field."""
        to_text = "each => each.matches('textarea') ? each.value : each.textContent"
        return list(self.tab.evaluate(f"{_select(selector)}.map({to_text})"))

    def expect(self, selector: str, *texts: str) -> None:
        """Wait until the elements have exactly these texts."""

        def probe() -> bool:
            assert (found := self.read(selector)) == list(texts), found
            return True

        _wait(probe, f"{selector} with {texts}")

    def see(self, text: str) -> None:
        """Wait until the page shows this text."""
        self.wait_for(f"document.body?.innerText.includes({json.dumps(text)})")

    def click(self, selector: str, text: str = "") -> None:
        """Click the first element that contains `text`, once it is visible and not covered.

        The check and the click are one step, because a change from the store can move the element at any time.
        """
        self.wait_for(f"""(() => {{
            const element = {_select(selector)}.find(each => each.textContent.includes({json.dumps(text)}));
            if (!element) return false;
            element.scrollIntoView({{block: "nearest"}});
            const [box] = element.getClientRects();
            if (!box || !element.contains(document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2))) {{
                return false;
            }}
            element.focus();
            element.click();
            return true;
        }})()""")

    def press(self, *keys: str, control: bool = False) -> None:
        """Press and release each key."""
        for key in keys:
            event = {"key": key, "windowsVirtualKeyCode": _KEY_CODES[key], "modifiers": _CONTROL * control}
            text = "\r" if key == "Enter" and not control else ""
            self.tab.call("Input.dispatchKeyEvent", type="keyDown", text=text, **event)
            self.tab.call("Input.dispatchKeyEvent", type="keyUp", **event)

    def type(self, text: str) -> None:
        """Replace the content of the field that has the focus."""
        self.press("a", control=True)
        self.tab.call("Input.insertText", text=text)

    def fill(self, selector: str, text: str) -> None:
        """Click a field, and replace its content."""
        self.click(selector)
        self.type(text)

    def select(self, start: int, end: int) -> None:
        """Focus the value, and select a part of its text."""
        self.tab.evaluate(
            f"{_select('#value')}.forEach(each => (each.focus(), each.setSelectionRange({start}, {end})))"
        )

    def paste(self, text: str) -> None:
        """Put a text on the clipboard, and paste it into the field that has the focus."""
        self.tab.evaluate(f"navigator.clipboard.writeText({json.dumps(text)})")
        self.press("v", control=True)

    def open_key(self, key: str) -> None:
        """Select a key, and wait for its value."""
        self.tab.evaluate(f"window.lastField = document.querySelector('#value'); location.hash = '#key={quote(key)}'")
        self.wait_for("![null, window.lastField].includes(document.querySelector('#value'))")

    def list_errors(self) -> list[object]:
        """Return the page's exceptions, and all that the browser has logged except for failed requests."""
        entries = [event["entry"] for event in self.tab.read_events("Log.entryAdded")]
        logged = [entry for entry in entries if entry["source"] != "network" and entry["level"] != "verbose"]
        return [*logged, *self.tab.read_events("Runtime.exceptionThrown")]


def _wait(probe: Callable[[], Any], what: str) -> Any:
    return wait_until(probe, what=what, timeout_seconds=WAIT_SECONDS, every_seconds=0.03)


def _select(selector: str) -> str:
    return f"[...document.querySelectorAll({json.dumps(selector)})]"
