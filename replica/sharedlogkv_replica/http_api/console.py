"""Serves the files of the console at `/ui/`. They contain no data, so they need no credentials."""

import functools
import hashlib
import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from sharedlogkv_replica.http_server.messages import Answer, Request, Response
from sharedlogkv_replica.http_server.problems import RequestRefused
from sharedlogkv_replica.http_server.router import PUBLIC, READ_METHODS, Endpoint

_FOLDER: Final = Path(__file__).parents[1] / "console"
_LIBRARIES: Final = _FOLDER / "libraries"
"""The build fills this folder with `replica/console_libraries/fetch.py`. Its files are served beside the others."""

_MISSING: Final = """\
The console is missing, because the build of this program did not get its JavaScript libraries:
{problem}.

The store and its APIs work without the console. To get it, build again with access to the npm registry, or set
NPM_CONFIG_REGISTRY to a mirror. Then restart the store.

  an installation:  pip install --verbose --force-reinstall --no-cache-dir SOURCE
  an image:         docker build --no-cache --build-arg NPM_CONFIG_REGISTRY .
  a checkout:       python3 replica/console_libraries/fetch.py
"""

_TYPES: Final = {
    ".css": b"text/css; charset=utf-8",
    ".html": b"text/html; charset=utf-8",
    ".js": b"text/javascript; charset=utf-8",
    ".svg": b"image/svg+xml",
    ".txt": b"text/plain; charset=utf-8",
}

_HEADERS: Final = (
    b"Cache-Control: no-cache\r\n"
    b"Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    b"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "
    b"require-trusted-types-for 'script'; trusted-types 'none'\r\n"
    b"Cross-Origin-Opener-Policy: same-origin\r\n"
    b"Cross-Origin-Resource-Policy: same-origin\r\n"
    b"Referrer-Policy: same-origin\r\n"
)
"""With `trusted-types 'none'`, the browser refuses to parse any string as HTML or as a script."""


class _File(NamedTuple):
    content: bytes
    content_type: bytes
    etag: bytes


def build_endpoints() -> list[Endpoint]:
    """Read the files, and return their endpoints. A request only selects one of them, and never names a path."""
    problem = _find_problem()
    route = functools.partial(_route_missing, problem) if problem else functools.partial(_route_file, _read_files())
    return [
        Endpoint(READ_METHODS, "/", PUBLIC, lambda *_: _lead_to_console),
        Endpoint(READ_METHODS, "/ui", PUBLIC, lambda *_: _redirect),
        Endpoint(READ_METHODS, "/ui/{id}", PUBLIC, route),
    ]


def _find_problem() -> str | None:
    """Return why the libraries are missing, or None if they are there."""
    try:
        problem: str | None = json.loads((_LIBRARIES / "record.json").read_bytes()).get("problem")
    except (OSError, ValueError):
        return "their download has not run, or was interrupted"
    return problem


def _read_files() -> dict[bytes, _File]:
    files = {}
    for entry in (*_FOLDER.iterdir(), *_LIBRARIES.iterdir()):
        if content_type := _TYPES.get(entry.suffix):
            content = entry.read_bytes()
            etag = b'"%b"' % hashlib.sha256(content).hexdigest()[:16].encode()
            files[entry.name.encode()] = _File(content, content_type, etag)
    return files


def _lead_to_console() -> Response:
    """Redirect for now. A browser would apply a permanent redirect to the next program at this port too."""
    headers = b"Location: ui/\r\nContent-Type: %b\r\n" % _TYPES[".txt"]
    return Response(307, headers, b"This is a SharedLogKV store. The console is at /ui/, and keys are below /v1/kv/.\n")


def _redirect() -> Response:
    return Response(308, b"Location: ui/\r\n")  # relative, because a proxy may add a prefix to all paths


def _route_missing(problem: str, _request: Request, _query: bytes, _name: bytes) -> Callable[[], Answer]:
    """Answer with 404. A proxy would count a status from 500 on against the health of the replica."""
    headers = b"Cache-Control: no-cache\r\nContent-Type: %b\r\n" % _TYPES[".txt"]
    return lambda: Response(404, headers, _MISSING.format(problem=problem).encode())


def _route_file(files: Mapping[bytes, _File], request: Request, _query: bytes, name: bytes) -> Callable[[], Answer]:
    file = files.get(name or b"index.html")
    if file is None:
        raise RequestRefused("no-such-path", "the console has no such file; it begins at /ui/")
    headers = _HEADERS + b"ETag: %b\r\n" % file.etag
    if file.etag in request.headers.get(b"if-none-match", b""):
        return lambda: Response(304, headers)
    return lambda: Response(200, headers + b"Content-Type: %b\r\n" % file.content_type, file.content)
