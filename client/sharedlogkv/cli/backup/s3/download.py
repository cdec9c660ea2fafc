"""Reads objects: their first bytes, or all of them."""

import contextlib
from collections.abc import Callable
from http import HTTPStatus
from typing import IO, TYPE_CHECKING, Final

from botocore.exceptions import ClientError, FlexibleChecksumError

from sharedlogkv.cli.backup.s3.attempts import Requests
from sharedlogkv.cli.backup.s3.failures import BadAnswer, get_code, get_http_status
from sharedlogkv.cli.backup.s3.urls import Address, parse_url
from sharedlogkv.cli.terminal.progress_bar import show_phase

if TYPE_CHECKING:
    from types_boto3_s3 import S3Client
    from types_boto3_s3.type_defs import GetObjectOutputTypeDef

CHUNK_BYTES: Final = 64 << 10


def fetch_head(client: "S3Client", address: Address, limit_bytes: int) -> bytes | None:
    """Return the first bytes of an object in one attempt; None if it does not exist."""
    try:
        found = client.get_object(**address, Range=f"bytes=0-{max(limit_bytes, 1) - 1}")
    except ClientError as error:
        if get_code(error) == "NoSuchKey":
            return None
        if get_http_status(error) == HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:
            return b""
        raise
    head = b""
    with contextlib.closing(found["Body"]) as body:  # a server may ignore the range
        while len(head) < limit_bytes and (chunk := body.read(limit_bytes - len(head))):
            head += chunk
    return head


class Download:
    """Copies an object to a file.

    A broken transfer resumes if the object is still the same, and otherwise begins anew. The ETag decides, because a
    request for a version id needs a further permission.
    """

    def __init__(self, requests: Requests, location: str, file: IO[bytes]) -> None:
        self._requests = requests
        self._location, self._address = location, parse_url(location)
        self._file = file
        self._etag: str | None = None  # of the bytes in the file; None if they can't be continued
        self._size_bytes: int | None = None
        self._reached_bytes = 0  # the most that the file has had
        self._phase = contextlib.ExitStack()
        self._advance: Callable[[int], None] | None = None

    def run(self) -> None:
        """Fill the file, and rewind it."""
        with self._phase:
            self._requests.send(f"read {self._location}", self._attempt, get_progress=lambda: self._reached_bytes)
        self._file.seek(0)

    def _attempt(self, client: "S3Client") -> None:
        found = self._resume(client) or self._begin(client)
        if self._advance is None:
            self._advance = self._phase.enter_context(show_phase("downloading", self._size_bytes or 0, "byte"))
        with contextlib.closing(found["Body"]) as body:
            try:
                for chunk in body.iter_chunks(CHUNK_BYTES):
                    self._file.write(chunk)
                    if (new_bytes := self._file.tell() - self._reached_bytes) > 0:
                        self._reached_bytes += new_bytes
                        self._advance(new_bytes)
            except FlexibleChecksumError:
                self._etag = None
                raise
        self._file.flush()
        if self._size_bytes not in (None, self._file.tell()):
            raise BadAnswer("the answer has only a part of the object")

    def _resume(self, client: "S3Client") -> "GetObjectOutputTypeDef | None":
        """Return an answer with the rest of the same object; None if there is none."""
        offset = self._file.tell()
        if self._etag is None or not 0 < offset < (self._size_bytes or 0):
            return None
        try:
            found = client.get_object(**self._address, Range=f"bytes={offset}-", IfMatch=self._etag)
        except ClientError as error:
            if get_http_status(error) in (HTTPStatus.PRECONDITION_FAILED, HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE):
                return None
            raise
        # A server may ignore the range or the condition.
        if found.get("ETag") == self._etag and found.get("ContentRange", "").startswith(f"bytes {offset}-"):
            return found
        found["Body"].close()
        return None

    def _begin(self, client: "S3Client") -> "GetObjectOutputTypeDef":
        found = client.get_object(**self._address)
        self._etag, self._size_bytes = found.get("ETag"), found.get("ContentLength")
        self._file.seek(0)
        self._file.truncate()
        return found
