"""A headless Chromium with one tab, controlled through the Chrome DevTools Protocol on a pipe."""

import base64
import hashlib
import itertools
import json
import os
import select
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from tests.recipes.shell import WAIT_SECONDS

_OPTIONS: Final = (
    "--headless",
    "--remote-debugging-pipe",
    "--disable-gpu",
    "--no-first-run",
    # The browser must not contact other machines.
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-quic",
    "--disable-sync",
    "--no-proxy-server",
)


class Tab:
    """A tab of the browser.

    Attributes:
        events: The events of the protocol that have arrived during calls, in order.
    """

    def __init__(self, browser: "subprocess.Popen[bytes]") -> None:
        assert browser.stdin
        assert browser.stdout
        self.events: list[dict[str, Any]] = []
        self._to_browser, self._from_browser = browser.stdin, browser.stdout
        self._unread = b""
        self._ids = itertools.count(1)
        self._session: dict[str, str] = {}
        target = self.call("Target.createTarget", url="about:blank")
        self._session = self.call("Target.attachToTarget", **target, flatten=True)

    def _receive(self) -> dict[str, Any]:
        while b"\0" not in self._unread:
            if not select.select([self._from_browser], [], [], WAIT_SECONDS)[0]:
                raise SystemError("Chromium does not answer")
            if not (data := self._from_browser.read(1 << 16)):
                raise SystemError("Chromium has ended")
            self._unread += data
        message, _, self._unread = self._unread.partition(b"\0")
        return dict(json.loads(message))

    def call(self, method: str, **parameters: object) -> dict[str, Any]:
        """Call a method of the protocol, and return its result."""
        request = {"id": next(self._ids), "method": method, "params": parameters, **self._session}
        self._to_browser.write(json.dumps(request).encode() + b"\0")
        while (message := self._receive()).get("id") != request["id"]:
            self.events.append(message)
        assert "error" not in message, message
        return dict(message["result"])

    def evaluate(self, expression: str) -> Any:
        """Return the value of a JavaScript expression."""
        result = self.call("Runtime.evaluate", expression=expression, returnByValue=True)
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
def open_tab(profile: Path, *, host: str, trusted: Sequence[bytes]) -> Iterator[Tab]:
    """Yield the tab of a new browser. It reaches only `host`, and accepts the server certificates `trusted` (PEM)."""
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
            yield Tab(browser)
        finally:
            os.killpg(browser.pid, signal.SIGKILL)
