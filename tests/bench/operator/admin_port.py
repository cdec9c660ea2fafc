"""The admin port of a played replica. It has a real replica's TLS settings, keep-alive and idle timeout."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from http import HTTPStatus

import httptools

from sharedlogkv_replica.app import ADMIN_LIMITS
from tests.bench.operator.sample import Page


@dataclass(slots=True)
class Traffic:
    """The use of all admin ports.

    Attributes:
        ports: The number of ports that listen.
        connections: The number of TLS handshakes.
        requests: The number of requests.
        asked: The topics of the stores that got a request.
        refused: The requests that got no page. Each of them fails the benchmark.
    """

    ports: int = 0
    connections: int = 0
    requests: int = 0
    asked: set[str] = field(default_factory=set)
    refused: list[str] = field(default_factory=list)


class AdminConnection(asyncio.Protocol):
    """One connection. The methods `on_*` are for httptools."""

    def __init__(self, build_page: Callable[[str], Page | None], *, topic: str, token: bytes, traffic: Traffic) -> None:
        self._build_page = build_page
        self._topic = topic
        self._authorization = b"Bearer " + token
        self._traffic = traffic
        self._parser = httptools.HttpRequestParser(self)

    def connection_made(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self._traffic.connections += 1
        self._start_idle_timer()

    def connection_lost(self, error: Exception | None) -> None:
        self._idle_timer.cancel()

    def data_received(self, data: bytes) -> None:
        self._idle_timer.cancel()
        self._start_idle_timer()
        self._parser.feed_data(data)

    def on_message_begin(self) -> None:
        self._target, self._is_authorized = b"", False

    def on_url(self, part: bytes) -> None:
        self._target += part

    def on_header(self, name: bytes, value: bytes) -> None:
        self._is_authorized |= (name.lower(), value) == (b"authorization", self._authorization)

    def on_message_complete(self) -> None:
        method, path = self._parser.get_method().decode(), self._target.decode().partition("?")[0]
        page = self._build_page(path) if self._is_authorized and method == "GET" else None
        self._traffic.requests += 1
        self._traffic.asked.add(self._topic)
        if page is None:
            self._traffic.refused.append(f"{method} {path} for {self._topic}")
            self._respond(HTTPStatus.NOT_FOUND if self._is_authorized else HTTPStatus.UNAUTHORIZED, Page({}, ""))
        else:
            self._respond(HTTPStatus.OK, page)

    def _respond(self, status: HTTPStatus, page: Page) -> None:
        body, stays_open = page.body.encode(), self._parser.should_keep_alive()
        headers = page.headers | {"Content-Length": len(body)} | ({} if stays_open else {"Connection": "close"})
        lines = [f"HTTP/1.1 {status.value} {status.phrase}", *(f"{name}: {value}" for name, value in headers.items())]
        self._transport.write("\r\n".join([*lines, "", ""]).encode() + body)
        if not stays_open:
            self._transport.close()

    def _start_idle_timer(self) -> None:
        loop = asyncio.get_running_loop()
        self._idle_timer = loop.call_later(ADMIN_LIMITS.idle_timeout_seconds, self._transport.close)
