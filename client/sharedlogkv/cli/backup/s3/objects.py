"""The objects of a bucket as a `Storage`."""

import contextlib
import tempfile
from collections.abc import Iterator
from datetime import UTC
from functools import partial
from typing import IO, TYPE_CHECKING

from botocore.exceptions import ClientError

from sharedlogkv.cli.backup.s3.attempts import Requests
from sharedlogkv.cli.backup.s3.download import Download, fetch_head
from sharedlogkv.cli.backup.s3.failures import BadAnswer, get_code, get_http_status
from sharedlogkv.cli.backup.s3.upload import PART_BYTES, Upload
from sharedlogkv.cli.backup.s3.urls import Address, parse_url
from sharedlogkv.cli.backup.storage import StoredFile, Write
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.terminal import streams

if TYPE_CHECKING:
    from types_boto3_s3 import S3Client


class S3Storage:
    """Objects at `s3://BUCKET/KEY`. It implements `Storage`."""

    def __init__(self, *, timeout_seconds: float) -> None:
        self._requests = Requests(timeout_seconds=timeout_seconds)
        self._has_noted_versions = False

    @contextlib.contextmanager
    def create(self, location: str) -> Iterator[Write]:
        """See `Storage`."""
        upload = Upload(self._requests, location)
        try:
            yield upload.write
            upload.complete()
        except BaseException:
            upload.abort()
            raise

    @contextlib.contextmanager
    def open(self, location: str) -> Iterator[IO[bytes]]:
        """See `Storage`. The object is copied to a temporary file."""
        with contextlib.ExitStack() as stack:
            try:
                copy = stack.enter_context(tempfile.TemporaryFile(prefix="slkv-"))
            except OSError as error:
                raise CommandFailed(f"can't create a temporary file: {error.strerror}; set TMPDIR") from error
            Download(self._requests, location, copy).run()
            yield copy

    def copy(self, source: str, location: str) -> None:
        """See `Storage`. S3's own CopyObject ends at 5 GiB."""
        with self.open(source) as file, self.create(location) as write:
            file.seek(0)
            while part := file.read(PART_BYTES):
                write(part)

    def has_file(self, location: str) -> bool:
        """See `Storage`."""
        return self._requests.send(f"read {location}", partial(_exists, address=parse_url(location)))

    def read_head(self, location: str, limit_bytes: int) -> bytes | None:
        """See `Storage`."""
        attempt = partial(fetch_head, address=parse_url(location), limit_bytes=limit_bytes)
        return self._requests.send(f"read {location}", attempt)

    def list_files(self, folder: str) -> list[StoredFile]:
        """See `Storage`."""
        address, files, token = parse_url(folder), list[StoredFile](), None
        while True:
            page, token = self._requests.send(f"list {folder}", partial(_fetch_page, folder=address, token=token))
            files += page
            if token is None:
                return files

    def delete(self, location: str) -> None:
        """See `Storage`."""
        is_kept = self._requests.send(f"delete {location}", partial(_delete, address=parse_url(location)))
        if is_kept and not self._has_noted_versions:
            self._has_noted_versions = True
            streams.note("the bucket keeps deleted backups as old versions; only its lifecycle rule frees their space")


def _fetch_page(client: "S3Client", folder: Address, token: str | None) -> tuple[list[StoredFile], str | None]:
    """Return a page of a folder's files, and the token of the next page.

    A doubtful answer is an error, because a folder that seems empty may let a store start without its data.
    """
    prefix = folder["Key"]
    fetch = partial(client.list_objects_v2, Bucket=folder["Bucket"], Prefix=prefix, Delimiter="/")
    page = fetch() if token is None else fetch(ContinuationToken=token)
    if not page.keys() & {"IsTruncated", "KeyCount", "Contents", "Name"}:
        advice = "check the endpoint and SLKV_S3_ADDRESSING_STYLE"
        raise BadAnswer(f"the answer is not a list of objects; {advice}", ExitStatus.FAILED)
    if page.get("IsTruncated") and page.get("NextContinuationToken") in (None, "", token):
        raise BadAnswer("the storage lists only a part of the folder; it must support ListObjectsV2", ExitStatus.FAILED)
    files = []
    for each in page.get("Contents", ()):
        name, modified = each["Key"].removeprefix(prefix), each.get("LastModified")
        if each["Key"].startswith(prefix) and name and "/" not in name:
            moment = modified and modified.replace(tzinfo=modified.tzinfo or UTC).astimezone(UTC)
            files.append(StoredFile(name, each.get("Size", 0), moment))
    return files, page["NextContinuationToken"] if page.get("IsTruncated") else None


def _exists(client: "S3Client", address: Address) -> bool:
    try:
        client.head_object(**address)
    except ClientError as error:
        if get_http_status(error) != 404:
            raise
        return False
    return True


def _delete(client: "S3Client", address: Address) -> bool:
    """Return True if the bucket keeps the object as an old version."""
    try:
        return client.delete_object(**address).get("DeleteMarker", False)
    except ClientError as error:
        if get_code(error) != "NoSuchKey":  # Amazon S3 reports success, but not all others do
            raise
        return False
