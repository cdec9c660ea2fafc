"""A fast path for a plain `slkv get KEY`: one request, without asyncio and aiohttp.

Importing these takes more than half of the command's time (the benchmark `command-start`). This path only ever prints a
value. In every other case it does nothing, and the usual path retries, or explains the error.
"""

import http.client
import os
from collections.abc import Mapping, Sequence
from typing import Final
from urllib.parse import quote, urlsplit

from sharedlogkv.cli.options.keys import ListArguments
from sharedlogkv.cli.terminal import streams
from sharedlogkv.inputs.addresses import complete_store_url
from sharedlogkv.inputs.files import create_client_context, read_file
from sharedlogkv.inputs.saved import parse_token
from sharedlogkv.inputs.store_access import StoreAccess
from sharedlogkv.inputs.typed import parse_path

TIMEOUT_SECONDS: Final = 1.0
"""A replica that is silent for this long is left to the usual path, which also asks the others."""

_OPTIONS: Final = ("--url", "--token-file", "--ca-file")


def try_plain_get(words: Sequence[str], arguments: ListArguments, environ: Mapping[str, str]) -> bool:
    """Print the value and return True, if the command is `get` into a pipe or a file, and the first attempt works."""
    has_other_option = any(word.startswith("-") and word.partition("=")[0] not in _OPTIONS for word in words)
    if has_other_option or streams.is_terminal():
        return False
    access = arguments.read_access(environ)
    files = [parse_path(path) for path in (access.token_file, access.ca_file) if path is not None]
    if access.ca or access.cert_file or access.key_file or not all(map(os.path.isfile, files)):  # a pipe is read once
        return False
    try:
        value = _fetch(access, arguments.scope.name)
    except (OSError, ValueError, http.client.HTTPException):
        return False
    if value is not None:
        streams.write(value)
    return value is not None


def _fetch(access: StoreAccess, key: bytes) -> bytes | None:
    chosen = access.choose_token(lambda path: parse_token(read_file(parse_path(path)).data))
    token = chosen() if callable(chosen) else chosen
    url = urlsplit(
        complete_store_url(access.list_urls()[0], has_tls_files=bool(access.ca_file), has_token=bool(chosen))
    )
    if url.geturl().rstrip("/") != f"{url.scheme}://{url.netloc}" or "@" in url.netloc or not url.hostname:
        return None
    if url.scheme == "https":
        tls = create_client_context(read_file(parse_path(access.ca_file)) if access.ca_file else None)
        connection: http.client.HTTPConnection = http.client.HTTPSConnection(url.netloc, context=tls)
    elif url.scheme == "http":
        connection = http.client.HTTPConnection(url.netloc)
    else:
        return None
    connection.timeout = TIMEOUT_SECONDS
    try:
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        connection.request("GET", f"/v1/kv/{quote(key, safe='')}?consistency=linearizable", headers=headers)
        response = connection.getresponse()
        return response.read() if response.status == 200 and response.getheader("SLKV-Token") else None
    finally:
        connection.close()
