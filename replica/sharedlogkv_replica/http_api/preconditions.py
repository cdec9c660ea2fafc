"""Parser of the header fields that make a write conditional or idempotent.

The fields are `If-Match`, `If-None-Match` and `Idempotency-Key`. The only entity tags are versions of keys. A field
with any other tag is refused, because such a condition would be always true or always false. The client should learn of
this mistake.

Source: RFC 9110 sections 8.8.3, 13.1.1 (`If-Match` uses the strong comparison: a weak tag never matches) and 13.1.2
(`If-None-Match` uses the weak comparison: it ignores `W/`).
"""

import re
from collections.abc import Mapping
from typing import Final

from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.storage.foreign_records import NO_VERSION
from sharedlogkv_replica.core.writes.transactions import REQUEST_ID_LIMIT_BYTES, Condition
from sharedlogkv_replica.errors import printable
from sharedlogkv_replica.http_server.problems import RequestRefused

FIELDS: Final = (b"if-match", b"if-none-match", b"idempotency-key")

_VERSION: Final = re.compile(rb'"(0|[1-9][0-9]{0,17})"')
_IDEMPOTENCY_KEY: Final = re.compile(rb"[\x21-\x7e]{1,%d}" % REQUEST_ID_LIMIT_BYTES)


def parse_condition(headers: Mapping[bytes, bytes], key: bytes) -> Condition | None:
    """Return the condition on `key` in the header fields of a request; None if there is none.

    Raises:
        RequestRefused: a field is neither `*` nor a list of versions.
    """
    match, none_match = headers.get(b"if-match"), headers.get(b"if-none-match")
    if match is None and none_match is None:
        return None
    return Condition(
        key,
        match=None if match is None else _parse_versions("If-Match", match, weak_comparison=False),
        none_match=None if none_match is None else _parse_versions("If-None-Match", none_match, weak_comparison=True),
    )


def _parse_versions(field: str, text: bytes, *, weak_comparison: bool) -> frozenset[Revision]:
    """Return the versions in `text`; an empty set means `*`."""
    if text == b"*":
        return frozenset()
    versions = []
    for tag in text.split(b","):
        spelled = tag.strip(b" \t")
        version = parse_version(spelled.removeprefix(b"W/"))
        if version is None:
            raise RequestRefused(
                "bad-request",
                f"{field} holds {printable(tag)!r}; it must be * or a list of versions as an ETag gave them, in quotes",
            )
        versions.append(version if weak_comparison or not spelled.startswith(b"W/") else NO_VERSION)
    return frozenset(versions)


def parse_version(tag: bytes) -> Revision | None:
    """Return the version in a strong entity tag; None if `tag` is anything else."""
    found = _VERSION.fullmatch(tag)
    return None if found is None else Revision(int(found[1]))


def parse_idempotency_key(headers: Mapping[bytes, bytes]) -> str | None:
    """Return the client's `Idempotency-Key`; None if there is none.

    Raises:
        RequestRefused: it is empty, too long, or not visible ASCII.
    """
    text = headers.get(b"idempotency-key")
    if text is None:
        return None
    if not _IDEMPOTENCY_KEY.fullmatch(text):
        raise RequestRefused(
            "bad-request",
            f"Idempotency-Key is {printable(text)!r}; it must be 1 to {REQUEST_ID_LIMIT_BYTES} characters of visible "
            "ASCII, and be sent once",
        )
    return text.decode("ascii")
