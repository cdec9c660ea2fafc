"""A headless Chromium that is controlled through the Chrome DevTools Protocol on a pipe."""

import base64
import hashlib
import itertools
import json
import os
import select
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

_ANSWER_SECONDS: Final = 45.0
_OPTIONS: Final = (
    "--headless",
    "--remote-debugging-pipe",
    "--disable-gpu",
    "--no-first-run",
    # Without animations and with fewer processes, a tab takes less processor time.
    "--force-prefers-reduced-motion",
    "--disable-extensions",
    "--disable-features=SpareRendererForSitePerProcess,BackForwardCache",
    # The browser must not contact other machines.
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-quic",
    "--disable-sync",
    "--no-proxy-server",
)


class Browser:
    """The connection to a browser.

    Attributes:
        events: The events of the protocol that have arrived during calls, in order, by the session of their tab.
    """

    def __init__(self, process: "subprocess.Popen[bytes]") -> None:
        assert process.stdin
        assert process.stdout
        self.events: dict[str, list[dict[str, Any]]] = {}
        self._to_browser, self._from_browser = process.stdin, process.stdout
        self._unread = b""
        self._ids = itertools.count(1)

    def _receive(self) -> dict[str, Any]:
        while b"\0" not in self._unread:
            if not select.select([self._from_browser], [], [], _ANSWER_SECONDS)[0]:
                raise SystemError("Chromium does not answer")
            if not (data := self._from_browser.read(1 << 16)):
                raise SystemError("Chromium has ended")
            self._unread += data
        message, _, self._unread = self._unread.partition(b"\0")
        return dict(json.loads(message))

    def call(self, method: str, parameters: Mapping[str, object], *, session: str = "") -> dict[str, Any]:
        """Call a method of the protocol, and return its result."""
        request = {"id": next(self._ids), "method": method, "params": parameters}
        self._to_browser.write(json.dumps(request | ({"sessionId": session} if session else {})).encode() + b"\0")
        while (message := self._receive()).get("id") != request["id"]:
            self.events.setdefault(message.get("sessionId", ""), []).append(message)
        assert "error" not in message, message
        return dict(message["result"])


class Tab:
    """A new tab of the browser.

    Attributes:
        events: The events of the protocol that have arrived during calls, in order.
    """

    def __init__(self, browser: Browser) -> None:
        self._browser = browser
        self._target = browser.call("Target.createTarget", {"url": "about:blank"})
        self._session = browser.call("Target.attachToTarget", {**self._target, "flatten": True})["sessionId"]
        self.events = browser.events.setdefault(self._session, [])

    def close(self) -> None:
        """Close the tab, without asking its page."""
        self._browser.call("Target.closeTarget", self._target)

    def call(self, method: str, **parameters: object) -> dict[str, Any]:
        """Call a method of the protocol, and return its result."""
        return self._browser.call(method, parameters, session=self._session)

    def evaluate(self, expression: str) -> Any:
        """Return the value of a JavaScript expression, or of its promise."""
        result = self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in result, result
        return result["result"].get("value")

    def read_events(self, method: str) -> list[dict[str, Any]]:
        """Return the parameters of all events with this name so far."""
        self.call("Browser.getVersion")  # Any call reads the events that have arrived.
        return [event["params"] for event in self.events if event.get("method") == method]


def _hash_public_key(certificate_pem: bytes) -> str:
    key = x509.load_pem_x509_certificate(certificate_pem).public_key()
    digest = hashlib.sha256(key.public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)).digest()
    return base64.b64encode(digest).decode()


@contextmanager
def open_browser(profile: Path, *, host: str, trusted: Sequence[bytes] = ()) -> Iterator[Browser]:
    """Yield a new browser. It reaches only `host`, and accepts the server certificates `trusted` (PEM)."""
    options = [
        *_OPTIONS,
        f"--user-data-dir={profile}",
        f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {host}",
        f"--ignore-certificate-errors-spki-list={','.join(map(_hash_public_key, trusted))}",
        *(["--no-sandbox"] if os.geteuid() == 0 else []),  # Chromium refuses to start as root with its sandbox
    ]
    # Chromium reads the protocol from descriptor 3, and writes it to descriptor 4.
    command = ["sh", "-c", 'exec chromium "$@" 3<&0 4>&1 </dev/null >&2', "sh", *options]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, bufsize=0, start_new_session=True) as browser:
        try:
            yield Browser(browser)
        finally:
            os.killpg(browser.pid, signal.SIGKILL)
