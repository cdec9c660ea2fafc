"""Error responses of the JSON gateway. Older clients read the text from `error`, newer ones from `message`."""

from http import HTTPStatus
from typing import Final

import orjson

from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.http_server import problems
from sharedlogkv_replica.http_server.messages import NO_STORE, Response

JSON_HEADERS: Final = b"Content-Type: application/json\r\n" + NO_STORE

_CODES: Final = {
    "bad-request": status.INVALID_ARGUMENT,
    "headers-too-large": status.RESOURCE_EXHAUSTED,
    "overloaded": status.RESOURCE_EXHAUSTED,
    "request-timeout": status.DEADLINE_EXCEEDED,
    "uri-too-long": status.RESOURCE_EXHAUSTED,
    "value-too-large": status.RESOURCE_EXHAUSTED,
}
"""Codes for the problems with which the HTTP server refuses a request by itself."""


class GatewayRefused(problems.RequestRefused):
    """Refuses a request with a response of the gateway."""

    def __init__(self, response: Response) -> None:
        super().__init__("bad-request", "")
        self.response = response


def build_error_response(code: int, message: str, *, is_stream: bool = False) -> Response:
    """Return the response of a call that has ended with this status before its first message."""
    error = _describe_stream_error(code, message) if is_stream else message
    body = orjson.dumps({"error": error, "code": code, "message": message})
    return Response(_find_http_status(code), JSON_HEADERS, body)


def render_error_line(code: int, message: str) -> bytes:
    """Return the last line of a stream that has ended with this status."""
    return orjson.dumps({"error": _describe_stream_error(code, message)}) + b"\n"


def restate_problem(response: Response) -> Response:
    """Return a problem document of the HTTP server as an error of the gateway, and any other response as it is."""
    if not response.headers.startswith(problems.CONTENT_TYPE):
        return response
    document = orjson.loads(response.body)
    slug = document["type"].removeprefix(problems.TYPE_PREFIX)
    message = "etcdserver: too many requests" if slug == "overloaded" else document["detail"]
    restated = build_error_response(_CODES.get(slug, status.INTERNAL), message)
    restated.headers += response.headers.removeprefix(problems.CONTENT_TYPE)
    restated.close = response.close
    if slug not in ("overloaded", "value-too-large"):  # etcd answers these with 429
        restated.status = response.status
    return restated


def _describe_stream_error(code: int, message: str) -> dict[str, object]:
    """Return the members of etcd 3.6, and those that the clients of etcd 3.5 read."""
    http = HTTPStatus(_find_http_status(code))
    return {"code": code, "message": message, "grpc_code": code, "http_code": http.value, "http_status": http.phrase}


def _find_http_status(code: int) -> int:
    """Return the HTTP status for a gRPC code. `CANCELLED` gets 408, because 499 is no standard status."""
    return HTTPStatus.REQUEST_TIMEOUT.value if code == status.CANCELLED else status.HTTP_STATUSES[code]
