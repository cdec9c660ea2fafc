"""Reads a `client.properties` and its files from this machine. The operator must not use this module."""

import os.path
from functools import cache
from pathlib import Path

from sharedlogkv.inputs.files import Content, read_file
from sharedlogkv.kafka.properties.parser import ClientProperties, parse_client_properties
from sharedlogkv.kafka.properties.settings import base_name
from sharedlogkv.kafka.replaced_cas import read_with_replaced


def read_client_properties(path: Path) -> ClientProperties:
    """Return the meaning of the file, or raise `UnusableFile`."""
    return parse_client_properties(_read(path), lambda named: _read(locate(named, beside=path)))


def _read(path: Path) -> Content:
    return read_with_replaced(path) if os.path.isfile(path) else _read_once(path)  # noqa: PTH113 # `Path` can raise


@cache
def _read_once(path: Path) -> Content:
    """Return the content of a pipe, such as the standard input. It is empty the second time."""
    return read_file(path)


def locate(named: str, *, beside: Path) -> Path:
    """Return the place of a file that the properties in `beside` name.

    The path counts as it is written, as in Kafka's tools. If there is no such file, the folder of the properties is
    searched, so they work on another machine too. In a mounted Secret, that folder comes first, because the operator
    sees only the Secret's entries.
    """
    folder = beside.parent
    entry, written = folder / base_name(named), Path(os.path.expanduser(named))  # noqa: PTH111 # `Path` can raise
    places = [entry, written] if os.path.lexists(folder / "..data") else [written, folder / written, entry]
    return next(filter(os.path.exists, places), places[0])
