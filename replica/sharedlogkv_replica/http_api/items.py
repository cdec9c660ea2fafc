"""Keys and values as JSON, in lists, transactions, watches and backups."""

import base64
from typing import Final, TypeAlias

from sharedlogkv_replica.core.packed_origins import NO_PACKED_ORIGIN, PackedOrigin, time_of, user_of
from sharedlogkv_replica.core.revisions import lease_of, parse_rev, revision_of
from sharedlogkv_replica.core.times import format_time
from sharedlogkv_replica.service.pages import PageItem

JsonObject: TypeAlias = dict[str, object]

JSON_TYPE: Final = b"Content-Type: application/json\r\n"


def describe_key(key: bytes) -> JsonObject:
    """Return the object with the member `key`."""
    document: JsonObject = {}
    add_bytes(document, "key", key)
    return document


def describe_item(key: bytes, rev: bytes, value: bytes) -> JsonObject:
    """Return the object with `key`, `value`, `version`, and `lease` if the key has one."""
    return add_value(describe_key(key), rev, value)


def describe_whole_item(key: bytes, rev: bytes, value: bytes) -> JsonObject:
    """Return the item of a backup. It has `created` and `writes` if the key was written again after its creation."""
    document = describe_item(key, rev, value)
    if not rev.isdigit():
        revision, created, writes = parse_rev(rev)
        if created != revision or writes != 1:
            document["created"], document["writes"] = created, writes
    return document


def describe_event(key: bytes, rev: bytes, value: bytes | None) -> JsonObject:
    """Return the object with `type` and `key`. For a put, it also has the members of `add_value`."""
    document: JsonObject = {"type": "delete" if value is None else "put"}
    add_bytes(document, "key", key)
    return document if value is None else add_value(document, rev, value)


def describe_page_items(items: list[PageItem]) -> list[JsonObject]:
    """Return the items with `time` and `user`."""
    documents = [describe_item(key, rev, value) for key, rev, value, _ in items]
    for index, members in enumerate(_describe_origins(items)):
        documents[index].update(members)
    return documents


def describe_backup_page(items: list[PageItem]) -> JsonObject:
    """Return the object with `items` and `origins`, as a line of a backup has them."""
    documents = [describe_whole_item(key, rev, value) for key, rev, value, _ in items]
    return {"items": documents, "origins": _describe_origins(items)}


def _describe_origins(items: list[PageItem]) -> list[JsonObject]:
    """Return `time` and `user` of each item. Neighbours are often written together, and then share one object."""
    documents: list[JsonObject] = []
    members: JsonObject = {}
    last_origin = NO_PACKED_ORIGIN
    for _, _, _, origin in items:
        if origin != last_origin:
            last_origin, members = origin, add_origin({}, origin)
        documents.append(members)
    return documents


def add_value(document: JsonObject, rev: bytes, value: bytes) -> JsonObject:
    """Add `value`, `version`, and `lease` if there is one, to `document`, and return it."""
    add_bytes(document, "value", value)
    document["version"] = revision_of(rev)
    if lease_id := lease_of(rev):
        document["lease"] = lease_id
    return document


def add_origin(document: JsonObject, origin: PackedOrigin) -> JsonObject:
    """Add `time` and `user`, as far as they are known, to `document`, and return it."""
    time_ms, user = time_of(origin), user_of(origin)
    if time_ms:
        document["time"] = format_time(time_ms)
    if user:
        document["user"] = user
    return document


def add_bytes(document: JsonObject, name: str, raw: bytes) -> None:
    """Add UTF-8 as text under `name`, and other bytes in base64 under `<name>Base64`."""
    try:
        document[name] = raw.decode("utf-8")
    except UnicodeDecodeError:
        document[name + "Base64"] = base64.b64encode(raw).decode("ascii")
