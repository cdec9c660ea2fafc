"""Host names that lead to a test's own servers."""

import socket
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager

import pytest


def resolve_names(
    monkeypatch: pytest.MonkeyPatch, ports: Mapping[str, Sequence[int]], before: Callable[[], object] = lambda: None
) -> None:
    """Give each name one address for each of its ports on loopback. No other name exists. `before` delays a look-up."""

    def look_up(host: str, *_arguments: object, **_options: object) -> list[object]:
        before()
        if host not in ports:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", ("127.0.0.1", p)) for p in ports[host]]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)


@contextmanager
def silent_port(*, accepts: bool) -> Iterator[int]:
    """Yield a port that never answers. Unless it `accepts`, its queue is full, and it drops each SYN."""
    with socket.create_server(("127.0.0.1", 0), backlog=16 if accepts else 0) as server, socket.socket() as filler:
        filler.connect(server.getsockname())
        yield server.getsockname()[1]
