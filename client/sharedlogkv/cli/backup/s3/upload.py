"""Writes an object: a small one with one request, and a larger one in parts."""

import base64
import hashlib
import zlib
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from botocore.exceptions import ClientError

from sharedlogkv.cli.backup.s3.attempts import Requests
from sharedlogkv.cli.backup.s3.download import fetch_head
from sharedlogkv.cli.backup.s3.failures import BadAnswer, get_code, get_http_status
from sharedlogkv.cli.backup.s3.urls import parse_url
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.terminal import streams

if TYPE_CHECKING:
    from types_boto3_s3 import S3Client

PART_BYTES: Final = 8 << 20
"""S3 allows 10,000 parts, so a backup may have 80 GiB."""

COMPARED_BYTES: Final = 64 << 10
"""With the size, these first bytes tell this backup from another one: they have its store, revision and time."""

ABORT_ATTEMPTS: Final = 2
"""The command is ending, perhaps by Ctrl-C."""


class Upload:
    """Holds at most one part in memory. The object appears only at `complete`.

    Each body has a checksum, which a bucket with Object Lock demands. All servers know MD5.
    """

    def __init__(self, requests: Requests, location: str) -> None:
        self._requests = requests
        self._location, self._address = location, parse_url(location)
        self._action = f"write {location}"
        self._encryption = requests.settings.encryption
        self._uses_crc = requests.settings.wants_new_checksums or not _has_md5()
        self._buffer = bytearray()
        self._head = b""
        self._size_bytes = 0
        self._id: str | None = None  # of the upload in parts, once it has begun
        self._parts: list[Any] = []
        self._may_be_complete = False
        self._is_encrypted = False  # servers differ in which of their answers says so

    def write(self, data: bytes) -> None:
        """Add to the content."""
        self._head += data[: COMPARED_BYTES - len(self._head)]
        self._size_bytes += len(data)
        self._buffer += data
        while len(self._buffer) > PART_BYTES:
            self._send_part()

    def complete(self) -> None:
        """Make the object appear."""
        if self._id is None:
            body = bytes(self._buffer)
            parameters = {**self._address, **self._encryption, **self._build_checksum(body), "Body": body}
            self._send("put_object", parameters, expected="ETag")
        else:
            self._send_part()
            self._requests.send(self._action, self._join_parts)
        if self._encryption and not self._is_encrypted:
            streams.note(f"the storage does not confirm the encryption of {self._location}; it may ignore the setting")

    def abort(self) -> None:
        """Remove the parts. A failure is only a note, because the error before it says more."""
        if self._id is not None:
            try:
                self._requests.send(f"remove the parts of {self._location}", self._abort, max_attempts=ABORT_ATTEMPTS)
            except CommandFailed as error:
                streams.note(f"{error}; let a lifecycle rule of the bucket remove incomplete uploads")

    def _abort(self, client: "S3Client") -> None:
        assert self._id is not None
        try:
            client.abort_multipart_upload(**self._address, UploadId=self._id)
        except ClientError as error:
            if get_code(error) != "NoSuchUpload":
                raise

    def _send_part(self) -> None:
        if self._id is None:
            algorithm = {"ChecksumAlgorithm": "CRC32"} if self._uses_crc else {}
            parameters = {**self._address, **self._encryption, **algorithm}
            self._id = self._send("create_multipart_upload", parameters, expected="UploadId")
        number, body = len(self._parts) + 1, bytes(self._buffer[:PART_BYTES])  # some servers need parts of one size
        del self._buffer[:PART_BYTES]
        checksum = self._build_checksum(body)
        parameters = {**self._address, **checksum, "UploadId": self._id, "PartNumber": number, "Body": body}
        etag = self._send("upload_part", parameters, expected="ETag")
        self._parts.append({"PartNumber": number, "ETag": etag, **(checksum if self._uses_crc else {})})

    def _send(self, operation: str, parameters: Mapping[str, object], *, expected: str) -> str:
        """Return a member of a request's answer. It must be there, because any web server may answer 200."""

        def attempt(client: "S3Client") -> str:
            answer: Mapping[str, Any] = getattr(client, operation)(**parameters)
            if not answer.get(expected):
                raise BadAnswer(f"the answer has no {expected}; check that the endpoint is S3", ExitStatus.FAILED)
            self._is_encrypted |= "ServerSideEncryption" in answer
            return str(answer[expected])

        return self._requests.send(self._action, attempt)

    def _join_parts(self, client: "S3Client") -> None:
        """Make one attempt. If an earlier one has succeeded and its answer was lost, the upload is gone."""
        assert self._id is not None
        is_repeated, self._may_be_complete = self._may_be_complete, True
        try:
            answer = client.complete_multipart_upload(
                **self._address, UploadId=self._id, MultipartUpload={"Parts": self._parts}
            )
        except ClientError as error:
            if is_repeated and get_code(error) in ("NoSuchUpload", "InvalidPart") and self._is_stored(client):
                return
            raise
        if not answer.keys() & {"ETag", "Key", "Location"}:  # S3 sends the status 200 before it knows the outcome
            raise BadAnswer("the answer to CompleteMultipartUpload has no result")
        self._is_encrypted |= "ServerSideEncryption" in answer

    def _is_stored(self, client: "S3Client") -> bool:
        try:
            return (
                fetch_head(client, self._address, COMPARED_BYTES) == self._head
                and client.head_object(**self._address).get("ContentLength") == self._size_bytes
            )
        except ClientError as error:
            if get_http_status(error) not in (401, 403):
                raise
            problem = "the storage's confirmation was lost, and the credentials may not read the object"
            message = f"{self._location} may be complete: {problem}; repeat the command"
            raise CommandFailed(message, ExitStatus.OUTCOME_UNKNOWN) from error

    def _build_checksum(self, body: bytes) -> dict[str, str]:
        if self._uses_crc:
            return {"ChecksumCRC32": base64.b64encode(zlib.crc32(body).to_bytes(4, "big")).decode()}
        return {"ContentMD5": base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()}


def _has_md5() -> bool:
    """Return False for a Python in FIPS mode that refuses MD5 even as a checksum."""
    try:
        hashlib.md5(usedforsecurity=False)
    except (AttributeError, ValueError):
        return False
    return True
