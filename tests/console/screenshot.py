"""Takes the picture of the console for the README and the manual. It needs Chromium, which `make console` installs.

Run it with `.venv/bin/python -m tests.console.screenshot`.
"""

import base64
import json
import tempfile
from pathlib import Path
from typing import Final

from sharedlogkv.client import BlockingStore, Put
from tests.console.window import Window
from tests.support.chromium import open_browser
from tests.support.replica.access import build_user, token_of
from tests.support.replica.process import running
from tools.project import REPOSITORY

PICTURE: Final = REPOSITORY / "docs/console.png"
USERS: Final = ("admin", "deploy", "on-call")
SHOWN_KEY: Final = "services/checkout/config"


def fill_store(url: str) -> None:
    """Write the settings of a shop, as several users."""
    admin, deploy, on_call = (BlockingStore(url, bearer_token=token_of(user)) for user in USERS)
    config = {"currency": "EUR", "timeoutMs": 2500, "retries": 3}
    deploy.transaction(then=[Put(f"tenants/{number}", "active") for number in range(120)])
    deploy.put("services/catalog/config", "{}")
    deploy.put(SHOWN_KEY, json.dumps(config, indent=2))
    for flag in ("dark-mode", "new-search", "old-cart"):
        admin.put(f"flags/{flag}", "on")
    for number in (1, 2):
        deploy.put(f"services/checkout/pods/{number}", f"10.0.0.{number}:80")
    admin.delete("flags/old-cart")
    on_call.put(SHOWN_KEY, json.dumps(config | {"timeoutMs": 800}, indent=2))


def take_picture(folder: Path) -> bytes:
    """Return a PNG of the console of a new store. `folder` takes the temporary files."""
    access_file = folder / "access.json"
    access_file.write_text(json.dumps({"users": [build_user(user, "admin") for user in USERS]}))
    with (
        running("--write-mode=Leader", f"--access-file={access_file}", "--owner=cluster/shop/settings") as replica,
        open_browser(folder / "profile", host="127.0.0.1") as browser,
    ):
        url = f"http://127.0.0.1:{replica.http_port}"
        fill_store(url)
        window = Window(browser, f"{url}/ui/#token={token_of('admin')}&key={SHOWN_KEY}")
        window.tab.call("Emulation.setDeviceMetricsOverride", width=1280, height=640, deviceScaleFactor=1, mobile=False)
        window.tab.call("Emulation.setScrollbarsHidden", hidden=True)
        for text in ("Live", "Restore", "flags/old-cart"):
            window.see(text)
        window.wait_for("document.querySelector('#tree').innerText.includes('pods/')")
        window.tab.evaluate("document.fonts.ready")
        return base64.b64decode(window.tab.call("Page.captureScreenshot")["data"])


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as temporary:
        PICTURE.write_bytes(take_picture(Path(temporary)))
