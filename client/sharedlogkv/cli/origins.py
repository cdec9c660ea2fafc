"""The members `time` and `user` of items, which pages of a backup keep in a list `origins` beside their `items`.

Earlier releases refuse to restore an item with these members, but ignore the list. So they restore today's backups.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from sharedlogkv.client.model import Json

_MEMBERS: Final = ("time", "user")


@dataclass(slots=True)
class Page:
    """A page of a list. Do not keep it: `read_pages` (`past/states.py`) deletes both attributes before the next page.

    Attributes:
        document: the parsed page.
        body: the replica's JSON of `document`; empty if the command has built the page.
    """

    document: Json
    body: bytes = b""


def split_origins(items: Sequence[Json]) -> Json:
    """Return a page with `items` that lack both members, and with `origins` unless no item had one."""
    origins = [{name: item[name] for name in _MEMBERS if name in item} for item in items]
    if not any(origins):
        return {"items": items}
    plain = [{name: member for name, member in item.items() if name not in _MEMBERS} for item in items]
    return {"items": plain, "origins": origins}


def join_origins(page: Json) -> list[Json]:
    """Return the items of a page, each with its origin. Raises `TypeError` or `ValueError` if the lists do not fit."""
    if "origins" not in page:
        return list(page["items"])
    return [{**item, **origin} for item, origin in zip(page["items"], page["origins"], strict=True)]
