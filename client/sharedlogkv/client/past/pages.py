"""Reads a list page by page, while the store goes on changing.

The pages of a backup keep the members `time` and `user` of their `items` in a list `origins`. Earlier releases refuse
to restore an item with these members, but ignore the list. So they restore today's backups.
"""

from collections.abc import AsyncIterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from sharedlogkv.client.errors import Forbidden
from sharedlogkv.client.messages import Answer, Query, Request
from sharedlogkv.client.model import Json
from sharedlogkv.client.transport import Transport

_PAGE_ITEMS: Final = 250
"""A replica answers nobody while it renders a page. So larger pages would delay the writes of other clients."""
_MEMBERS: Final = ("time", "user")
_NO_HEADERS: Final[Mapping[str, str]] = {}


@dataclass(slots=True)
class Page:
    """A page of a list. Do not keep it: `read_pages` deletes the content before the next page.

    Attributes:
        document: the parsed page.
        body: the replica's JSON of `document`; empty if the page comes from the log.
        doubt: why the list may lack keys; usually empty.
    """

    document: Json
    body: bytes = b""
    doubt: str = ""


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


async def read_pages(
    transport: Transport, path: str, query: Query, headers: Mapping[str, str] = _NO_HEADERS
) -> AsyncIterator[Page]:
    """Yield all pages of a list. Each is emptied before the next one arrives, which saves memory."""
    cursor = None
    while True:
        answer = await ask_page(transport, path, {**query, "limit": _PAGE_ITEMS, "cursor": cursor}, headers)
        page = Page(answer.json(), answer.body, answer.headers.get("SLKV-Doubt", ""))
        yield page
        if (cursor := page.document.get("cursor")) is None:
            return
        del answer, page.document, page.body


async def ask_page(transport: Transport, path: str, query: Query, headers: Mapping[str, str] = _NO_HEADERS) -> Answer:
    """Return one page. Raises `Forbidden` if the user's rules would leave out keys."""
    answer = await transport.call(Request("GET", path, query, headers))
    if "SLKV-Filter" in answer.headers:
        if query.get("end") is not None:
            raise Forbidden("the user may not read this key")
        raise Forbidden("the user may read only a part of the prefix; choose a prefix that it may read as a whole")
    return answer
