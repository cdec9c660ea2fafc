"""Answers the plugin's calls of kubectl from a `FakeKube`."""

import argparse
import asyncio
import base64
import json
import shlex
import socket
import sys
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path
from typing import Final

from sharedlogkv_operator.core.errors import KubeUnavailable
from tests.support.operator.fakes import FakeKube, Manifest
from tests.support.tcp_proxy import tcp_proxy

KINDS: Final = {"secret": "Secret", "deployment": "Deployment", "pod": "Pod"}
"""The plugin's other name is that of the store's resource."""

_PARSER: Final = argparse.ArgumentParser(allow_abbrev=False)
_PARSER.add_argument("words", nargs="*")
for _option in ("output", "selector", "field-selector", "filename", "type", "patch", "dry-run", "address", "namespace"):
    _PARSER.add_argument(f"--{_option}")
_PARSER.add_argument("--field-manager", default="kubectl-patch")
_PARSER.add_argument("--show-managed-fields", nargs="?")


class _ServerError(Exception):
    """The error that kubectl prints."""


class FakeKubectl:
    """The verbs get, create, patch and port-forward in one namespace.

    Attributes:
        managers: the field manager of each field of the store that a patch has set, by the field's path.
    """

    def __init__(self, kube: FakeKube, namespace: str, ports: Mapping[int, int]) -> None:
        self.managers: dict[tuple[str, ...], str] = {}
        self._kube = kube
        self._namespace = namespace
        self._ports = ports

    @asynccontextmanager
    async def install(self, folder: Path) -> AsyncIterator[None]:
        """Put the program `kubectl` into the folder, and answer it."""
        async with await asyncio.start_server(self._serve, "127.0.0.1", 0) as server:
            program = shlex.join([sys.executable, "-IS", str(Path(__file__).with_name("kubectl_program.py"))])
            port = server.sockets[0].getsockname()[1]
            (folder / "kubectl").write_text(f'#!/bin/sh\nFAKE_KUBECTL_PORT={port} exec {program} "$@"\n')
            (folder / "kubectl").chmod(0o755)
            yield

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        def send(text: str, *, is_error: bool = False) -> None:
            writer.write(json.dumps([is_error, text]).encode() + b"\n")

        with closing(writer), suppress(ConnectionError, asyncio.IncompleteReadError):
            words, given = json.loads(await reader.readuntil())
            options = _PARSER.parse_intermixed_args(words)
            try:
                match options.words:
                    case ["get", "pods"]:
                        send(json.dumps({"items": await self._kube.list_pods(self._namespace, options.selector)}))
                    case ["get", "events"]:
                        send(json.dumps({"items": list(self._kube.events.values())}))
                    case ["get", name]:
                        send(json.dumps(self._find(name)))
                    case ["create"]:
                        self._create_secret(json.loads(given))
                    case ["patch", name]:
                        await self._patch(name, options)
                    case ["port-forward", name, ports]:
                        await self._forward(self._find(name), ports, reader, send)
                    case _:
                        raise _ServerError(f"(BadRequest): the test's kubectl lacks {words}")
            except _ServerError as error:
                send(f"Error from server {error}", is_error=True)

    def _find(self, reference: str) -> Manifest:
        kind, _, name = reference.partition("/")
        if (found := self._kube._find(KINDS.get(kind, "SharedLogKV"), self._namespace, name)) is None:
            raise _ServerError(f'(NotFound): {kind} "{name}" not found')
        return found

    def _create_secret(self, secret: Manifest) -> None:
        if (self._namespace, secret["metadata"]["name"]) in self._kube.secrets:
            raise _ServerError("(AlreadyExists): the Secret exists")
        data = {key: base64.b64encode(text.encode()).decode() for key, text in secret.pop("stringData").items()}
        self._kube.put_secret(
            {**secret, "metadata": {**secret["metadata"], "namespace": self._namespace}, "data": data}
        )

    async def _patch(self, reference: str, options: argparse.Namespace) -> None:
        found, patch = self._find(reference), json.loads(options.patch)
        if options.dry_run == "server":
            return
        try:
            await self._kube.merge_patch(found["kind"], self._namespace, found["metadata"]["name"], patch)
        except KubeUnavailable as error:
            raise _ServerError(f"(Conflict): {error}") from error
        if found["kind"] == "SharedLogKV":
            fields = {"spec": patch.get("spec", {}), "metadata": {**patch.get("metadata", {}), "resourceVersion": {}}}
            self.managers |= dict.fromkeys(_list_paths(fields), options.field_manager)

    async def _forward(
        self, pod: Manifest, ports: str, reader: asyncio.StreamReader, send: Callable[[str], None]
    ) -> None:
        """Forward a port until the program ends."""
        local, remote = ports.split(":")
        address = pod["status"]["podIP"], self._ports[int(remote)]
        try:
            (await asyncio.open_connection(*address))[1].close()
        except OSError as error:
            raise _ServerError("(InternalError): error dialing backend") from error
        async with tcp_proxy() as proxy:
            listener = socket.create_server(("127.0.0.1", int(local or 0)))
            await proxy.forward(listener, *address)
            send(f"Forwarding from 127.0.0.1:{listener.getsockname()[1]} -> {remote}")
            await reader.read()


def _list_paths(patch: Manifest) -> list[tuple[str, ...]]:
    """Return the path of each value in a merge patch."""
    return [
        (name, *rest)
        for name, value in patch.items()
        for rest in (_list_paths(value) if isinstance(value, dict) else [()])
    ]
