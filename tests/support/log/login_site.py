"""A broker, the services that issue its tokens, and the product's processes that log in to it.

The site remembers every secret that was issued and everything that the processes have shown, so it can find a leak.
"""

import base64
import os
import secrets
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qs

from tests.support.certificates import mount_secret
from tests.support.log.cloud_tokens import cloud_tokens
from tests.support.log.login_broker import SCRAM_PASSWORD, Listener, login_broker
from tests.support.log.token_server import build_response, sign_token, token_server
from tests.support.replica.client import ReplicaClient
from tests.support.secret_search import find_secrets
from tests.support.server_process import ServerProcess
from tools.testbed.cloud_metadata import SWITCHED_OFF

DEADLINE_SECONDS: Final = 120.0
LONG_LIFETIME_SECONDS: Final = 3600


@dataclass(frozen=True, slots=True)
class LoginSettings:
    """The settings with which a process logs in at a listener.

    Attributes:
        options: words of the command line.
        properties: a client.properties, which also names the brokers.
        variables: further variables of the process.
    """

    listener: Listener
    options: Sequence[str] = ()
    properties: Path | None = None
    variables: Mapping[str, str] = field(default_factory=dict)


class Program(ServerProcess):
    """A process of `sharedlogkv-replica`."""

    def connect(self, host: str, port: str) -> ReplicaClient:
        """Return a client of a replica's `http_port` or `admin_port`, once the replica has started."""
        return ReplicaClient(host, self._start_line[port], timeout_seconds=2 * DEADLINE_SECONDS)

    @cached_property
    def _start_line(self) -> dict[str, Any]:
        what = f"the start of {self.name}"
        return self.wait_until(lambda: self.logged("replica started"), what=what, timeout_seconds=DEADLINE_SECONDS)[0]


class LoginSite:
    """Starts everything in `stack`.

    Attributes:
        token_file: a service account's token, which is replaced as the kubelet does it.
        identity_file: a service account's token that outlasts the tests, so that an outage concerns only a service.
    """

    def __init__(self, stack: ExitStack, folder: Path, session_seconds: float) -> None:
        self.folder = folder
        self._secrets: list[str] = []
        self.broker = stack.enter_context(login_broker(folder, session_seconds=session_seconds))
        self.oauth = stack.enter_context(token_server(folder))
        self.cloud = stack.enter_context(cloud_tokens(folder))
        self.broker.aws_keys, self.broker.google_tokens = self.cloud.aws_keys, self.cloud.google_tokens
        self.token_file = folder / "serviceaccount/token"
        self.identity_file = folder / "identity"
        self.identity_file.write_text(self.note_secret(sign_token(lifetime_seconds=LONG_LIFETIME_SECONDS)))
        self._programs: list[Program] = []
        self._shown: set[bytes] = set()
        self._projecting = threading.Lock()
        self.set_lifetime(LONG_LIFETIME_SECONDS)
        stack.enter_context(self._renewing_token_file())

    def set_lifetime(self, seconds: int) -> None:
        """Give all new tokens and temporary credentials this lifetime."""
        self.oauth.lifetime_seconds = self.cloud.lifetime_seconds = seconds
        self._project_token()

    @contextmanager
    def outage(self) -> Iterator[None]:
        """Let the services answer 503, and the token file grow old."""
        self.oauth.raw_response = self.cloud.raw_response = build_response(503)
        try:
            yield
        finally:
            self.oauth.raw_response = self.cloud.raw_response = None
            self._project_token()

    def replace_client_secret(self) -> None:
        """Give the OAuth client a new secret, at the token endpoint and in all files of settings."""
        old, self.oauth.secret = self.note_secret(self.oauth.secret), secrets.token_hex(16)
        for file in (*self.folder.glob("*-secret"), *self.folder.glob("*.properties")):
            self.write("new", file.read_text().replace(old, self.oauth.secret)).replace(file)

    def _project_token(self) -> None:
        with self._projecting:
            token = self.note_secret(sign_token(lifetime_seconds=self.oauth.lifetime_seconds))
            mount_secret(self.token_file.parent, {self.token_file.name: token})

    @contextmanager
    def _renewing_token_file(self) -> Iterator[None]:
        is_over = threading.Event()

        def renew() -> None:
            while not is_over.wait(0.1):
                age_seconds = time.time() - self.token_file.stat().st_mtime
                if self.oauth.raw_response is None and age_seconds > self.oauth.lifetime_seconds / 2:
                    self._project_token()

        thread = threading.Thread(target=renew, name="kubelet")
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()

    def write(self, name: str, content: str | bytes) -> Path:
        """Return a new file with this content."""
        path = self.folder / f"{secrets.token_hex(4)}-{name}"
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return path

    @contextmanager
    def run(self, name: str, words: Sequence[str], login: LoginSettings) -> Iterator[Program]:
        """Run `sharedlogkv-replica` with the most verbose log, and without the credentials of this machine."""
        environment = {name: os.environ[name] for name in ("PATH", "PYTHONPATH") if name in os.environ}
        environment |= {"HOME": str(self.folder), "SLKV_REPLICA_LOG_LEVEL": "debug"}
        environment |= {**SWITCHED_OFF, **self.cloud.environment, **login.variables}
        output = self.write(f"{name}.log", "")
        with Program([*words, *login.options], output=output, environ=environment, name=name) as program:
            self._programs.append(program)
            yield program

    def note_secret(self, secret: str) -> str:
        """Remember a secret that no service has issued, and return it."""
        self._secrets.append(secret)
        return secret

    def note_shown(self, text: bytes) -> bytes:
        """Remember an answer of a process, and return it."""
        self._shown.add(text)
        return text

    def note_arguments(self) -> None:
        """Remember the arguments of all running processes and of their children."""
        pids = [str(program.process.pid) for program in self._programs if program.process.returncode is None]
        for pid in pids:
            with suppress(FileNotFoundError, ProcessLookupError):  # it has just ended
                self.note_shown(Path(f"/proc/{pid}/cmdline").read_bytes())
                for thread in Path(f"/proc/{pid}/task").iterdir():
                    pids += (thread / "children").read_text().split()

    def find_leaks(self) -> set[str]:
        """Return the secrets that are in an output, in the arguments of a process, or in a noted answer."""
        self.note_arguments()
        texts = [*self._shown, *(program.output.read_bytes() for program in self._programs)]
        issued = {self.broker.plain_password, self.oauth.secret, *self._secrets, *self.oauth.tokens}
        issued |= {*self.cloud.google_tokens}
        for key in list(self.cloud.aws_keys.values()):
            issued |= {key.secret, key.session_token or key.secret}
        for login in list(self.broker.logins):
            issued.add(login.token)
            if login.listener == Listener.IAM:
                issued |= {*parse_qs(base64.urlsafe_b64decode(login.token + "==").decode())["X-Amz-Signature"]}
        short = {SCRAM_PASSWORD for text in texts if SCRAM_PASSWORD.encode() in text}
        return find_secrets({secret.encode(): secret for secret in issued}, texts) | short


@contextmanager
def login_site(folder: Path, *, session_seconds: float) -> Iterator[LoginSite]:
    """Yield a site whose broker ends each session after this time at the latest."""
    with ExitStack() as stack:
        yield LoginSite(stack, folder, session_seconds)
