"""Runs kubectl as a subprocess, so that kubeconfig files, login plugins and proxies work as usual."""

import asyncio
import contextlib
import json
import os
import re
import signal
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

from sharedlogkv.api.names import PLUGIN_MANAGER
from sharedlogkv.cli.errors import CommandFailed, ExitStatus

Manifest = dict[str, Any]

LOOPBACK: Final = "127.0.0.1"
_MANAGER: Final = f"--field-manager={PLUGIN_MANAGER}"
_FORWARDING: Final = re.compile(rb"Forwarding from 127\.0\.0\.1:(\d+) ")
_DENIED: Final = re.compile(r"forbidden|unauthorized|must be logged in", re.IGNORECASE)
_MISSING: Final = re.compile(r"\(NotFound\)|^Error in configuration|^error: (context|stat) ")


@dataclass(frozen=True, slots=True)
class Forward:
    """A running `kubectl port-forward`.

    Attributes:
        port: the local port.
        ended: done when kubectl has ended, for example because the pod is gone.
    """

    port: int
    ended: asyncio.Future[Any]


@dataclass(frozen=True, slots=True)
class Kubectl:
    """The program kubectl. Its methods raise `CommandFailed` with kubectl's error.

    Attributes:
        options: options for each call, such as `--context=prod`.
        timeout_seconds: longest wait for a result.
    """

    options: Sequence[str]
    timeout_seconds: float

    async def get(self, *words: str) -> Manifest:
        """Return the object or the list that `kubectl get` prints."""
        async with self._start("get", "--output=json", *words) as process, self._limit_time("get"):
            output, errors = await process.communicate()
        if process.returncode:
            raise _build_failure(errors)
        manifest: Manifest = json.loads(output)
        return manifest

    async def find(self, name: str) -> Manifest | None:
        """Return the object `KIND/NAME`, or None if it does not exist."""
        try:
            return await self.get(name)
        except CommandFailed as error:
            if error.status is ExitStatus.FAILED and str(error).endswith('" not found'):
                return None
            raise

    async def read_log(self, pod: str, options: Sequence[str], receive: Callable[[str], None], *, follow: bool) -> None:
        """Pass each line of `kubectl logs` to `receive`. Without `follow`, the timeout limits each silence."""
        async with self._start("logs", f"pod/{pod}", *options, f"--follow={str(follow).lower()}") as process:
            assert process.stdout is not None
            rest = b""
            try:
                while True:
                    async with contextlib.nullcontext() if follow else self._limit_time("logs"):
                        if not (chunk := await process.stdout.read(1 << 16)):
                            break
                    *lines, rest = (rest + chunk).split(b"\n")
                    for line in lines:
                        receive(line.decode(errors="replace"))
                _, errors = await process.communicate()
            finally:
                _kill(process)
                await process.communicate()  # asyncio reports the end of a process only after its output was read.
        if process.returncode:
            raise _build_failure(errors)
        if rest:
            receive(rest.decode(errors="replace"))

    async def create(self, manifest: Manifest) -> None:
        """Create an object, unless it exists. The manifest is in no argument and no file."""
        words = "create", "--filename=-", _MANAGER
        async with self._start(*words, has_input=True) as process, self._limit_time("create"):
            _, errors = await process.communicate(json.dumps(manifest).encode())
        if process.returncode and b"(AlreadyExists)" not in errors:
            raise _build_failure(errors)

    async def create_job(self, name: str, *, cron_job: str) -> None:
        """Create a Job from the template of a CronJob."""
        words = "create", "job", name, f"--from=cronjob/{cron_job}", _MANAGER
        async with self._start(*words) as process, self._limit_time("create"):
            _, errors = await process.communicate()
        if process.returncode:
            raise _build_failure(errors)

    async def patch(self, name: str, patch: Manifest, *, is_dry_run: bool = False) -> bool:
        """Apply a merge patch to `KIND/NAME`. Return False if its `resourceVersion` is outdated."""
        words = "--type=merge", f"--patch={json.dumps(patch)}", f"--dry-run={'server' if is_dry_run else 'none'}"
        async with self._start("patch", name, *words, _MANAGER) as process, self._limit_time("patch"):
            _, errors = await process.communicate()
        if b" is invalid" in errors or (is_dry_run and b"unknown field" in errors):
            raise CommandFailed(" ".join(errors.decode(errors="replace").split()), ExitStatus.USAGE)
        if process.returncode and b"(Conflict)" not in errors:
            raise _build_failure(errors)
        return not process.returncode

    @contextlib.asynccontextmanager
    async def forward(self, pod: str, pod_port: int, *, local_port: int | None = None) -> AsyncIterator[Forward]:
        """Forward a port on `LOOPBACK`, by default a free one, to a port of a pod."""
        ports = f"{local_port or ''}:{pod_port}"
        async with self._start("port-forward", f"--address={LOOPBACK}", f"pod/{pod}", ports) as process:
            assert process.stdout is not None
            async with self._limit_time("port-forward"):
                announcement = _FORWARDING.match(await process.stdout.readline())
                if announcement is None:
                    raise _build_failure((await process.communicate())[1])
            # kubectl prints a line for each connection, and would block if its output were not read.
            ended = asyncio.create_task(process.communicate())
            try:
                yield Forward(int(announcement[1]), ended)
            finally:
                ended.cancel()

    @contextlib.asynccontextmanager
    async def _start(self, *words: str, has_input: bool = False) -> AsyncIterator[asyncio.subprocess.Process]:
        """Start kubectl, and end it after the block. It never gets our stdin, which may hold the value for `put`."""
        pipe = asyncio.subprocess.PIPE
        stdin = pipe if has_input else asyncio.subprocess.DEVNULL
        try:
            process = await asyncio.create_subprocess_exec(
                "kubectl", *self.options, *words, stdin=stdin, stdout=pipe, stderr=pipe, start_new_session=True
            )
        except OSError as error:
            raise CommandFailed(f"can't run kubectl: {error.strerror}; install it in a folder of PATH") from error
        try:
            yield process
        finally:
            _kill(process)
            await process.wait()

    @contextlib.asynccontextmanager
    async def _limit_time(self, verb: str) -> AsyncIterator[None]:
        try:
            async with asyncio.timeout(self.timeout_seconds):
                yield
        except TimeoutError as error:
            message = (
                f"`kubectl {verb}` did not answer within {self.timeout_seconds:g} s; "
                "check your login and the cluster with `kubectl get slkv`, or raise --timeout"
            )
            raise CommandFailed(message, ExitStatus.UNAVAILABLE) from error


def _kill(process: asyncio.subprocess.Process) -> None:
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)  # A login plugin that waits would keep the pipes open.


def _build_failure(errors: bytes) -> CommandFailed:
    """Return the error in kubectl's last line. The lines before it are warnings and log messages."""
    line = (errors.decode(errors="replace").strip().splitlines() or ["kubectl ended without a message"])[-1]
    message = re.sub(r"^(Error from server( \(\w+\))?|error): ", "", line)
    if "doesn't have a resource type" in line:
        return CommandFailed(f"{message}; check the context, or install the operator")
    if _DENIED.search(line):
        return CommandFailed(message, ExitStatus.ACCESS_DENIED)
    return CommandFailed(message, ExitStatus.FAILED if _MISSING.search(line) else ExitStatus.UNAVAILABLE)
