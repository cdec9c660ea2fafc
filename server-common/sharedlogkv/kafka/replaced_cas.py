"""Keeps trusting a CA while Strimzi replaces it.

Strimzi renames the entry `ca.crt` of its Secret to `ca-<date>.crt`, and stores the new CA as `ca.crt`. The brokers keep
their certificates through a whole rolling restart (Strimzi #7726). At the end, Strimzi removes the renamed entry.

So `ca.crt` stands for itself and for its neighbors with exactly such a name. Other neighbors are never trusted.
"""

import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from sharedlogkv.inputs.files import Content, MissingFile, read_file
from sharedlogkv.inputs.saved import parse_certificates

CURRENT_NAME: Final = "ca.crt"
_REPLACED_NAME: Final = re.compile(r"ca-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ\.crt")


def list_replaced(name: str, neighbors: Iterable[str]) -> list[str]:
    """Return the names of the CAs that the file or entry `name` has replaced."""
    return sorted(filter(_REPLACED_NAME.fullmatch, neighbors)) if name == CURRENT_NAME else []


def add_replaced(current: Content, replaced: list[Content]) -> Content:
    """Return `current` with the certificates of `replaced`. Raise `UnusableFile` if a part has none."""
    if not replaced:
        return current
    return Content(current.name, "".join(part.parse(parse_certificates) for part in (current, *replaced)).encode())


def read_with_replaced(path: Path) -> Content:
    """Return the content of a file, with the CAs that it has replaced. Raise `UnusableFile` as `read_file` does."""
    current, replaced = read_file(path), []
    if path.name != CURRENT_NAME:
        return current
    # The kubelet swaps `..data` first, and links new entries into the folder afterwards.
    neighbors = _list_folder(path.parent / "..data") or _list_folder(path.parent)
    for name in list_replaced(path.name, neighbors):
        with suppress(MissingFile):  # The replacement has just ended.
            replaced.append(read_file(neighbors[name]))
    return add_replaced(current, replaced)


def _list_folder(folder: Path) -> dict[str, Path]:
    try:
        return {path.name: path for path in folder.iterdir()}
    except OSError:
        return {}
