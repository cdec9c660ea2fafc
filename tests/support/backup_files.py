"""Changes to a plain backup file that keep its checksum valid."""

import gzip
import hashlib
import json


def add_to_header(path, members):
    """Add members to the first line."""
    first, *pages, last = gzip.decompress(path.read_bytes()).splitlines(keepends=True)
    content = b"".join([_encode(json.loads(first) | members), *pages])
    trailer = json.loads(last) | {"sha256": hashlib.sha256(content).hexdigest()}
    path.write_bytes(gzip.compress(content + _encode(trailer)))


def _encode(document):
    return json.dumps(document, separators=(",", ":")).encode() + b"\n"
