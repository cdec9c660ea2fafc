"""Backups in S3 or a compatible object storage. boto3 finds the endpoint and the credentials, as AWS's own tools do."""

import contextlib
import tempfile
from collections.abc import Iterator
from typing import IO, TYPE_CHECKING, Final

import boto3
from boto3.exceptions import Boto3Error
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError, NoCredentialsError

from sharedlogkv.cli.backup.storage import StoredFile, Write
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.progress_bar import show_phase

if TYPE_CHECKING:
    from types_boto3_s3 import S3Client
    from types_boto3_s3.type_defs import CompletedPartTypeDef

PART_BYTES: Final = 8 << 20
"""S3 allows 10,000 parts, so a backup may have 80 GiB."""


class S3Storage:
    """Objects at `s3://BUCKET/KEY`. It implements `Storage`."""

    def __init__(self, *, timeout_seconds: float) -> None:
        config = Config(
            connect_timeout=timeout_seconds,
            read_timeout=timeout_seconds,
            retries={"mode": "standard"},
            request_checksum_calculation="when_required",  # many compatible servers lack the newer checksums
            response_checksum_validation="when_required",
        )
        try:
            self._client = boto3.Session().client("s3", config=config)
        except (BotoCoreError, ValueError) as error:
            raise CommandFailed(f"the settings for S3 are not valid: {error}", ExitStatus.USAGE) from error

    @contextlib.contextmanager
    def create(self, location: str) -> Iterator[Write]:
        """See `Storage`."""
        with _explain_errors("write", location):
            upload = _Upload(self._client, *_split_url(location))
            try:
                yield upload.write
                upload.complete()
            except BaseException:
                upload.abort()
                raise

    @contextlib.contextmanager
    def open(self, location: str) -> Iterator[IO[bytes]]:
        """See `Storage`. The object is copied to a temporary file."""
        bucket, key = _split_url(location)
        with tempfile.TemporaryFile(prefix="slkv-") as copy:
            with _explain_errors("read", location):
                found = self._client.get_object(Bucket=bucket, Key=key)
                with show_phase("downloading", found["ContentLength"], "byte") as advance:
                    for chunk in found["Body"].iter_chunks(1 << 20):
                        advance(copy.write(chunk))
            yield copy

    def read_head(self, location: str, limit_bytes: int) -> bytes | None:
        """See `Storage`."""
        bucket, key = _split_url(location)
        with _explain_errors("read", location):
            try:
                found = self._client.get_object(Bucket=bucket, Key=key, Range=f"bytes=0-{limit_bytes - 1}")
            except ClientError as error:
                if error.response["Error"].get("Code") == "NoSuchKey":
                    return None
                if error.response["Error"].get("Code") == "InvalidRange":
                    return b""
                raise
            with contextlib.closing(found["Body"]) as body:
                return body.read(limit_bytes)

    def list_files(self, folder: str) -> list[StoredFile]:
        """See `Storage`."""
        bucket, prefix = _split_url(folder)
        with _explain_errors("list", folder):
            pages = self._client.get_paginator("list_objects_v2").paginate(Bucket=bucket, Prefix=prefix, Delimiter="/")
            return [
                StoredFile(each["Key"].removeprefix(prefix), each["Size"], each.get("LastModified"))
                for page in pages
                for each in page.get("Contents", ())
                if not each["Key"].endswith("/")
            ]

    def delete(self, location: str) -> None:
        """See `Storage`."""
        bucket, key = _split_url(location)
        with _explain_errors("delete", location):
            self._client.delete_object(Bucket=bucket, Key=key)


class _Upload:
    """An upload in parts. It holds one part in memory, and the object appears only at `complete`."""

    def __init__(self, client: "S3Client", bucket: str, key: str) -> None:
        self._client = client
        self._bucket, self._key = bucket, key
        self._id = client.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"]
        self._buffer = bytearray()
        self._parts: list[CompletedPartTypeDef] = []

    def write(self, data: bytes) -> None:
        self._buffer += data
        while len(self._buffer) > PART_BYTES:
            self._send_part()

    def _send_part(self) -> None:
        number, body = len(self._parts) + 1, bytes(self._buffer[:PART_BYTES])  # some servers need parts of one size
        del self._buffer[:PART_BYTES]
        part = self._client.upload_part(
            Bucket=self._bucket, Key=self._key, UploadId=self._id, PartNumber=number, Body=body
        )
        self._parts.append({"PartNumber": number, "ETag": part["ETag"]})

    def complete(self) -> None:
        self._send_part()
        self._client.complete_multipart_upload(
            Bucket=self._bucket, Key=self._key, UploadId=self._id, MultipartUpload={"Parts": self._parts}
        )

    def abort(self) -> None:
        with contextlib.suppress(BotoCoreError, ClientError):  # the first error says more
            self._client.abort_multipart_upload(Bucket=self._bucket, Key=self._key, UploadId=self._id)


def _split_url(url: str) -> tuple[str, str]:
    bucket, _, key = url.partition("://")[2].partition("/")
    return bucket, key


@contextlib.contextmanager
def _explain_errors(verb: str, location: str) -> Iterator[None]:
    try:
        yield
    except NoCredentialsError as error:
        advice = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"
        raise CommandFailed(f"can't {verb} {location}: no credentials; {advice}", ExitStatus.ACCESS_DENIED) from error
    except ClientError as error:
        is_denied = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode") in (401, 403)
        status = ExitStatus.ACCESS_DENIED if is_denied else ExitStatus.FAILED
        raise CommandFailed(f"can't {verb} {location}: {error}", status) from error
    except (Boto3Error, BotoCoreError, OSError) as error:
        raise CommandFailed(f"can't {verb} {location}: {error}") from error
